// Who belongs to the cluster and who leads, as well as that can be known just now.

/** @import { Member, Members, Releases } from "./model.js" */
import { get, is, send } from "./api.js";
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
async function members(signal) {
  try {
    return await send("GET", "/v1/members", undefined, { signal, seconds: 1 });
  } catch (error) {
    if (!is(error, "unavailable", "timeout", "not-leader")) throw error;
  }
  // A node that has long been without a leader refuses that list, but still answers these.
  /** @type {[{node: number, leader: number | null, term: number}, Releases, {nodes: number[]}]} */
  const [status, releases, answering] = await Promise.all([
    get("/v1/status", signal),
    get("/v1/releases", signal),
    get("/v1/stats?limit=0", signal),
  ]);
  const known = releases.nodes.map(({ node }) => ({ node, reachable: answering.nodes.includes(node) }));
  return { view: status.node, leader: status.leader, term: status.term, pending: [], members: known };
}
