// The Nodes page: the member list and leadership transfers.

/** @import { Cluster, ClusterNode } from "../core/cluster.js" */
import { LONG_TIMEOUT, send } from "../core/api.js";
import { loadNodes } from "../core/cluster.js";
import { h } from "../core/dom.js";
import { NONE, bytes, pluralize, nodeName, integer } from "../core/format.js";
import { hasRole } from "../core/session.js";
import { activity } from "../parts/activity.js";
import { badge, card, heading, nodeLink, notice, prose } from "../parts/blocks.js";
import { confirmDialog, button } from "../parts/controls.js";
import { demoButton } from "../parts/demo.js";
import { live } from "../parts/live.js";
import { nodeStatus, nodeTone } from "../parts/ring.js";
import { table } from "../parts/table.js";
import { nodePage } from "./node.js";

/** @param {AbortSignal} signal @param {string} [name] */
export function nodesPage(signal, name) {
  if (name) return nodePage(signal, name);
  return [
    heading(
      "Nodes",
      prose("To add a node, first run `coracle ticket create`."),
      hasRole("admin") && button("Spread leaders", spread),
    ),
    live(signal, () => loadNodes(signal), view),
    hasRole("read") && activity(signal),
  ];
}

/** @param {Cluster} cluster */
function view(cluster) {
  /** @param {ClusterNode} member */
  const canLead = (member) => hasRole("admin") && nodeStatus(cluster, member) === "follower";
  const list = table(
    cluster.members,
    [
      ["Node", (member) => [nodeLink(member.node), member.name && h("small", "", member.name)]],
      ["State", (member) => badge(nodeStatus(cluster, member), nodeTone(cluster, member))],
      [
        "Role",
        (member) => [
          member.role ?? NONE,
          member.leaving && ", leaving",
          member.zone && h("small", "", `zone ${member.zone}`),
        ],
      ],
      ["Address", (member) => [member.http ?? NONE, member.quic && h("small", "", `peers: ${member.quic}`)]],
      ["Version", (member) => member.version ?? NONE],
      ["Disk free", ({ resources }) => (resources?.disk ? bytes(resources.disk.free_bytes) : NONE), "number"],
      ["Memory", ({ resources }) => (resources ? bytes(resources.memory_bytes) : NONE), "number"],
      ["Fsms", (member) => integer(member.fsms), "number"],
      ["Behind", (member) => integer(member.lag), "number"],
      [
        "Actions",
        (member) => [canLead(member) && button("Make leader", () => transfer(member.node)), demoButton(member)],
        "actions",
      ],
    ],
    "No node is known.",
  );
  const source = cluster.view > 0 && h("small", "", `reported by ${nodeName(cluster.view)} in term ${cluster.term}`);
  return [card("Members", list, source), cluster.pending.map((change) => notice("info", "In progress", change))];
}

/** @param {number} to */
function transfer(to) {
  const effect = h(
    "p",
    "",
    "The node will lead the cluster directory, which lists nodes, fsms and tokens. Each fsm keeps its own leader.",
  );
  confirmDialog(`Make ${nodeName(to)} the leader?`, effect, "Transfer", async () => {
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
  confirmDialog("Spread the leaders?", effect, "Spread", async () => {
    /** @type {{moved: unknown[], failed: {fsm: string, reason: string}[]}} */
    const { moved, failed } = await send("POST", "/v1/leader/spread", undefined, LONG_TIMEOUT);
    const done = `Moved ${pluralize(moved.length, "leader")}.`;
    if (failed.length > 0)
      throw new Error(
        `${done} Could not move ${failed.length}, including the leader of ${failed[0].fsm}: ${failed[0].reason}`,
      );
    return done;
  });
}
