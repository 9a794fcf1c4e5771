// Draws the nodes in a circle, with a line from the leader to each reachable node.

/** @import { Cluster, ClusterNode } from "../core/cluster.js" */
import { svg } from "../core/dom.js";
import { nodeName } from "../core/format.js";

const RADIUS = 78;

/** @param {Cluster} cluster @param {ClusterNode} member */
export function nodeStatus(cluster, member) {
  if (member.running === false) return "killed";
  if (!member.reachable) return "unreachable";
  if (member.node === cluster.leader) return "leader";
  if (member.role && member.role !== "voter") return member.role;
  return cluster.leader ? "follower" : "no leader";
}

/** @param {Cluster} cluster @param {ClusterNode} member */
export function nodeTone(cluster, member) {
  if (!member.reachable) return "bad";
  if (!cluster.leader) return "warn";
  return member.node === cluster.leader ? "info" : "";
}

/** @param {Cluster} cluster */
export function ring(cluster) {
  const count = cluster.members.length;
  const size = Math.min(26, 180 / count);
  const placed = cluster.members.map((member, index) => {
    const [angle, radius] = [(2 * Math.PI * index) / count, count > 1 ? RADIUS : 0];
    return { member, x: radius * Math.sin(angle), y: -radius * Math.cos(angle) };
  });
  const leader = placed.find((point) => point.member.node === cluster.leader);
  const links = placed.map(
    ({ member, x, y }) => leader && member.reachable && svg("line", { x1: leader.x, y1: leader.y, x2: x, y2: y }),
  );
  const nodes = placed.map(({ member, x, y }) => {
    const beside = Math.abs(x) > 1;
    const where = beside
      ? { x: Math.sign(x) * (size + 11), "text-anchor": x > 0 ? "start" : "end" }
      : { y: (y < 0 ? -1 : 1) * (size + 16) };
    return svg(
      "g",
      { class: `node ${nodeTone(cluster, member)}`, transform: `translate(${x} ${y})` },
      svg("circle", { class: "halo", r: size + 6 }),
      svg("circle", { class: "disc", r: size }),
      svg("text", { class: "id", "font-size": size * 0.6 }, nodeName(member.node)),
      svg("text", where, nodeStatus(cluster, member)),
    );
  });
  const label = cluster.members.map((member) => `${nodeName(member.node)}: ${nodeStatus(cluster, member)}`).join(", ");
  const viewBox = `-180 -132 360 ${count === 3 ? 218 : 264}`;
  return svg(
    "svg",
    { class: "ring", viewBox, role: "img", "aria-label": label, "text-anchor": "middle" },
    svg("circle", { class: "orbit", r: RADIUS }),
    svg("g", "", links),
    nodes,
  );
}
