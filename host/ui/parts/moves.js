// Replicas on their way to other nodes, and why.

/** @import { Child } from "../core/dom.js" */
/** @import { Move } from "../core/model.js" */
import { get } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { NONE, nodeName, whole } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { may } from "../core/session.js";
import { card, fsmLink } from "./blocks.js";
import { table } from "./table.js";

const SHOWN_MOVES = 20;
const PAUSE_MS = 2000;

/** @type {Record<string, string>} */
const REASONS = {
  leaving: "its node is being removed, or has become a witness",
  down: "its node is unreachable",
  count: "the fsm has too many replicas, or too few",
  drained: "its node is drained",
  full: "its node is out of disk space or memory",
  zone: "its zone has too many of the fsm's replicas",
  balance: "its node has more load than another",
};

/**
 * Shows `view` of a document about placement, or says that the document could not be fetched.
 * @template Data
 * @param {AbortSignal} signal @param {string} url @param {(data: Data) => Child} view
 */
export function livePlacement(signal, url, view) {
  const body = h("div", "contents");
  const unknown = () => h("small", "", "Replica moves are unknown: the placement could not be fetched.");
  repeat(signal, PAUSE_MS, async () => patch(body, await get(url, signal).then(view, unknown)));
  return body;
}

/** @param {{moves: Move[]}} placement */
export function movesCard({ moves }) {
  if (moves.length === 0) return null;
  const list = table(
    moves.slice(0, SHOWN_MOVES),
    [
      ["Fsm", (it) => (may("read") ? fsmLink(it.fsm) : it.fsm)],
      ["From", (it) => it.from.map(nodeName).join(", ") || NONE],
      ["To", (it) => it.to.map(nodeName).join(", ") || NONE],
      ["Reason", (it) => [it.reason, h("small", "", REASONS[it.reason])]],
    ],
    "No replicas are moving.",
  );
  const more = moves.length > SHOWN_MOVES && h("small", "", `${SHOWN_MOVES} of ${whole(moves.length)}`);
  return card("Moving replicas", list, more);
}
