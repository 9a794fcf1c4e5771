// The nodes, and moving leadership between them.

/** @import { Cluster, ClusterNode } from "../core/cluster.js" */
import { LONG, send } from "../core/api.js";
import { loadNodes } from "../core/cluster.js";
import { h } from "../core/dom.js";
import { NONE, bytes, counted, nodeName, whole } from "../core/format.js";
import { may } from "../core/session.js";
import { activity } from "../parts/activity.js";
import { badge, card, heading, nodeLink, notice, prose } from "../parts/blocks.js";
import { ask, button } from "../parts/controls.js";
import { demoSwitch } from "../parts/demo.js";
import { live } from "../parts/live.js";
import { standing, standingTone } from "../parts/ring.js";
import { table } from "../parts/table.js";
import { nodePage } from "./node.js";

/** @param {AbortSignal} signal @param {string} [name] */
export function nodesPage(signal, name) {
  if (name) return nodePage(signal, name);
  return [
    heading(
      "Nodes",
      prose("To add a node, first run `coracle ticket create`."),
      may("admin") && button("Spread leaders", spread),
    ),
    live(signal, () => loadNodes(signal), view),
    may("read") && activity(signal),
  ];
}

/** @param {Cluster} cluster */
function view(cluster) {
  /** @param {ClusterNode} it */
  const canLead = (it) => may("admin") && standing(cluster, it) === "follower";
  const list = table(
    cluster.members,
    [
      ["Node", (it) => [nodeLink(it.node), it.name && h("small", "", it.name)]],
      ["State", (it) => badge(standing(cluster, it), standingTone(cluster, it))],
      ["Role", (it) => [it.role ?? NONE, it.leaving && ", leaving", it.zone && h("small", "", `zone ${it.zone}`)]],
      ["Address", (it) => [it.http ?? NONE, it.quic && h("small", "", `peers: ${it.quic}`)]],
      ["Version", (it) => it.version ?? NONE],
      ["Disk free", ({ resources }) => (resources?.disk ? bytes(resources.disk.free_bytes) : NONE), "number"],
      ["Memory", ({ resources }) => (resources ? bytes(resources.memory_bytes) : NONE), "number"],
      ["Fsms", (it) => whole(it.fsms), "number"],
      ["Behind", (it) => whole(it.lag), "number"],
      ["Actions", (it) => [canLead(it) && button("Make leader", () => transfer(it.node)), demoSwitch(it)], "actions"],
    ],
    "No node is known.",
  );
  const whose = cluster.view > 0 && h("small", "", `reported by ${nodeName(cluster.view)} in term ${cluster.term}`);
  return [card("Members", list, whose), cluster.pending.map((change) => notice("info", "In progress", change))];
}

/** @param {number} to */
function transfer(to) {
  const effect = h(
    "p",
    "",
    "The node will lead the cluster directory, which lists nodes, fsms and tokens. Each fsm keeps its own leader.",
  );
  ask(`Make ${nodeName(to)} the leader?`, effect, "Transfer", async () => {
    await send("POST", "/v1/leader/transfer", { to });
    return `${nodeName(to)} is now the leader.`;
  });
}

function spread() {
  const effect = h(
    "p",
    "",
    "Each node will lead about the same number of fsms. An fsm pauses briefly while its leadership moves.",
  );
  ask("Spread the leaders?", effect, "Spread", async () => {
    /** @type {{moved: unknown[], failed: {fsm: string, reason: string}[]}} */
    const { moved, failed } = await send("POST", "/v1/leader/spread", undefined, LONG);
    const done = `Moved ${counted(moved.length, "leader")}.`;
    if (failed.length > 0)
      throw new Error(`${done} Could not move ${failed.length}, including the leader of ${failed[0].fsm}: ${failed[0].reason}`);
    return done;
  });
}
