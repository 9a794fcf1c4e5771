// The side effects of a command: events and timers.

import { Misfit, isPlain, parseExact } from "./bare.js";
import { SHORT, number } from "./bytes.js";
import { checkTopic } from "./endings.js";
import { hasOneSpelling, normalised } from "./timer_names.js";
import { world } from "./world.js";

/** @import { Method } from "./methods.js" */

/**
 * @typedef {object} Host
 * @property {(schema: Uint8Array) => void} declare
 * @property {() => bigint | number} due
 * @property {(position: number) => Uint8Array | null} client
 * @property {() => bigint | number} time
 * @property {() => bigint | number} index
 */

/** The context of the current call. It is set only for a machine with methods. */
export const running = {
  /** @type {Host | undefined} */
  host: undefined,
  /** @type {(name: string) => Method | undefined} */
  method: () => undefined,
  /** @type {(value: unknown, hasFloats?: boolean) => string} */
  toJson: (value) => JSON.stringify(value),
  /** @type {string[] | undefined} The reply so far, in the format of `encoded`. Undefined outside commands. */
  reply: undefined,
  /** The number of effects that the current command has added to the reply. */
  effects: 0,
  /** The position of the current command in its frame. */
  position: 0,
};

const CANCEL = "\x02";

/** From this size on, no fixed-width integer holds a number, and Python may refuse its digits. */
const HUGE = 2 ** 128;

/** The latest time that the host can represent, in nanoseconds. */
const MAX_TIME_NANOS = 2n ** 64n - 1n;

/**
 * Throws for an effect outside a command. If a test calls a method without a Harness, the effect is ignored.
 * @type {(name: string) => void}
 */
export function outside(name) {
  if (!world.isHosted) return;
  throw new TypeError(
    `only a method in \`static commands\` or \`static timers\` can call ${name}(). For initialization, use onStart()`,
  );
}

/** The last validated topic. Most commands emit the same topic as the previous command. */
let lastValidTopic = "events";

/** @param {string} topic @param {unknown} [data] */
export function emit(topic, data) {
  const { reply } = running;
  if (!reply) return outside("emit");
  if (topic !== lastValidTopic) {
    checkTopic(topic);
    lastValidTopic = topic;
  }
  const json = running.toJson(data, true);
  reply.push(
    "\0",
    SHORT[topic.length] ?? number(topic.length),
    topic,
    "",
    SHORT[json.length] ?? number(json.length),
    json,
  );
  running.effects++;
}

/** @param {number} seconds @param {string} method @param {object} [args] */
export function after(seconds, method, args) {
  if (typeof seconds !== "number" || isNaN(seconds)) {
    throw new TypeError(`after() expects seconds, not ${String(seconds)}`);
  }
  addTimerEffect(
    "after",
    setTimerHeader(BigInt(running.host?.time() ?? 0) + nanoseconds(Math.max(seconds, 0), 1e9)),
    method,
    args,
  );
}

/** @param {Date | number} time @param {string} method @param {object} [args] */
export function at(time, method, args) {
  const millis = time instanceof Date ? time.getTime() : time;
  if (typeof millis !== "number" || isNaN(millis)) {
    throw new TypeError(`at() expects a Date or milliseconds, not ${String(time)}`);
  }
  const now = Number(running.host?.time() ?? 0) / 1e6;
  // Such a time is in 1970, so the timer would fire at once.
  if (millis * 1000 >= now / 2 && millis < now / 100) {
    throw new RangeError(`at() takes a Date or milliseconds, but ${millis} looks like seconds`);
  }
  addTimerEffect("at", setTimerHeader(nanoseconds(Math.max(millis, 0), 1e6)), method, args);
}

/** @param {string} method @param {object} [args] */
export function cancel(method, args) {
  addTimerEffect("cancel", CANCEL, method, args);
}

export function due() {
  const time = running.reply ? BigInt(running.host?.due() ?? 0) : 0n;
  return time === 0n ? undefined : new Date(Number(time / 1_000_000n));
}

/** Returns the caller of the current command, in place of the host's `caller` interface. */
export const client = () => running.host?.client(running.position) ?? null;

/**
 * Converts to nanoseconds in BigInt arithmetic, because a floating-point product would be rounded.
 * @type {(amount: number, unit: number) => bigint}
 */
function nanoseconds(amount, unit) {
  if (amount === Infinity) return MAX_TIME_NANOS;
  if (Number.isInteger(amount)) return BigInt(amount) * BigInt(unit);
  return BigInt(Math.floor(amount)) * BigInt(unit) + BigInt(Math.round((amount % 1) * unit));
}

/** @type {(time: bigint) => string} Encodes the header of an effect that adds a timer. */
function setTimerHeader(time) {
  const due = time < MAX_TIME_NANOS ? time : MAX_TIME_NANOS;
  return `\x04${number(Number(due & 0xffff_ffffn))}${number(Number(due >> 32n))}`;
}

/** @param {unknown} name */
export const shownName = (name) => (typeof name === "string" ? JSON.stringify(name) : `a ${typeof name}`);

/** @type {(verb: string, head: string, name: string, args: object | undefined) => void} */
function addTimerEffect(verb, head, name, args = {}) {
  const { reply } = running;
  if (!reply) return outside(verb);
  const method = running.method(name);
  if (!method || method.kind === "query") {
    throw new TypeError(
      `${verb}() expects a name from \`static timers\` or \`static commands\`, not ${shownName(name)}`,
    );
  }
  const plain = method.writePlain(args);
  const json = plain ?? canonical(args);
  let normal = json;
  if (plain === undefined) {
    let received;
    try {
      received = method.read(json);
    } catch (error) {
      throw error instanceof Misfit ? new TypeError(`${verb}() cannot call ${name}: ${error.reason}`) : error;
    }
    if (!hasOneSpelling(received)) normal = normalArguments(method, json, received);
  }
  if (head === CANCEL && normal !== json) {
    // SDKs up to 0.3.0 named the same timer by its arguments as they were given.
    const verbatim = `${method.name} ${json}`;
    reply.push(CANCEL, number(verbatim.length), verbatim);
    running.effects++;
  }
  const command = `${method.name} ${normal}`;
  reply.push(head, SHORT[command.length] ?? number(command.length), command);
  running.effects++;
}

/** @type {(method: Method, json: string, received: unknown) => string} */
function normalArguments(method, json, received) {
  const normal = canonical(normalised(parseExact(json), received));
  try {
    if (normal !== json) method.read(normal);
    return normal;
  } catch (error) {
    // For example, a schema that converts a string to a BigInt may accept only the original string.
    if (error instanceof Misfit) return json;
    throw error;
  }
}

/**
 * Returns canonical JSON. A timer is identified by its bytes, even after an upgrade to another language, so all SDKs
 * must produce the same text.
 * @param {unknown} value
 * @param {boolean} [isMessage] The text names no timer, so a huge float can keep its exponent.
 * @returns {string}
 */
export function canonical(value, isMessage) {
  if (isMessage && typeof value === "number" && isFinite(value) && Math.abs(value) >= HUGE) return String(value);
  if (typeof value === "number" && Number.isInteger(value)) {
    return String(Number.isSafeInteger(value) ? value : BigInt(value));
  }
  if (typeof value === "bigint") return String(value);
  if (typeof value === "string" || typeof value === "boolean" || value === null) return JSON.stringify(value);
  if (typeof value === "number" && isFinite(value)) return String(value);
  if (Array.isArray(value)) return `[${Array.from(value, (item) => canonical(item, isMessage)).join()}]`;
  if (!isPlain(value)) return canonical(parseExact(running.toJson(value, true)), isMessage);
  const fields = /** @type {Record<string, unknown>} */ (value);
  let text = "";
  for (const key of Object.keys(fields).sort(byCodePoints)) {
    if (fields[key] !== undefined) text += `${text && ","}${JSON.stringify(key)}:${canonical(fields[key], isMessage)}`;
  }
  return `{${text}}`;
}

/**
 * Compares strings in UTF-8 order, which differs from `<` for surrogate pairs.
 * @type {(a: string, b: string) => number}
 */
export function byCodePoints(a, b) {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}
