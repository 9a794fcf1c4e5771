// Where an fsm runs, and how far each replica is.

/** @import { FsmReplicas, Members, ReplicaRow, Stats } from "../core/model.js" */
import { LONG, get, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, counted, nodeName, whole } from "../core/format.js";
import { mayOnCluster } from "../core/session.js";
import { badge, card, digest, nodeLink, stateBadge } from "../parts/blocks.js";
import { ask, button, choice } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { livePlacement, movesCard } from "../parts/moves.js";
import { table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} name */
export function replicasTab(signal, name) {
  /** @returns {Promise<Stats>} */
  const load = () => get(path`/v1/stats?fsm=${name}`, signal);
  return [
    live(signal, load, ({ fsms }) => view(name, fsms[0]?.replicas ?? [])),
    livePlacement(signal, path`/v1/fsms/${name}/replicas`, wanted),
  ];
}

/** @param {FsmReplicas} fsm */
function wanted({ replicas, moving }) {
  if (!replicas) return null;
  return [
    h("p", "", `The target is ${counted(replicas, "replica")}, on nodes that the cluster chooses.`),
    movesCard({ moves: moving ? [moving] : [] }),
  ];
}

/** @param {string} name @param {ReplicaRow[]} rows */
function view(name, rows) {
  const furthest = Math.max(0, ...rows.map((it) => Number(it.replica?.applied_index ?? 0)));
  const list = table(
    rows,
    [
      ["Node", (it) => [nodeLink(it.node), " ", it.replica?.leader === it.node && badge("leader", "info")]],
      ["Role", (it) => it.role],
      ["State", state],
      ["Applied", (it) => whole(it.replica?.applied_index), "number"],
      ["Behind", ({ replica }) => whole(replica && furthest - Number(replica.applied_index)), "number"],
      ["Outcome chain", (it) => (it.chain ? digest(it.chain) : NONE)],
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
    card("Replicas", list, mayOnCluster("admin") && button("Placement", () => place(name, rows))),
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
async function place(name, rows) {
  /** @type {Members} */
  const { members } = await get("/v1/members");
  const staying = members.filter((it) => !it.leaving);
  const boxes = staying.map(({ node }) => {
    const checked = rows.some((it) => it.node === node && it.role !== "leaving");
    return h("input", { type: "checkbox", value: node, checked });
  });
  const fields = [
    h(
      "p",
      "",
      "The fsm moves to these nodes while it stays online. If you select all nodes, it also runs on nodes that join later.",
    ),
    h("p", "muted", "This replaces the replica count: the cluster will not move the fsm automatically."),
    staying.map((it, at) => choice(boxes[at], nodeName(it.node), " ", h("span", "muted", it.role))),
  ];
  ask(`Placement of ${name}`, fields, "Place", async () => {
    const nodes = boxes.filter((it) => it.checked).map((it) => Number(it.value));
    if (nodes.length === 0) throw new Error("Choose at least one node.");
    await send("PUT", path`/v1/fsms/${name}/placement`, { nodes: nodes.length < boxes.length ? nodes : null }, LONG);
    return `Moving ${name} to ${nodes.map(nodeName).join(", ")}.`;
  });
}
