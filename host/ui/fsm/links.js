// The links of an fsm in both directions, and what an operator can do about one that does not move.

/** @import { Links, OutgoingLink } from "../core/model.js" */
import { get, is, path, send } from "../core/api.js";
import { h } from "../core/dom.js";
import { NONE, bytes, counted, duration, whole } from "../core/format.js";
import { may } from "../core/session.js";
import { badge, card, fsmLink, notice, prose } from "../parts/blocks.js";
import { ask, button, toast } from "../parts/controls.js";
import { live } from "../parts/live.js";
import { table } from "../parts/table.js";

/** @param {AbortSignal} signal @param {string} fsm */
export function linksTab(signal, fsm) {
  const load = () =>
    get(path`/v1/fsms/${fsm}/links`, signal).catch((error) => (is(error, "no-methods") ? null : Promise.reject(error)));
  return live(signal, load, (links) => (links ? view(links) : notice("info", "Only an fsm with methods has links.")));
}

/** @param {Links} links */
function view({ fsm, outgoing, incoming }) {
  const sent = table(
    outgoing,
    [
      ["Link", (it) => h("code", "", it.name)],
      ["To", (it) => (it.to ? fsmLink(it.to) : (it.origin ?? NONE))],
      ["State", (it) => [outgoingBadge(it), it.full && [" ", badge("full", "warn")]]],
      ["Backlog", (it) => [whole(it.backlog), below(`${bytes(it.backlog_bytes)} of ${bytes(it.queue_bytes)}`)], "number"],
      ["Age", (it) => (it.age_ms === null ? NONE : duration(it.age_ms)), "number"],
      ["Answers", (it) => [whole(it.answers), it.dormant_answers > 0 && below(`${it.dormant_answers} dormant`)], "number"],
      ["Last error", (it) => [it.last_error, it.last_reason && below(`Last reason: ${it.last_reason}`)], "text"],
      ["Actions", (it) => may("deploy") && actions(fsm, it), "actions"],
    ],
    "This fsm has no outgoing links. Create one with `coracle fsm link`.",
  );
  const received = table(
    incoming,
    [
      ["Link", (it) => h("code", "", it.name)],
      ["From", (it) => (it.from ? fsmLink(it.from) : NONE)],
      ["State", (it) => linkBadge(it.state)],
      ["Received", (it) => whole(it.received), "number"],
    ],
    "This fsm has no incoming links.",
  );
  const remedy = "Run `coracle fsm link` on the sender to resume the link, or to see what may be lost or duplicated.";
  return [
    [...outgoing, ...incoming].some((it) => it.state === "held") &&
      notice("warn", "A link is held (paused), because its sender or receiver may have reverted to an earlier state.", prose(remedy)),
    card("Outgoing", sent),
    card("Incoming", received),
  ];
}

/** @param {string} text */
const below = (text) => h("small", "", text);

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

/** A held link is not given up here, since only linking again tells what may be lost. @param {string} fsm @param {OutgoingLink} link */
function actions(fsm, { name, state, backlog, dormant_answers }) {
  const url = path`/v1/fsms/${fsm}/links/${name}`;
  const [waits, hasDormant] = [backlog > 0 && state !== "held", dormant_answers > 0];
  const retry = () => send("POST", `${url}/retry`).then(() => toast(`Retrying ${name}.`));
  const giveUp = () =>
    ask(
      `Give up the backlog of ${name}?`,
      h("p", "", `The backlog contains ${counted(backlog, "message")}. Each gets the outcome "unknown" and is not retried.`),
      "Give up",
      () => send("PUT", url, { give_up: true }).then(() => `Gave up the backlog of ${name}.`),
      { danger: true },
    );
  const drop = () =>
    ask(
      `Drop the dormant answers of ${name}?`,
      h("p", "", "The callbacks for these answers will never run, so their work, such as a refund, is not done."),
      "Drop answers",
      () => send("DELETE", `${url}/answers`).then(() => `Dropped the dormant answers of ${name}.`),
      { danger: true },
    );
  return [
    (waits || hasDormant) && button("Retry", retry),
    waits && button("Give up", giveUp, "danger"),
    hasDormant && button("Drop answers", drop, "danger"),
  ];
}
