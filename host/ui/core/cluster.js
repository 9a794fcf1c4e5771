// Loads the cluster's members and leader from the nodes that are currently reachable.

/** @import { Member, Members, NodeRow, Releases, Resources } from "./model.js" */
import { get } from "./api.js";
import { session } from "./session.js";

/**
 * A cluster member. `running` is set only in the demo, and the other optional fields only by `loadNodes`.
 * @typedef {Member & {running?: boolean, version?: string, zone?: string, resources?: Resources}} ClusterNode
 */
/** @typedef {Omit<Members, "members"> & {members: ClusterNode[]}} Cluster */

/**
 * Loads the members. In the demo, a killed node is shown as down before its peers notice.
 * @param {AbortSignal} signal @returns {Promise<Cluster>}
 */
export async function loadCluster(signal) {
  if (!session.demo) return get("/v1/members", signal);
  /** @type {{nodes: {node: number, running: boolean}[]}} */
  const { nodes } = await get("/v1/demo", signal);
  /** @param {number | null} id */
  const isRunning = (id) => nodes.find((entry) => entry.node === id)?.running;
  /** @type {Members} */
  const reported = nodes.some((entry) => entry.running)
    ? await get("/v1/members", signal)
    : { view: 0, leader: null, term: 0, pending: [], members: nodes.map(({ node }) => ({ node, reachable: false })) };
  return {
    ...reported,
    leader: isRunning(reported.leader) === false ? null : reported.leader,
    members: reported.members.map((member) => ({
      ...member,
      running: isRunning(member.node),
      reachable: member.reachable && isRunning(member.node) !== false,
    })),
  };
}

/**
 * Loads the members with each node's version, zone and resource usage.
 * @param {AbortSignal} signal @returns {Promise<Cluster>}
 */
export async function loadNodes(signal) {
  // The member list is still useful if these requests fail.
  /** @param {string} url */
  const optional = (url) => get(url, signal).catch(() => ({ nodes: [] }));
  /** @type {[Cluster, Releases, {nodes: NodeRow[]}]} */
  const [cluster, releases, { nodes }] = await Promise.all([
    loadCluster(signal),
    optional("/v1/releases"),
    optional("/v1/nodes"),
  ]);
  const maxIndex = Math.max(0, ...nodes.map((row) => row.resources?.directory_index ?? 0));
  const members = cluster.members.map((member) => {
    const row = nodes.find((entry) => entry.node === member.node);
    const resources = row?.resources ?? undefined;
    return {
      ...member,
      version: releases.nodes.find((entry) => entry.node === member.node)?.version,
      zone: row?.zone ?? undefined,
      resources,
      // Prefer the leader's figure, which is also available for an unreachable node.
      lag: member.lag ?? (resources && maxIndex - resources.directory_index),
    };
  });
  return { ...cluster, members };
}
