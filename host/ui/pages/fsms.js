// The list of fsms. The node filters and pages it, so its length costs the browser nothing.

/** @import { Stats } from "../core/model.js" */
import { LONG, get, path, send } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { nodeName, spaced, whole } from "../core/format.js";
import { refresh } from "../core/poll.js";
import { record, recordFsm } from "../core/series.js";
import { may, session } from "../core/session.js";
import { fsmPage } from "../fsm/page.js";
import { NORMAL_STATES, digest, fsmAddress, fsmBadge, fsmLink, heading } from "../parts/blocks.js";
import { charts, sparkline } from "../parts/chart.js";
import { ask, button, field } from "../parts/controls.js";
import { polled } from "../parts/live.js";
import { pluginPicker } from "../parts/plugin.js";
import { PAGE_ROWS, filterBox, pager, table } from "../parts/table.js";

const AVAILABILITIES = ["available", "under_replicated", "unavailable", "unknown"];

/** @param {AbortSignal} signal @param {string} [name] */
export function fsmsPage(signal, name) {
  if (name) return fsmPage(signal, name);
  let first = 0;
  /** @param {number} to */
  const turn = (to) => {
    first = to;
    refresh();
  };
  let only = "";
  /** @param {[state: string, count: number]} entry */
  const stateSwitch = ([state, count]) => {
    const onclick = () => {
      only = only === state ? "" : state;
      turn(0);
    };
    return h("button", { "aria-pressed": String(only === state), onclick }, `${whole(count)} ${spaced(state)}`);
  };
  const filter = filterBox(() => turn(0));
  const [states, totals, pages, rows] = [h("div", "row pager"), h("div"), h("div"), h("div")];
  const update = async () => {
    const [text, offset] = [filter.value.trim().toLowerCase(), first];
    const url = path`/v1/stats?contains=${text}&offset=${offset}&limit=${PAGE_ROWS}`;
    const key = AVAILABILITIES.includes(only) ? "availability" : "state";
    /** @type {Stats} */
    const stats = await get(only ? url + path`&${key}=${only}` : url, signal);
    if (offset > 0 && offset >= stats.matching) return turn(0);
    patch(
      states,
      Object.entries({ ...(only && { [only]: 0 }), ...stats.states, ...stats.availability })
        .filter(([state, count]) => state !== "total" && !NORMAL_STATES.includes(state) && (count || state === only))
        .sort()
        .map(stateSwitch),
    );
    patch(totals, charts(record(`*${text}`, stats, stats.total), stats.matching > 0));
    patch(pages, pager(offset, stats.matching, turn));
    patch(
      rows,
      list(
        stats,
        text || only ? "Nothing matches the filter." : "There are no fsms yet. Create a plugin project with `coracle new`.",
      ),
    );
  };
  return [
    heading(
      "State machines",
      "Each replicated state machine (fsm) is a running plugin with its data.",
      may("deploy") && button("New fsm", create, "primary"),
    ),
    polled(
      signal,
      h("div", "stack", totals, h("section", "card", h("header", "", h("div", "row", filter, states), pages), rows)),
      update,
    ),
  ];
}

/** @param {Stats} stats @param {string} none */
function list(stats, none) {
  const fsms = stats.fsms.map((it) => ({ ...it, points: recordFsm(stats, it) }));
  return table(
    fsms,
    [
      [
        "Name",
        (it) => [fsmLink(it.name), h("small", "", it.plugin_name, " ", it.plugin_version, " ", digest(it.plugin))],
      ],
      ["State", (fsm) => [fsmBadge(fsm), fsm.availability?.reason && h("small", "", fsm.availability.reason)]],
      ["Leader", (it) => nodeName(it.leader)],
      ["Commands", (it) => sparkline(it.points, "rate", "info"), "number"],
      ["Latency", (it) => sparkline(it.points, "mean", "violet"), "number"],
      ["Memory", (it) => sparkline(it.points, "memory", "blue"), "number"],
      ["Fuel", (it) => sparkline(it.points, "fuel", "amber"), "number"],
    ],
    none,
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
  ask("New fsm", fields, "Create", async () => {
    const numbers = pairs(limits.value, /^\s*(\w+)\s*=\s*(\d+)\s*$/, "name=number").map(([key, value]) => [
      key,
      BigInt(value),
    ]);
    const settings = pairs(config.value, /^\s*([^=]+)=(.*)$/, "key=value");
    const body = {
      config: Object.fromEntries(settings),
      limits: Object.fromEntries(numbers),
      plugin: await plugin.read(),
    };
    const fsm = name.value.trim();
    await send("PUT", path`/v1/fsms/${fsm}`, body, LONG);
    location.hash = fsmAddress(fsm);
    return `Created ${fsm}.`;
  });
}

/** @param {string} text @param {RegExp} pattern Has two groups. @param {string} wanted */
function pairs(text, pattern, wanted) {
  const lines = text.split("\n").filter((line) => line.trim());
  return lines.map((line) => {
    const found = pattern.exec(line);
    if (!found) throw new Error(`Invalid line "${line}": expected ${wanted}.`);
    return found.slice(1);
  });
}
