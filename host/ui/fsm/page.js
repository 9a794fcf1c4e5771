// The page of one fsm: its state and charts, and a tab for everything else.

/** @import { Child } from "../core/dom.js" */
/** @import { Stats } from "../core/model.js" */
import { get, path } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { DOT, nodeName } from "../core/format.js";
import { navigation, outlet, segments } from "../core/route.js";
import { recordFsm } from "../core/series.js";
import { hasRole } from "../core/session.js";
import { slowCommands } from "../pages/slow.js";
import { fsmAddress, fsmBadge, heading } from "../parts/blocks.js";
import { charts } from "../parts/chart.js";
import { polled } from "../parts/live.js";
import { pluginName } from "../parts/plugin.js";
import { detailsTab } from "./details.js";
import { eventsTab } from "./events.js";
import { historyTab } from "./history.js";
import { linksTab } from "./links.js";
import { logTab } from "./log.js";
import { methodsTab } from "./methods.js";
import { outputTab } from "./output.js";
import { upgradeProgress } from "./progress.js";
import { replicasTab } from "./replicas.js";
import { tablesTab } from "./tables.js";
import { timersTab } from "./timers.js";
import { upgradeTab } from "./upgrade.js";

/** @type {{id: string, title: string, role: string, make: (signal: AbortSignal, fsm: string) => Child}[]} */
const TABS = [
  { id: "methods", title: "Methods", role: "read", make: methodsTab },
  { id: "events", title: "Events", role: "read", make: eventsTab },
  { id: "tables", title: "Tables", role: "deploy", make: tablesTab },
  { id: "timers", title: "Timers", role: "read", make: timersTab },
  { id: "links", title: "Links", role: "read", make: linksTab },
  { id: "output", title: "Output", role: "deploy", make: outputTab },
  { id: "log", title: "Log", role: "deploy", make: logTab },
  { id: "slow", title: "Slow", role: "read", make: slowCommands },
  { id: "replicas", title: "Replicas", role: "read", make: replicasTab },
  { id: "history", title: "History", role: "read", make: historyTab },
  { id: "upgrade", title: "Upgrade", role: "deploy", make: upgradeTab },
  { id: "details", title: "Details", role: "read", make: detailsTab },
];

/** @param {AbortSignal} signal @param {string} name */
export function fsmPage(signal, name) {
  const tabs = TABS.filter((tab) => hasRole(tab.role));
  const [about, figures] = [h("div", "row"), h("div", "brief")];
  const update = async () => {
    /** @type {Stats} */
    const stats = await get(path`/v1/stats?fsm=${name}`, signal);
    const [fsm] = stats.fsms;
    if (!fsm) throw new Error(`The fsm ${name} does not exist, or your token cannot read it.`);
    const plugin = pluginName({ digest: fsm.plugin, name: fsm.plugin_name ?? "", version: fsm.plugin_version ?? "" });
    const leader = fsm.leader ? `${DOT}led by ${nodeName(fsm.leader)}` : "";
    const index = fsm.state === "elsewhere" ? "unknown" : fsm.applied_index;
    const reason = fsm.availability?.reason && DOT + fsm.availability.reason;
    patch(about, fsmBadge(fsm), h("span", "", plugin, leader, DOT, `index\u00a0${index}`, reason));
    patch(figures, charts(recordFsm(stats, fsm), true));
  };
  return [
    heading(name, about),
    upgradeProgress(signal, name),
    polled(signal, figures, update, 1000),
    navigation(
      signal,
      "Fsm tabs",
      "tabs",
      tabs.map(({ id, title }) => [fsmAddress(name, id), title]),
    ),
    outlet(signal, 3, (tabSignal) => {
      const [, , id, ...rest] = segments();
      if (!id || name.includes("/") || TABS.some((tab) => tab.id === id)) {
        return (tabs.find((tab) => tab.id === id) ?? tabs[0]).make(tabSignal, name);
      }
      // Accept an unescaped slash between tenant and fsm, as in `#/fsms/shop/orders`.
      location.replace(fsmAddress(`${name}/${id}`, ...rest));
      return null;
    }),
  ];
}
