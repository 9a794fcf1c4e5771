// The Replicas tab: the nodes that host an fsm, and the progress of each replica.

/** @import { FsmReplicas, Members, ReplicaRow, Stats } from "../core/model.js" */
import { LONG_TIMEOUT, get, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, pluralize, nodeName, integer } from "../core/format.js";
import { hasClusterRole } from "../core/session.js";
import { badge, card, digest, nodeLink, stateBadge } from "../parts/blocks.js";
import { confirmDialog, button, choice } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { livePlacement, movesCard } from "../parts/moves.js";
import { table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} name */
export function replicasTab(signal, name) {
  /** @returns {Promise<Stats>} */
  const load = () => get(path`/v1/stats?fsm=${name}`, signal);
  return [
    live(signal, load, ({ fsms }) => view(name, fsms[0]?.replicas ?? [])),
    livePlacement(signal, path`/v1/fsms/${name}/replicas`, placementSummary),
  ];
}

/** @param {FsmReplicas} fsm */
function placementSummary({ replicas, moving }) {
  if (!replicas) return null;
  return [
    h("p", "", `The target is ${pluralize(replicas, "replica")}, on nodes that the cluster chooses.`),
    movesCard({ moves: moving ? [moving] : [] }),
  ];
}

/** @param {string} name @param {ReplicaRow[]} rows */
function view(name, rows) {
  const maxIndex = Math.max(0, ...rows.map((row) => Number(row.replica?.applied_index ?? 0)));
  const list = table(
    rows,
    [
      ["Node", (row) => [nodeLink(row.node), " ", row.replica?.leader === row.node && badge("leader", "info")]],
      ["Role", (row) => row.role],
      ["State", state],
      ["Applied", (row) => integer(row.replica?.applied_index), "number"],
      ["Behind", ({ replica }) => integer(replica && maxIndex - Number(replica.applied_index)), "number"],
      ["Outcome chain", (row) => (row.chain ? digest(row.chain) : NONE)],
      ["Plugin", ({ replica }) => (replica ? digest(replica.plugin) : NONE)],
      [
        "Memory",
        ({ replica }) => (replica ? (replica.memory_bytes ? bytes(replica.memory_bytes) : "idle") : NONE),
        "number",
      ],
    ],
    "No replica is known.",
  );
  return [
    card("Replicas", list, hasClusterRole("admin") && button("Placement", () => editPlacement(name, rows))),
    h("small", "", "Replicas that have applied the same entries have the same outcome chain, a hash of their results."),
  ];
}

/** @param {ReplicaRow} row */
function state({ answers, role, replica }) {
  if (!answers) return badge("unreachable", "bad");
  if (role === "witness") return badge("only votes");
  return replica ? stateBadge(replica) : badge("starting", "warn");
}

/** @param {string} name @param {ReplicaRow[]} rows */
async function editPlacement(name, rows) {
  /** @type {Members} */
  const { members } = await get("/v1/members");
  const staying = members.filter((member) => !member.leaving);
  const boxes = staying.map(({ node }) => {
    const checked = rows.some((row) => row.node === node && row.role !== "leaving");
    return h("input", { type: "checkbox", value: node, checked });
  });
  const fields = [
    h(
      "p",
      "",
      "The fsm moves to these nodes while it stays online. ",
      "If you select all nodes, it also runs on nodes that join later.",
    ),
    h("p", "muted", "This replaces the replica count: the cluster will not move the fsm automatically."),
    staying.map((member, index) => choice(boxes[index], nodeName(member.node), " ", h("span", "muted", member.role))),
  ];
  confirmDialog(`Placement of ${name}`, fields, "Place", async () => {
    const nodes = boxes.filter((box) => box.checked).map((box) => Number(box.value));
    if (nodes.length === 0) throw new Error("Choose at least one node.");
    await send(
      "PUT",
      path`/v1/fsms/${name}/placement`,
      { nodes: nodes.length < boxes.length ? nodes : null },
      LONG_TIMEOUT,
    );
    return `Moving ${name} to ${nodes.map(nodeName).join(", ")}.`;
  });
}
