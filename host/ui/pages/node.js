// The page of one node: its resource usage, membership and workload.

/** @import { Cluster, ClusterNode } from "../core/cluster.js" */
/** @import { Disk, Resources } from "../core/model.js" */
import { LONG_TIMEOUT, send } from "../core/api.js";
import { loadNodes } from "../core/cluster.js";
import { h, patch } from "../core/dom.js";
import { NONE, bytes, pluralize, duration, nodeName, integer } from "../core/format.js";
import { hasRole, session } from "../core/session.js";
import { badge, card, definitionList, heading, meter, notice, prose } from "../parts/blocks.js";
import { confirmDialog, button } from "../parts/controls.js";
import { demoButton } from "../parts/demo.js";
import { polled } from "../parts/live.js";
import { nodeStatus, nodeTone } from "../parts/ring.js";

/** @param {AbortSignal} signal @param {string} name Such as `n2`. */
export function nodePage(signal, name) {
  const id = Number(name.replace(/^n/, ""));
  const [about, actions, body] = [h("div", "row"), h("div", "row"), h("div", "stack")];
  /** @type {Resources | undefined} */
  let before;
  const update = async () => {
    const cluster = await loadNodes(signal);
    const node = cluster.members.find((member) => member.node === id);
    if (!node) throw new Error(`The cluster has no node ${name}.`);
    const { resources } = node;
    patch(about, badge(nodeStatus(cluster, node), nodeTone(cluster, node)), node.name);
    patch(actions, drainButton(node), demoButton(node));
    patch(
      body,
      resources?.unfit.map((problem) =>
        notice("warn", "This node is not eligible for leadership.", prose(problem.detail)),
      ),
      resources?.draining && notice("info", "This node is drained: it reports not ready and declines leadership."),
      resources
        ? h("div", "thirds", disk(resources.disk), memory(resources), cpu(resources, before))
        : unknownUsageNotice(node),
      h("div", "halves even", membership(cluster, node), workload(node)),
    );
    before = resources;
  };
  return [heading(id ? nodeName(id) : name, about, actions), polled(signal, body, update)];
}

/** @param {ClusterNode} node */
function unknownUsageNotice({ reachable }) {
  const why = reachable
    ? "The node did not respond in time, or runs a release before 0.3.0."
    : "The node is unreachable.";
  return notice("warn", "Disk, memory and CPU usage are unknown.", why);
}

/**
 * @param {string} title @param {string} figure @param {string} of @param {number} share
 * @param {Record<string, string>} parts
 */
function gauge(title, figure, of, share, parts) {
  const reading = h("div", "gauge", h("p", "", h("strong", "", figure), " ", h("span", "muted", of)), meter(share));
  return card(title, [reading, definitionList(parts)]);
}

/** @param {Disk | null} disk */
function disk(disk) {
  if (!disk) return card("Disk", h("div", "padded", notice("warn", "The disk did not respond in time.")));
  const { total_bytes: total, free_bytes: free } = disk;
  return gauge("Disk", `${bytes(free)} free`, `of ${bytes(total)}`, 1 - free / total, {
    Log: bytes(disk.log_bytes),
    Snapshots: bytes(disk.snapshot_bytes),
    Tables: bytes(disk.row_bytes),
    Plugins: bytes(disk.plugin_bytes),
  });
}

/** @param {Resources} resources */
function memory({ memory_bytes: used, memory_limit_bytes: limit, fsm_memory_bytes }) {
  return gauge("Memory", `${bytes(used)} used`, limit ? `of ${bytes(limit)}` : "", limit ? used / limit : 0, {
    "Loaded fsms": bytes(fsm_memory_bytes),
  });
}

/** @param {Resources} now @param {Resources} [before] */
function cpu(now, before) {
  // Without an earlier sample from the same process, show the mean since the node started.
  const from = before && before.uptime_seconds < now.uptime_seconds ? before : { cpu_seconds: 0, uptime_seconds: 0 };
  const busy = Math.max(0, now.cpu_seconds - from.cpu_seconds) / (now.uptime_seconds - from.uptime_seconds);
  const share = Math.min(1, busy / now.processors);
  return gauge(
    "Processors",
    `${Math.round(share * 100)} % busy`,
    `of ${pluralize(now.processors, "processor")}`,
    share,
    {
      "CPU time": duration(now.cpu_seconds * 1000),
    },
  );
}

/** @param {Cluster} cluster @param {ClusterNode} node */
function membership(cluster, node) {
  const values = {
    Zone: node.zone ?? (node.reachable ? "none" : NONE),
    Role: [node.role ?? NONE, node.leaving && ", leaving"],
    "Client address": node.http ?? NONE,
    "Peer address": node.quic ?? NONE,
    Version: node.version ?? NONE,
  };
  return card(
    "Membership",
    definitionList(values),
    cluster.view > 0 && h("small", "", `reported by ${nodeName(cluster.view)}`),
  );
}

/** @param {ClusterNode} node */
function workload({ fsms, lag, resources }) {
  const values = {
    "Fsms hosted": integer(fsms),
    "Fsms led": integer(resources?.leads),
    "Entries behind": integer(lag),
    Uptime: resources ? duration(resources.uptime_seconds * 1000) : NONE,
  };
  return card("Workload", definitionList(values));
}

/**
 * Returns the drain button, but only for the node that serves the session, because a node can drain only itself. The
 * demo has no such button, because any node may receive its requests.
 * @param {ClusterNode} node
 */
function drainButton({ node, resources }) {
  if (!hasRole("admin") || session.demo || node !== session.node || !resources) return null;
  if (resources.draining) return button("Undrain", () => send("POST", "/v1/node/undrain"));
  const effect = h("p", "", "The node transfers leadership and reports not ready, so load balancers stop using it.");
  const drain = async () => {
    /** @type {{still_leads: number[]}} */
    const { still_leads } = await send("POST", "/v1/node/drain", undefined, LONG_TIMEOUT);
    const left =
      still_leads.length > 0 ? ` No other node could take over ${pluralize(still_leads.length, "Raft group")}.` : "";
    return `Drained ${nodeName(node)}.${left}`;
  };
  return button("Drain", () => confirmDialog(`Drain ${nodeName(node)}?`, effect, "Drain", drain));
}
