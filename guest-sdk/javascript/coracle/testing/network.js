// Answers the messages that a harness sends, either manually or through another harness.
// These functions are not members of `Harness`, where they would hide a machine's methods of the same name.

import { parseExact } from "../bare.js";
import { Wait } from "../endings.js";
import { partsOf } from "./timers.js";
import { inTurn } from "./turns.js";

/** @import { Steps } from "./turns.js" */
/** @typedef {{ link: string, command: string, when: number, callback: string }} Send */
/** @typedef {{ queue: (Send & { number: number })[], count: number, fullLinks: Set<string> }} Outbox */
/** @typedef {{ outcome?: string, result?: unknown, reason?: string, status?: number, body?: string }} Told */

/**
 * @typedef {object} End The interface of a harness at one end of a link.
 * @property {Outbox} outbox
 * @property {(link: string) => void} unblock
 * @property {boolean} hasMethods
 * @property {(value: unknown, hasFloats?: boolean) => string} toJson
 * @property {(command: string, caller: string) => Steps<Told>} receive
 * @property {(timer: string) => Steps<void>} ring
 */

/** The default message limit, beyond which the machines are assumed to be in an endless loop. */
const MAX_DELIVERIES = 10_000;

const MAX_ANSWER_BYTES = 64 << 10;
const MAX_RESULT_DEPTH = 125;

/** The 4xx statuses that do not count as a refusal. */
const UNDECIDED = [401, 403, 408, 409, 425, 429, 499];

const OUTCOMES = ["ok", "refused", "failed", "unknown"];
const ANSWER_MARK = '{ "answer":';
const BOUNCED = 1;

/** @type {WeakMap<object, End>} */
export const ends = new WeakMap();

/** @param {string} timer */
export const isAnswer = (timer) => partsOf(timer)[1].startsWith(ANSWER_MARK);

/** @param {object} harness */
function endOf(harness) {
  const end = ends.get(harness);
  if (!end) throw new TypeError(`expected a Harness, not ${harness?.constructor?.name}`);
  return end;
}

/** @param {object} harness */
export function sent(harness) {
  return endOf(harness).outbox.queue.map(({ link, command }) => {
    const [method, json] = partsOf(command);
    return { link, method, arguments: parseExact(json) };
  });
}

/** A call has sent a message on a link whose queue is full. */
export class QueueFull extends Wait {
  /** @param {string} link */
  constructor(link) {
    super(`coracle/links/${link}`);
    this.link = link;
  }
}

/** @param {object} harness @param {string} link @param {boolean} [full] */
export function setQueueFull(harness, link, full = true) {
  const { outbox, unblock } = endOf(harness);
  if (full) outbox.fullLinks.add(link);
  else if (outbox.fullLinks.delete(link)) unblock(link);
}

/** @param {object} harness @param {string} link @param {string} [outcome] @param {Told} [details] */
export function answer(harness, link, outcome = "ok", details = {}) {
  if (!OUTCOMES.includes(outcome)) {
    throw new RangeError(`${JSON.stringify(outcome)} is not a valid outcome: expected one of ${OUTCOMES.join(", ")}`);
  }
  for (const [name, text = ""] of [
    ["reason", details.reason],
    ["body", details.body],
  ]) {
    if (typeof text !== "string") {
      throw new TypeError(
        `the ${name} of an answer is of type ${typeof text}: expected a string, as from JSON.stringify`,
      );
    }
  }
  return inTurn(settle(endOf(harness), link, { ...details, outcome }));
}

/** @param {object} harness @param {string} link @param {number} status @param {string} [body] */
export function respond(harness, link, status, body) {
  if (status >= 200 && status < 300) return answer(harness, link, "ok", { status, body });
  const outcome = status >= 400 && status < 500 && !UNDECIDED.includes(status) ? "refused" : "unknown";
  return answer(harness, link, outcome, { status, body, reason: `the server has answered ${status}` });
}

/** @param {End} end @param {string} link @param {Told} told @returns {Steps<void>} */
function* settle(
  { outbox, toJson, ring },
  link,
  { outcome = "ok", result = null, reason = "", status = 0, body = "" },
) {
  const at = outbox.queue.findIndex((queued) => queued.link === link);
  if (at < 0) throw new RangeError(`no message is pending on the link ${JSON.stringify(link)}: see sent()`);
  const [{ number, when, callback }] = outbox.queue.splice(at, 1);
  if (!callback || (when === BOUNCED && outcome === "ok")) return;
  const resultJson = toJson([result], true).slice(1, -1);
  const areLong = [resultJson, reason, body].map((text) => Buffer.byteLength(text) > MAX_ANSWER_BYTES);
  areLong[0] ||= depthOf(resultJson) > MAX_RESULT_DEPTH;
  [reason, body] = [reason, body].map((text) => Buffer.from(text).toString("utf8", 0, MAX_ANSWER_BYTES));
  const id = `msg_${number.toString(16).padStart(32, "0")}`;
  const truncated = areLong.includes(true);
  const json = toJson({ link, id, outcome, result: areLong[0] ? null : result, reason, status, body, truncated }, true);
  const [method, others] = partsOf(callback);
  yield* ring(`${method} ${ANSWER_MARK}${json}${others === "{}" ? "" : ","}${others.slice(1)}`);
}

/** @param {string} json */
function depthOf(json) {
  let [depth, deepest] = [0, 0];
  for (const [token] of json.matchAll(/"(?:[^"\\]|\\.)*"|[[\]{}]/g)) {
    if (token === "[" || token === "{") deepest = Math.max(deepest, ++depth);
    if (token === "]" || token === "}") depth--;
  }
  return deepest;
}

export class Network {
  #machines;
  /** @type {Map<string, { sender: string, link: string, from: End, to: End }>} */
  #links = new Map();

  /** @param {Record<string, object>} machines */
  constructor(machines) {
    this.#machines = { ...machines };
  }

  /** @param {string} sender @param {string} link @param {string} receiver */
  link(sender, link, receiver) {
    const [from, to] = [sender, receiver].map((name) => {
      if (Object.hasOwn(this.#machines, name)) return endOf(this.#machines[name]);
      throw new RangeError(
        `the network has no machine ${JSON.stringify(name)}; it has ${Object.keys(this.#machines).join(", ")}`,
      );
    });
    if (!from.hasMethods || !to.hasMethods) {
      const name = from.hasMethods ? receiver : sender;
      throw new TypeError(`"${name}" cannot be linked: both ends of a link need methods`);
    }
    this.#links.set(`${sender} ${link}`, { sender, link, from, to });
  }

  deliver(limit = MAX_DELIVERIES) {
    return inTurn(this.#deliver(limit));
  }

  /** @param {number} limit @returns {Steps<number>} */
  *#deliver(limit) {
    let count = 0;
    for (let before = -1; count > before;) {
      before = count;
      for (const { sender, link, from, to } of this.#links.values()) {
        const message = from.outbox.queue.find((queued) => queued.link === link);
        if (!message) continue;
        if (count >= limit) {
          throw new RangeError(
            `${sender} still sends on ${link} after ${limit} messages: break the loop, or pass a higher limit`,
          );
        }
        const told = yield* to.receive(message.command, `fsm:${sender}`);
        const full = [...to.outbox.fullLinks].find((name) => told.reason === `not yet: coracle/links/${name}`);
        if (full && !this.#isOnCycle(to, full)) continue;
        count++;
        yield* settle(from, link, told);
      }
    }
    return count;
  }

  /** Returns whether a link leads back to its sender. @param {End} sender @param {string} name */
  #isOnCycle(sender, name) {
    const links = [...this.#links.values()];
    const reached = new Set(links.filter(({ from, link }) => from === sender && link === name).map(({ to }) => to));
    for (const end of reached) for (const { from, to } of links) if (from === end) reached.add(to);
    return reached.has(sender);
  }
}
