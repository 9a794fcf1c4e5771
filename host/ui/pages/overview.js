// The cluster at a glance: who leads, how many failures it survives, what is wrong and the remedy.

/** @import { Cluster } from "../core/cluster.js" */
/** @import { Health, Stats } from "../core/model.js" */
import { get, is, send } from "../core/api.js";
import { loadCluster } from "../core/cluster.js";
import { h, patch } from "../core/dom.js";
import { NONE, counted, nodeName, whole } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { record, recordFsm } from "../core/series.js";
import { may, session } from "../core/session.js";
import { activity } from "../parts/activity.js";
import { card, facts, failure, fsmBadge, fsmLink, heading, notice, prose } from "../parts/blocks.js";
import { charts, sparkline } from "../parts/chart.js";
import { demoSwitch } from "../parts/demo.js";
import { icon } from "../parts/icon.js";
import { polled } from "../parts/live.js";
import { livePlacement, movesCard } from "../parts/moves.js";
import { ring, standing } from "../parts/ring.js";
import { table } from "../parts/table.js";

const SHOWN_FSMS = 5;
const MAX_FINDINGS = 20;

/** @type {Record<string, "info" | "warn">} */
const TONES = { healthy: "info", degraded: "warn" };

/** @param {AbortSignal} signal */
export function overviewPage(signal) {
  const [about, figures, switches, drawing] = [h("span"), h("div"), h("div", "row"), h("div")];
  const judgement = h("div", { role: "status" }, h("p", "loading muted", "Checking cluster health\u2026"));
  const findings = h("div", "stack tight");
  // A connection outlasts its node by some seconds, and the verdict does not wait for that.
  let answered = Infinity;
  /** @type {Cluster | undefined} */
  let cluster;
  // Asked apart: health waits for silent nodes, and an election should show at once.
  const showCluster = async () => {
    cluster = await loadCluster(signal);
    patch(about, cluster.view ? `${cluster.cluster}, reported by ${nodeName(cluster.view)}` : "No node is running");
    patch(drawing, ring(cluster));
    patch(figures, clusterFigures(cluster, answered));
    patch(switches, cluster.members.map(demoSwitch));
  };
  repeat(signal, session.demo ? 500 : 3000, async () => {
    try {
      /** @type {Health} */
      const health = await send("GET", "/v1/health", undefined, { signal });
      answered = health.answering;
      patch(judgement, judge(health), fsmCounts(health));
      if (cluster) patch(figures, clusterFigures(cluster, answered));
      patch(findings, remedies(health));
    } catch (error) {
      answered = Infinity;
      patch(
        judgement,
        verdict("bad", is(error, "unavailable") ? "Unavailable" : "Unknown", "No node has reported the cluster's health."),
      );
      // If no node answers at all, the other parts say so already.
      patch(findings, !is(error, "unreachable", "unavailable") && failure(error));
    }
  });
  const picture = h("div", "", polled(signal, drawing, showCluster, session.demo ? 300 : 2000));
  const invitation = h("span", "muted", "This is the demo. Kill the leader, and watch the others elect a new one.");
  const demo = session.demo && h("footer", "row spread", invitation, switches);
  const hero = h("section", "card hero", h("div", "stack", judgement, figures), picture, demo);
  const moves = livePlacement(signal, "/v1/placement", movesCard);
  return [heading("Overview", about), hero, findings, moves, may("read") && work(signal)];
}

/** @param {Health} health */
function judge({ condition, survives }) {
  const margin =
    survives > 0
      ? `tolerates the failure of ${counted(survives, "node")}`
      : `tolerates no ${condition === "healthy" ? "" : "further "}failure`;
  if (condition === "healthy") return verdict("good", "Healthy", `Everything is available. The cluster ${margin}.`);
  if (condition === "degraded") return verdict("warn", "Degraded", `Something needs attention. The cluster ${margin}.`);
  return verdict("bad", "Unavailable", "Some or all commands cannot be accepted. See the remedies below.");
}

/** @param {Health} health */
function fsmCounts({ fsms }) {
  if (!fsms || fsms.available === fsms.total) return null;
  const counts = `${whole(fsms.unavailable)} unavailable, ${whole(fsms.under_replicated)} under-replicated`;
  const unknown = fsms.unknown > 0 ? `, ${whole(fsms.unknown)} unknown` : "";
  return h("p", "muted", `${counted(fsms.total, "fsm")}: ${counts}${unknown}`);
}

/** @param {"good" | "warn" | "bad"} tone @param {string} word @param {string} meaning */
function verdict(tone, word, meaning) {
  return h("div", `verdict ${tone}`, h("h2", "row", icon(tone), word), h("p", "", meaning));
}

/** @param {Health} health */
function remedies({ findings }) {
  const shown = findings
    .slice(0, MAX_FINDINGS)
    .map(({ condition, problem, remedy }) =>
      notice(TONES[condition] ?? "bad", prose(problem), [
        h("span", "muted", "Remedy: "),
        prose(remedy),
      ]),
    );
  return [
    shown,
    findings.length > MAX_FINDINGS && notice("info", prose(`\`coracle health\` lists all ${findings.length} findings.`)),
  ];
}

/** @param {Cluster} cluster @param {number} answered How many nodes the last verdict has heard. */
function clusterFigures(cluster, answered) {
  const { members, leader, term } = cluster;
  const leads = members.some((it) => standing(cluster, it) === "leader");
  const answering = `${Math.min(answered, members.filter((it) => it.reachable).length)} of ${members.length}`;
  return facts(
    { Leader: leads ? nodeName(leader) : "none", Term: term || NONE, "Nodes responding": answering },
    "figures",
  );
}

/** @param {AbortSignal} signal */
function work(signal) {
  const [totals, fsms, all] = [h("div"), h("div"), h("a", { href: "#/fsms" })];
  const update = async () => {
    /** @type {Stats} */
    const stats = await get(`/v1/stats?limit=${SHOWN_FSMS}`, signal);
    patch(totals, charts(record("*", stats, stats.total), stats.matching > 0));
    patch(all, `Show all ${whole(stats.matching)}`);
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
      ["Name", (it) => fsmLink(it.name)],
      ["State", fsmBadge],
      ["Leader", (it) => nodeName(it.leader)],
      ["Commands", (it) => sparkline(recordFsm(stats, it), "rate", "info"), "number"],
    ],
    "There are no fsms yet.",
  );
}
