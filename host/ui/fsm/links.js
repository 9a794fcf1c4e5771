// The Links tab: an fsm's outgoing and incoming message links, with actions for a stalled link.

/** @import { Links, OutgoingLink } from "../core/model.js" */
import { get, hasCode, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, pluralize, duration, integer } from "../core/format.js";
import { hasRole } from "../core/session.js";
import { badge, card, fsmLink, notice, prose } from "../parts/blocks.js";
import { confirmDialog, button, toast } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function linksTab(signal, fsm) {
  const load = () =>
    get(path`/v1/fsms/${fsm}/links`, signal).catch((error) =>
      hasCode(error, "no-methods") ? null : Promise.reject(error),
    );
  return live(signal, load, (links) => (links ? view(links) : notice("info", "Only an fsm with methods has links.")));
}

/** @param {Links} links */
function view({ fsm, outgoing, incoming }) {
  const sent = table(
    outgoing,
    [
      ["Link", (link) => h("code", "", link.name)],
      ["To", (link) => (link.to ? fsmLink(link.to) : (link.origin ?? NONE))],
      [
        "State",
        (link) => [
          outgoingBadge(link),
          link.full && [" ", badge("full", "warn")],
          link.paused && [" ", badge(`${link.paused} paused`)],
        ],
      ],
      [
        "Backlog",
        (link) => [integer(link.backlog), caption(`${bytes(link.backlog_bytes)} of ${bytes(link.queue_bytes)}`)],
        "number",
      ],
      ["Age", (link) => (link.age_ms === null ? NONE : duration(link.age_ms)), "number"],
      [
        "Answers",
        (link) => [integer(link.answers), link.dormant_answers > 0 && caption(`${link.dormant_answers} dormant`)],
        "number",
      ],
      [
        "Last error",
        (link) => [link.last_error, link.last_reason && caption(`Last reason: ${link.last_reason}`)],
        "text",
      ],
      ["Actions", (link) => hasRole("deploy") && actions(fsm, link), "actions"],
    ],
    "This fsm has no outgoing links. Create one with `coracle fsm link`.",
  );
  const received = table(
    incoming,
    [
      ["Link", (link) => h("code", "", link.name)],
      ["From", (link) => (link.from ? fsmLink(link.from) : NONE)],
      ["State", (link) => linkBadge(link.state)],
      ["Received", (link) => integer(link.received), "number"],
    ],
    "This fsm has no incoming links.",
  );
  const remedy = "Run `coracle fsm link` on the sender to resume the link, or to see what may be lost or duplicated.";
  return [
    [...outgoing, ...incoming].some((link) => link.state === "held") &&
      notice(
        "warn",
        "A link is held (paused), because its sender or receiver may have reverted to an earlier state.",
        prose(remedy),
      ),
    card("Outgoing", sent),
    card("Incoming", received),
  ];
}

/** @param {string} text */
const caption = (text) => h("small", "", text);

/** @param {string} state */
const linkBadge = (state) => badge(state, state === "open" ? "good" : state === "held" ? "bad" : "");

/** The age from which `coracle health` reports a backlog even though no delivery fails. */
const OLD_BACKLOG_MS = 300_000;

/** @param {OutgoingLink} link */
function outgoingBadge({ state, last_error, age_ms, dormant_answers }) {
  if (state !== "open") return linkBadge(state);
  if (last_error) return badge("failing", "bad");
  if ((age_ms ?? 0) >= OLD_BACKLOG_MS) return badge("behind", "warn");
  return badge(state, dormant_answers > 0 ? "warn" : "good");
}

/**
 * Returns a link's action buttons. The backlog of a held link cannot be given up here, because only `coracle fsm link`
 * reports what may be lost.
 * @param {string} fsm @param {OutgoingLink} link
 */
function actions(fsm, { name, state, backlog, dormant_answers }) {
  const url = path`/v1/fsms/${fsm}/links/${name}`;
  const [canRetryBacklog, hasDormant] = [backlog > 0 && state !== "held", dormant_answers > 0];
  const retry = () => send("POST", `${url}/retry`).then(() => toast(`Retrying ${name}.`));
  const giveUp = () =>
    confirmDialog(
      `Give up the backlog of ${name}?`,
      h(
        "p",
        "",
        `The backlog contains ${pluralize(backlog, "message")}. Each gets the outcome "unknown" and is not retried.`,
      ),
      "Give up",
      () => send("PUT", url, { give_up: true }).then(() => `Gave up the backlog of ${name}.`),
      { danger: true },
    );
  const drop = () =>
    confirmDialog(
      `Drop the dormant answers of ${name}?`,
      h("p", "", "The callbacks for these answers will never run, so their work, such as a refund, is not done."),
      "Drop answers",
      () => send("DELETE", `${url}/answers`).then(() => `Dropped the dormant answers of ${name}.`),
      { danger: true },
    );
  return [
    (canRetryBacklog || hasDormant) && button("Retry", retry),
    canRetryBacklog && button("Give up", giveUp, "danger"),
    hasDormant && button("Drop answers", drop, "danger"),
  ];
}
