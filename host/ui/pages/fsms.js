// The State machines page. The node filters and paginates the list, so a long list does not slow the browser down.

/** @import { Stats } from "../core/model.js" */
import { LONG_TIMEOUT, get, path, send } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { nodeName, spaced, integer } from "../core/format.js";
import { refresh } from "../core/poll.js";
import { record, recordFsm } from "../core/series.js";
import { hasRole, session } from "../core/session.js";
import { fsmPage } from "../fsm/page.js";
import { NORMAL_STATES, digest, fsmAddress, fsmBadge, fsmLink, heading } from "../parts/blocks.js";
import { charts, sparkline } from "../parts/chart.js";
import { confirmDialog, button, field } from "../parts/controls.js";
import { polled } from "../parts/live.js";
import { pluginPicker } from "../parts/plugin.js";
import { PAGE_ROWS, filterBox, pager, table } from "../parts/table.js";

const AVAILABILITIES = ["available", "under_replicated", "unavailable", "unknown"];

/** @param {AbortSignal} signal @param {string} [name] */
export function fsmsPage(signal, name) {
  if (name) return fsmPage(signal, name);
  let first = 0;
  /** @param {number} to */
  const goToOffset = (to) => {
    first = to;
    refresh();
  };
  let stateFilter = "";
  /** @param {[state: string, count: number]} entry */
  const stateSwitch = ([state, count]) => {
    const onclick = () => {
      stateFilter = stateFilter === state ? "" : state;
      goToOffset(0);
    };
    return h(
      "button",
      { "aria-pressed": String(stateFilter === state), onclick },
      `${integer(count)} ${spaced(state)}`,
    );
  };
  const filter = filterBox(() => goToOffset(0));
  const [states, totals, pages, rows] = [h("div", "row pager"), h("div"), h("div"), h("div")];
  const update = async () => {
    const [text, offset] = [filter.value.trim().toLowerCase(), first];
    const url = path`/v1/stats?contains=${text}&offset=${offset}&limit=${PAGE_ROWS}`;
    const key = AVAILABILITIES.includes(stateFilter) ? "availability" : "state";
    /** @type {Stats} */
    const stats = await get(stateFilter ? url + path`&${key}=${stateFilter}` : url, signal);
    if (offset > 0 && offset >= stats.matching) return goToOffset(0);
    patch(
      states,
      Object.entries({ ...(stateFilter && { [stateFilter]: 0 }), ...stats.states, ...stats.availability })
        .filter(
          ([state, count]) => state !== "total" && !NORMAL_STATES.includes(state) && (count || state === stateFilter),
        )
        .sort()
        .map(stateSwitch),
    );
    patch(totals, charts(record(`*${text}`, stats, stats.total), stats.matching > 0));
    patch(pages, pager(offset, stats.matching, goToOffset));
    patch(
      rows,
      list(
        stats,
        text || stateFilter
          ? "Nothing matches the filter."
          : "There are no fsms yet. Create a plugin project with `coracle new`.",
      ),
    );
  };
  return [
    heading(
      "State machines",
      "Each replicated state machine (fsm) is a running plugin with its data.",
      hasRole("deploy") && button("New fsm", create, "primary"),
    ),
    polled(
      signal,
      h("div", "stack", totals, h("section", "card", h("header", "", h("div", "row", filter, states), pages), rows)),
      update,
    ),
  ];
}

/** @param {Stats} stats @param {string} emptyText */
function list(stats, emptyText) {
  const fsms = stats.fsms.map((fsm) => ({ ...fsm, points: recordFsm(stats, fsm) }));
  return table(
    fsms,
    [
      [
        "Name",
        (fsm) => [fsmLink(fsm.name), h("small", "", fsm.plugin_name, " ", fsm.plugin_version, " ", digest(fsm.plugin))],
      ],
      ["State", (fsm) => [fsmBadge(fsm), fsm.availability?.reason && h("small", "", fsm.availability.reason)]],
      ["Leader", (fsm) => nodeName(fsm.leader)],
      ["Commands", (fsm) => sparkline(fsm.points, "rate", "info"), "number"],
      ["Latency", (fsm) => sparkline(fsm.points, "mean", "violet"), "number"],
      ["Memory", (fsm) => sparkline(fsm.points, "memory", "blue"), "number"],
      ["Fuel", (fsm) => sparkline(fsm.points, "fuel", "amber"), "number"],
    ],
    emptyText,
  );
}

function create() {
  const prefix = session.tenant && session.tenant !== "default" ? `${session.tenant}/` : "";
  const name = h("input", { required: true, value: session.fsm ?? prefix });
  const [plugin, config, limits] = [pluginPicker(), h("textarea", { rows: 2 }), h("textarea", { rows: 2 })];
  const fields = [
    field("Name", name, "Such as `orders`, or `shop/orders` for a tenant."),
    plugin.element,
    h(
      "div",
      "pairs",
      field("Config", config, "Optional: a `key=value` on each line."),
      field("Limits", limits, "Optional: `memory_bytes=67108864`"),
    ),
  ];
  confirmDialog("New fsm", fields, "Create", async () => {
    const numbers = parsePairs(limits.value, /^\s*(\w+)\s*=\s*(\d+)\s*$/, "name=number").map(([key, value]) => [
      key,
      BigInt(value),
    ]);
    const settings = parsePairs(config.value, /^\s*([^=]+)=(.*)$/, "key=value");
    const body = {
      config: Object.fromEntries(settings),
      limits: Object.fromEntries(numbers),
      plugin: await plugin.read(),
    };
    const fsm = name.value.trim();
    await send("PUT", path`/v1/fsms/${fsm}`, body, LONG_TIMEOUT);
    location.hash = fsmAddress(fsm);
    return `Created ${fsm}.`;
  });
}

/**
 * Parses each non-empty line into a key and a value.
 * @param {string} text @param {RegExp} pattern Captures the key and the value. @param {string} expected
 */
function parsePairs(text, pattern, expected) {
  const lines = text.split("\n").filter((line) => line.trim());
  return lines.map((line) => {
    const found = pattern.exec(line);
    if (!found) throw new Error(`Invalid line "${line}": expected ${expected}.`);
    return found.slice(1);
  });
}
