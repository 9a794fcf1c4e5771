// The cluster at a glance: who leads, how many failures it survives, what is wrong and the remedy.

/** @import { Cluster } from "../core/cluster.js" */
/** @import { Health, Stats } from "../core/model.js" */
import { get, is } from "../core/api.js";
import { loadCluster } from "../core/cluster.js";
import { h, patch } from "../core/dom.js";
import { NONE, counted, nodeName, whole } from "../core/format.js";
import { record } from "../core/series.js";
import { may, session } from "../core/session.js";
import { activity } from "../parts/activity.js";
import { card, facts, fsmLink, heading, notice, prose, stateBadge } from "../parts/blocks.js";
import { charts, sparkline } from "../parts/chart.js";
import { demoSwitch } from "../parts/demo.js";
import { icon } from "../parts/icon.js";
import { live, polled } from "../parts/live.js";
import { ring, standing } from "../parts/ring.js";
import { table } from "../parts/table.js";

const SHOWN_FSMS = 5;
const MAX_FINDINGS = 20;

/** @param {AbortSignal} signal */
export function overviewPage(signal) {
  const [about, figures, switches] = [h("span"), h("div"), h("div", "row")];
  const [drawing, judgement, findings] = [h("div"), h("div", { role: "status" }), h("div", "stack tight")];
  // Asked apart: health waits for silent nodes, and an election should show at once.
  const showCluster = async () => {
    const cluster = await loadCluster(signal);
    patch(
      about,
      cluster.view ? `${cluster.cluster ?? "The cluster"}, as ${nodeName(cluster.view)} sees it` : "No node is running",
    );
    patch(drawing, ring(cluster));
    patch(figures, clusterFigures(cluster));
    patch(switches, cluster.members.map(demoSwitch));
  };
  const showHealth = async () => {
    /** @type {Health} */
    const health = await get("/v1/health", signal).catch((error) => {
      patch(findings);
      patch(judgement, verdict("bad", is(error, "unavailable") ? "Unavailable" : "Unknown", "No node has answered."));
      throw error;
    });
    patch(judgement, judge(health));
    patch(findings, remedies(health));
  };
  const summary = h("div", "stack", polled(signal, judgement, showHealth), figures);
  const picture = h("div", "", polled(signal, drawing, showCluster, session.demo ? 300 : 2000));
  const demo =
    session.demo &&
    h(
      "footer",
      "row spread",
      h("span", "muted", "This is the demo. Kill the leader, and watch the others elect a new one."),
      switches,
    );
  return [
    heading("Overview", about),
    h("section", "card hero", summary, picture, demo),
    findings,
    may("read") && work(signal),
  ];
}

/** @param {Health} health */
function judge({ condition, survives }) {
  const margin = survives > 0 ? `survives the failure of ${counted(survives, "node")}` : "survives no further failure";
  if (condition === "healthy") return verdict("good", "Healthy", `Everything serves. The cluster ${margin}.`);
  if (condition === "degraded") return verdict("warn", "Degraded", `Something needs attention. The cluster ${margin}.`);
  return verdict("bad", "Unavailable", "Some or all commands cannot be taken. The remedy is below.");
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
      notice(condition === "degraded" ? "warn" : "bad", prose(problem), [
        h("span", "muted", "Remedy: "),
        prose(remedy),
      ]),
    );
  return [
    shown,
    findings.length > MAX_FINDINGS && notice("info", prose(`\`coracle health\` lists all ${findings.length}.`)),
  ];
}

/** @param {Cluster} cluster */
function clusterFigures(cluster) {
  const { members, leader, term } = cluster;
  const leads = members.some((it) => standing(cluster, it) === "leader");
  const answering = `${members.filter((it) => it.reachable).length} of ${members.length}`;
  return facts(
    { Leader: leads ? nodeName(leader) : "none", Term: term || NONE, "Nodes answering": answering },
    "figures",
  );
}

/** @param {AbortSignal} signal */
function work(signal) {
  const [fsms, all] = [h("div"), h("a", { href: "#/fsms" }, "Show all")];
  /** @param {Stats} stats */
  const view = (stats) => {
    patch(all, `Show all ${whole(stats.matching)}`);
    patch(
      fsms,
      table(
        stats.fsms,
        [
          ["Name", (it) => fsmLink(it.name)],
          ["State", (it) => stateBadge(it.state)],
          ["Leader", (it) => nodeName(it.leader)],
          ["Commands", (it) => sparkline(record(it.name, stats, it), "rate", "info"), "number"],
        ],
        "There is no fsm yet.",
      ),
    );
    return charts(record("*", stats, stats.total));
  };
  return [
    live(signal, () => get(`/v1/stats?limit=${SHOWN_FSMS}`, signal), view),
    h("div", "halves even", card("State machines", fsms, all), activity(signal)),
  ];
}
