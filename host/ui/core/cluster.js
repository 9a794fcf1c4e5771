// Who belongs to the cluster and who leads, as well as that can be known just now.

/** @import { Member, Members } from "./model.js" */
import { get, send } from "./api.js";
import { session } from "./session.js";

/** @typedef {Member & {running?: boolean}} ClusterNode Only the demo knows `running`. */
/** @typedef {Omit<Members, "members"> & {members: ClusterNode[]}} Cluster */

/** @param {AbortSignal} signal @returns {Promise<Cluster>} */
export async function loadCluster(signal) {
  if (!session.demo) return members(signal);
  /** @type {{nodes: {node: number, running: boolean}[]}} */
  const { nodes } = await get("/v1/demo", signal);
  /** @param {number | null} id */
  const runs = (id) => nodes.find((it) => it.node === id)?.running;
  const seen = nodes.some((it) => it.running)
    ? await members(signal)
    : { view: 0, leader: null, term: 0, pending: [], members: nodes.map(({ node }) => ({ node, reachable: false })) };
  return {
    ...seen,
    leader: runs(seen.leader) === false ? null : seen.leader,
    members: seen.members.map((it) => ({
      ...it,
      running: runs(it.node),
      reachable: it.reachable && runs(it.node) !== false,
    })),
  };
}

/** @param {AbortSignal} signal @returns {Promise<Members>} */
function members(signal) {
  // Short, so that the node does not wait long for a leader that has died.
  return send("GET", "/v1/members", undefined, { signal, seconds: 1 });
}
