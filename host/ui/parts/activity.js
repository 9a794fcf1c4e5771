// The activity feed: elections, membership changes, peer connections and upgrades that this node has observed.

/** @import { NodeEvent } from "../core/model.js" */
import { path } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { truncate, nodeName, spaced } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { listen } from "../core/stream.js";
import { card, empty, fsmLink, time } from "./blocks.js";

const MAX_LINES = 200;
const RETRY_MS = 1000;

/** @param {AbortSignal} signal @param {string} [fsm] */
export function activity(signal, fsm) {
  const [body, state] = [h("div", "", empty("The node has reported nothing.")), h("small")];
  const url = `/v1/events?from=0&kinds=leader,membership,fsm,peer,node${fsm ? path`&fsm=${fsm}` : ""}`;
  repeat(signal, RETRY_MS, async () => {
    // Start each connection with an empty list, because in the demo it may reach a different node.
    /** @type {NodeEvent[]} */
    let events = [];
    const ended = await listen(url, signal, (messages) => {
      const fresh = messages.flatMap(({ data }) => (data ? [JSON.parse(data)] : []));
      events = [...events, ...fresh.filter(describe)].slice(-MAX_LINES);
      patch(state, events.length > 0 && `reported by ${nodeName(events[0].node)}`);
      if (events.length > 0) patch(body, h("ol", { class: "feed", tabindex: 0 }, events.toReversed().map(line)));
    }).catch((error) => error.message);
    patch(state, h("span", { title: ended }, "reconnecting\u2026"));
  });
  return card("Activity", body, state);
}

/** @param {NodeEvent} event */
function line(event) {
  const [tone, text] = describe(event) ?? [];
  return h("li", tone, h("span", "", event.fsm && [fsmLink(event.fsm), " "], text), time(event.time_ms));
}

/** @param {NodeEvent} event @returns {[tone: string, text: string] | undefined} */
function describe(event) {
  const type = event.exact_type ?? event.type;
  const subject = event.fsm ? "" : "The cluster ";
  switch (type) {
    case "lagged":
    case "fsm_hosted":
      return undefined;
    case "leader_changed":
      if (event.leader) return ["info", `${subject}elected ${nodeName(event.leader)} in term ${event.term}`];
      return Number(event.term) > 1 ? ["warn", `${subject}has no leader in term ${event.term}`] : undefined;
    case "configuration_changed":
      return ["", `${subject}has the voters ${event.voters?.map(nodeName).join(", ")}`];
    case "fsm_removed":
      // The node reports the same event when its replica moves to another node.
      return ["", `no longer has a replica on ${nodeName(event.node)}`];
    case "peer_up":
      return ["good", `${nodeName(event.peer)} is connected`];
    case "peer_down":
      return ["bad", `${nodeName(event.peer)} stopped responding`];
    case "draining":
      return ["", `${nodeName(event.node)} ${event.on ? "is draining" : "accepts leadership again"}`];
    case "config_changed":
      return ["", `${event.key} is now ${event.value}`];
    default: {
      const text = spaced(type.replace(/^fsm_/, "")) + (event.reason ? `: ${truncate(event.reason, 300)}` : "");
      return [["fsm_halted", "fsm_quarantined"].includes(type) ? "bad" : "", text];
    }
  }
}
