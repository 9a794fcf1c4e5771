// Who belongs to the cluster and who leads, as well as that can be known just now.

/** @import { Member, Members } from "./model.js" */
import { get } from "./api.js";
import { session } from "./session.js";

/** @typedef {Member & {running?: boolean}} ClusterNode Only the demo knows `running`. */
/** @typedef {Omit<Members, "members"> & {members: ClusterNode[]}} Cluster */

/** @param {AbortSignal} signal @returns {Promise<Cluster>} */
export async function loadCluster(signal) {
  if (!session.demo) return get("/v1/members", signal);
  /** @type {{nodes: {node: number, running: boolean}[]}} */
  const { nodes } = await get("/v1/demo", signal);
  /** @param {number | null} id */
  const runs = (id) => nodes.find((it) => it.node === id)?.running;
  /** @type {Members} */
  const seen = nodes.some((it) => it.running)
    ? await get("/v1/members", signal)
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
