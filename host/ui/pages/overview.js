// The Overview page: the leader, fault tolerance, and current problems with their remedies.

/** @import { Cluster } from "../core/cluster.js" */
/** @import { Health, Stats } from "../core/model.js" */
import { get, hasCode, send } from "../core/api.js";
import { loadCluster } from "../core/cluster.js";
import { h, patch } from "../core/dom.js";
import { NONE, pluralize, nodeName, integer } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { record, recordFsm } from "../core/series.js";
import { hasRole, session } from "../core/session.js";
import { activity } from "../parts/activity.js";
import { card, definitionList, errorNotice, fsmBadge, fsmLink, heading, notice, prose } from "../parts/blocks.js";
import { charts, sparkline } from "../parts/chart.js";
import { demoButton } from "../parts/demo.js";
import { icon } from "../parts/icon.js";
import { polled } from "../parts/live.js";
import { livePlacement, movesCard } from "../parts/moves.js";
import { ring, nodeStatus } from "../parts/ring.js";
import { table } from "../parts/table.js";

const SHOWN_FSMS = 5;
const MAX_FINDINGS = 20;

/** @type {Record<string, "info" | "warn">} */
const TONES = { healthy: "info", degraded: "warn" };

/** @param {AbortSignal} signal */
export function overviewPage(signal) {
  const [about, figures, switches, drawing] = [h("span"), h("div"), h("div", "row"), h("div")];
  const summary = h("div", { role: "status" }, h("p", "loading muted", "Checking cluster health\u2026"));
  const findings = h("div", "stack tight");
  // The number of nodes that responded to the last health check. It detects a failure a few seconds before the
  // connection to the failed node times out.
  let responding = Infinity;
  /** @type {Cluster | undefined} */
  let cluster;
  // Poll the members separately: the health check waits for unreachable nodes, but an election should appear
  // immediately.
  const showCluster = async () => {
    cluster = await loadCluster(signal);
    patch(about, cluster.view ? `${cluster.cluster}, reported by ${nodeName(cluster.view)}` : "No node is running");
    patch(drawing, ring(cluster));
    patch(figures, clusterFigures(cluster, responding));
    patch(switches, cluster.members.map(demoButton));
  };
  repeat(signal, session.demo ? 500 : 3000, async () => {
    try {
      /** @type {Health} */
      const health = await send("GET", "/v1/health", undefined, { signal });
      responding = health.answering;
      patch(summary, healthSummary(health), fsmCounts(health));
      if (cluster) patch(figures, clusterFigures(cluster, responding));
      patch(findings, remedies(health));
    } catch (error) {
      responding = Infinity;
      patch(
        summary,
        statusBanner(
          "bad",
          hasCode(error, "unavailable") ? "Unavailable" : "Unknown",
          "No node has reported the cluster's health.",
        ),
      );
      // If no node responds, the other panels already show the error.
      patch(findings, !hasCode(error, "unreachable", "unavailable") && errorNotice(error));
    }
  });
  const picture = h("div", "", polled(signal, drawing, showCluster, session.demo ? 300 : 2000));
  const invitation = h("span", "muted", "This is the demo. Kill the leader, and watch the others elect a new one.");
  const demo = session.demo && h("footer", "row spread", invitation, switches);
  const hero = h("section", "card hero", h("div", "stack", summary, figures), picture, demo);
  const moves = livePlacement(signal, "/v1/placement", movesCard);
  return [heading("Overview", about), hero, findings, moves, hasRole("read") && workload(signal)];
}

/** @param {Health} health */
function healthSummary({ condition, survives }) {
  const tolerance =
    survives > 0
      ? `The cluster tolerates the failure of ${pluralize(survives, "node")}`
      : `The cluster tolerates no ${condition === "healthy" ? "" : "further "}failure`;
  if (condition === "healthy")
    return statusBanner("good", "Healthy", `Everything is available. ${tolerance}.`);
  if (condition === "degraded")
    return statusBanner("warn", "Degraded", `The problems below need attention. ${tolerance}.`);
  return statusBanner("bad", "Unavailable", "Some or all commands cannot be accepted. See the remedies below.");
}

/** @param {Health} health */
function fsmCounts({ fsms }) {
  if (!fsms || fsms.available === fsms.total) return null;
  const counts = `${integer(fsms.unavailable)} unavailable, ${integer(fsms.under_replicated)} under-replicated`;
  const unknown = fsms.unknown > 0 ? `, ${integer(fsms.unknown)} unknown` : "";
  return h("p", "muted", `${pluralize(fsms.total, "fsm")}: ${counts}${unknown}`);
}

/** @param {"good" | "warn" | "bad"} tone @param {string} word @param {string} meaning */
function statusBanner(tone, word, meaning) {
  return h("div", `verdict ${tone}`, h("h2", "row", icon(tone), word), h("p", "", meaning));
}

/** @param {Health} health */
function remedies({ findings }) {
  const shown = findings
    .slice(0, MAX_FINDINGS)
    .map(({ condition, problem, remedy }) =>
      notice(TONES[condition] ?? "bad", prose(problem), [h("span", "muted", "Remedy: "), prose(remedy)]),
    );
  return [
    shown,
    findings.length > MAX_FINDINGS &&
      notice("info", prose(`\`coracle health\` lists all ${findings.length} findings.`)),
  ];
}

/** @param {Cluster} cluster @param {number} responding The number of nodes that responded to the health check. */
function clusterFigures(cluster, responding) {
  const { members, leader, term } = cluster;
  const leads = members.some((member) => nodeStatus(cluster, member) === "leader");
  const answering = `${Math.min(responding, members.filter((member) => member.reachable).length)} of ${members.length}`;
  return definitionList(
    { Leader: leads ? nodeName(leader) : "none", Term: term || NONE, "Nodes responding": answering },
    "figures",
  );
}

/** @param {AbortSignal} signal */
function workload(signal) {
  const [totals, fsms, all] = [h("div"), h("div"), h("a", { href: "#/fsms" })];
  const update = async () => {
    /** @type {Stats} */
    const stats = await get(`/v1/stats?limit=${SHOWN_FSMS}`, signal);
    patch(totals, charts(record("*", stats, stats.total), stats.matching > 0));
    patch(all, `Show all ${integer(stats.matching)}`);
    patch(fsms, firstFsms(stats));
  };
  const lists = h("div", "halves even", card("State machines", fsms, all), activity(signal));
  return polled(signal, h("div", "stack", totals, lists), update);
}

/** @param {Stats} stats */
function firstFsms(stats) {
  return table(
    stats.fsms,
    [
      ["Name", (fsm) => fsmLink(fsm.name)],
      ["State", fsmBadge],
      ["Leader", (fsm) => nodeName(fsm.leader)],
      ["Commands", (fsm) => sparkline(recordFsm(stats, fsm), "rate", "info"), "number"],
    ],
    "There are no fsms yet.",
  );
}
