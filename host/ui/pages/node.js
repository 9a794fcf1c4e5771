// One node: its disk, memory and processors, and where it stands.

/** @import { Cluster, ClusterNode } from "../core/cluster.js" */
/** @import { Disk, Resources } from "../core/model.js" */
import { LONG, send } from "../core/api.js";
import { loadNodes } from "../core/cluster.js";
import { h, patch } from "../core/dom.js";
import { NONE, bytes, counted, duration, nodeName, whole } from "../core/format.js";
import { may, session } from "../core/session.js";
import { badge, card, facts, heading, meter, notice, prose } from "../parts/blocks.js";
import { ask, button } from "../parts/controls.js";
import { demoSwitch } from "../parts/demo.js";
import { polled } from "../parts/live.js";
import { standing, standingTone } from "../parts/ring.js";

/** @param {AbortSignal} signal @param {string} name Such as `n2`. */
export function nodePage(signal, name) {
  const id = Number(name.replace(/^n/, ""));
  const [about, actions, body] = [h("div", "row"), h("div", "row"), h("div", "stack")];
  /** @type {Resources | undefined} */
  let before;
  const update = async () => {
    const cluster = await loadNodes(signal);
    const node = cluster.members.find((it) => it.node === id);
    if (!node) throw new Error(`The cluster has no node ${name}.`);
    const { resources } = node;
    patch(about, badge(standing(cluster, node), standingTone(cluster, node)), node.name);
    patch(actions, drainSwitch(node), demoSwitch(node));
    patch(
      body,
      resources?.unfit.map((it) => notice("warn", "This node is not eligible for leadership.", prose(it.detail))),
      resources?.draining && notice("info", "This node is drained: it reports not ready and declines leadership."),
      resources ? h("div", "thirds", disk(resources.disk), memory(resources), cpu(resources, before)) : silence(node),
      h("div", "halves even", membership(cluster, node), work(node)),
    );
    before = resources;
  };
  return [heading(id ? nodeName(id) : name, about, actions), polled(signal, body, update)];
}

/** @param {ClusterNode} node */
function silence({ reachable }) {
  const why = reachable ? "The node did not respond in time, or runs a release before 0.3.0." : "The node is unreachable.";
  return notice("warn", "Disk, memory and CPU usage are unknown.", why);
}

/** @param {string} title @param {string} figure @param {string} of @param {number} share @param {Record<string, string>} parts */
function gauge(title, figure, of, share, parts) {
  const reading = h("div", "gauge", h("p", "", h("strong", "", figure), " ", h("span", "muted", of)), meter(share));
  return card(title, [reading, facts(parts)]);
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
  // At first, and after a restart, it is the mean since the start.
  const from = before && before.uptime_seconds < now.uptime_seconds ? before : { cpu_seconds: 0, uptime_seconds: 0 };
  const busy = Math.max(0, now.cpu_seconds - from.cpu_seconds) / (now.uptime_seconds - from.uptime_seconds);
  const share = Math.min(1, busy / now.processors);
  return gauge("Processors", `${Math.round(share * 100)} % busy`, `of ${counted(now.processors, "processor")}`, share, {
    "CPU time": duration(now.cpu_seconds * 1000),
  });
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
  return card("Membership", facts(values), cluster.view > 0 && h("small", "", `reported by ${nodeName(cluster.view)}`));
}

/** @param {ClusterNode} node */
function work({ fsms, lag, resources }) {
  const values = {
    "Fsms hosted": whole(fsms),
    "Fsms led": whole(resources?.leads),
    "Entries behind": whole(lag),
    Uptime: resources ? duration(resources.uptime_seconds * 1000) : NONE,
  };
  return card("Workload", facts(values));
}

/** A node drains only itself, and in the demo any node may get the request. @param {ClusterNode} node */
function drainSwitch({ node, resources }) {
  if (!may("admin") || session.demo || node !== session.node || !resources) return null;
  if (resources.draining) return button("Undrain", () => send("POST", "/v1/node/undrain"));
  const effect = h("p", "", "The node transfers leadership and reports not ready, so load balancers stop using it.");
  const drain = async () => {
    /** @type {{still_leads: number[]}} */
    const { still_leads } = await send("POST", "/v1/node/drain", undefined, LONG);
    const left =
      still_leads.length > 0 ? ` No other node could take over ${counted(still_leads.length, "Raft group")}.` : "";
    return `Drained ${nodeName(node)}.${left}`;
  };
  return button("Drain", () => ask(`Drain ${nodeName(node)}?`, effect, "Drain", drain));
}
