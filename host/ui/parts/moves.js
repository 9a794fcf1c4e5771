// Lists the replicas that are moving to other nodes, with the reason for each move.

/** @import { Child } from "../core/dom.js" */
/** @import { Move } from "../core/model.js" */
import { get } from "../core/api.js";
import { h, patch } from "../core/dom.js";
import { NONE, nodeName, integer } from "../core/format.js";
import { repeat } from "../core/poll.js";
import { hasRole } from "../core/session.js";
import { card, fsmLink } from "./blocks.js";
import { table } from "./table.js";

const SHOWN_MOVES = 20;
const POLL_INTERVAL_MS = 2000;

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
 * Polls a placement endpoint and renders the response with `view`, or shows a note if the request fails.
 * @template Data
 * @param {AbortSignal} signal @param {string} url @param {(data: Data) => Child} view
 */
export function livePlacement(signal, url, view) {
  const body = h("div", "contents");
  const unknown = () => h("small", "", "Replica moves are unknown: the placement could not be fetched.");
  repeat(signal, POLL_INTERVAL_MS, async () => patch(body, await get(url, signal).then(view, unknown)));
  return body;
}

/** @param {{moves: Move[]}} placement */
export function movesCard({ moves }) {
  if (moves.length === 0) return null;
  const list = table(
    moves.slice(0, SHOWN_MOVES),
    [
      ["Fsm", (move) => (hasRole("read") ? fsmLink(move.fsm) : move.fsm)],
      ["From", (move) => move.from.map(nodeName).join(", ") || NONE],
      ["To", (move) => move.to.map(nodeName).join(", ") || NONE],
      ["Reason", (move) => [move.reason, h("small", "", REASONS[move.reason])]],
    ],
    "No replicas are moving.",
  );
  const more = moves.length > SHOWN_MOVES && h("small", "", `${SHOWN_MOVES} of ${integer(moves.length)}`);
  return card("Moving replicas", list, more);
}
