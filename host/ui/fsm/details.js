// The Details tab: table sizes, call statistics, limits, configuration and removal of an fsm.

/** @import { Fsm, Stats } from "../core/model.js" */
import { LONG_TIMEOUT, get, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, amount, bytes, duration, integer } from "../core/format.js";
import { quantile } from "../core/series.js";
import { hasRole } from "../core/session.js";
import { card, empty, definitionList } from "../parts/blocks.js";
import { confirmDialog, button, field } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { table } from "../parts/table.js";

/**
 * Maps former limit names to current names. Nodes send the former names and accept both.
 * @type {Record<string, string>}
 */
const RENAMED = { group_reply_bytes: "batch_reply_bytes" };

/** @param {AbortSignal} signal @param {string} name */
export function detailsTab(signal, name) {
  return [
    live(
      signal,
      () => get(path`/v1/stats?fsm=${name}`, signal),
      (stats) => [tables(stats), calls(stats)],
    ),
    live(
      signal,
      () => get(path`/v1/fsms/${name}`, signal),
      (fsm) => settings(name, fsm),
    ),
  ];
}

/** @param {Stats} stats */
function tables({ fsms }) {
  if (fsms[0]?.state === "elsewhere") return card("Tables", empty("Unknown, because no replica responds."));
  const all = fsms[0]?.tables ?? [];
  const list = table(
    all,
    [
      ["Name", (row) => h("code", "", row.name)],
      ["Rows", (row) => integer(row.rows), "number"],
      ["Size", (row) => bytes(row.bytes), "number"],
    ],
    "",
  );
  return all.length > 0 && card("Tables", list);
}

/** @param {Stats} stats */
function calls({ fsms, bounds_ms }) {
  const list = table(
    fsms[0]?.methods?.filter((row) => row.count > 0) ?? [],
    [
      ["Method", (row) => h("code", "", row.method || NONE)],
      ["Kind", (row) => row.kind],
      ["Calls", (row) => integer(row.count), "number"],
      ["Refused", (row) => integer(row.refused), "number"],
      ["Failed", (row) => integer(row.failed), "number"],
      ["Mean", (row) => duration((1000 * row.seconds) / row.count), "number"],
      ["p99", (row) => duration(quantile(0.99, row.buckets, bounds_ms) ?? 0), "number"],
    ],
    "This fsm has not been called yet.",
  );
  return card("Calls by method", list, h("small", "", "since the nodes started"));
}

/** @param {string} name @param {Fsm} fsm */
function settings(name, { config, limits }) {
  const named = Object.fromEntries(Object.entries(limits).map(([key, value]) => [RENAMED[key] ?? key, value]));
  const amounts = Object.entries(named).map(([key, value]) => [key, amount(key, value)]);
  const removal = h(
    "div",
    "card padded row spread",
    "Permanently remove this fsm and its data.",
    button("Remove", () => remove(name), "danger"),
  );
  return h(
    "div",
    "halves",
    card(
      "Limits",
      definitionList(Object.fromEntries(amounts.sort())),
      hasRole("deploy") && button("Change", () => change(name, named)),
    ),
    h(
      "div",
      "stack",
      card("Config", Object.keys(config).length ? definitionList(config) : empty("This fsm has no configuration.")),
      hasRole("deploy") && removal,
    ),
  );
}

/** @param {string} name @param {Fsm["limits"]} limits */
function change(name, limits) {
  const inputs = Object.keys(limits)
    .sort()
    .map((key) =>
      h("input", { name: key, required: true, pattern: "[0-9]+", title: "A whole number", value: String(limits[key]) }),
    );
  const fields = inputs.map((input) => field(input.name, input));
  confirmDialog(`Limits of ${name}`, h("div", "pairs", fields), "Save", async () => {
    const changed = inputs
      .filter((input) => input.value !== input.defaultValue)
      .map((input) => [input.name, BigInt(input.value)]);
    if (changed.length === 0) return "Nothing has changed.";
    await send("PATCH", path`/v1/fsms/${name}/limits`, { limits: Object.fromEntries(changed) }, LONG_TIMEOUT);
    return `Changed the limits of ${name}.`;
  });
}

/** @param {string} name */
function remove(name) {
  const typed = h("input", { required: true });
  const act = async () => {
    if (typed.value !== name) throw new Error(`Type ${name} to remove it.`);
    await send("DELETE", path`/v1/fsms/${name}`, undefined, LONG_TIMEOUT);
    location.hash = "#/fsms";
    return `Removed ${name}.`;
  };
  confirmDialog(
    `Remove ${name}?`,
    [
      h("p", "", "The fsm's data is deleted on every node, and can then be restored only from a backup."),
      h(
        "p",
        "",
        "If the fsm has lost its majority, ",
        h("code", "", `coracle fsm recover ${name}`),
        " can keep its data.",
      ),
      field("Type the name to confirm", typed),
    ],
    "Remove",
    act,
    { danger: true },
  );
}
