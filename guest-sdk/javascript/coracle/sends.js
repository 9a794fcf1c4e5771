// Sends messages from a command to another machine or to a webhook.

import { Misfit, isPlain } from "./bare.js";
import { SHORT, number, toLetters } from "./bytes.js";
import { byCodePoints, canonical, outside, running, shownName } from "./effects.js";

/** @typedef {Record<string, unknown>} Fields */
/** @typedef {string | [string, Fields?]} Callback */

const MAX_MESSAGE_BYTES = 256 << 10;

/** The capacity of the link and call format caches. Validating and sorting names would dominate the cost of a send. */
const MAX_REMEMBERED = 64;

/** @type {Set<string>} */
const validLinks = new Set();

/**
 * The format of the last call to each method.
 * @type {Map<string, { keys: string[], sorted: string[], heads: string[] }>}
 */
const callFormats = new Map();

/**
 * @param {string} link
 * @param {string} method
 * @param {Fields} [args]
 * @param {{ then?: Callback, bounced?: Callback }} [options]
 */
export function send(link, method, args = {}, options) {
  const { reply } = running;
  if (!reply) return outside("send");
  if (!validLinks.has(link)) checkLink(link);
  const command = encodeCall(method, args);
  const size = SHORT[command.length] ?? checkedSize(command);
  let when = "\0";
  let callback = "";
  if (options !== undefined) {
    const keys = Object.keys(options);
    if (typeof options !== "object") throw wrongOption(`a ${typeof options}`);
    for (let at = 0; at < keys.length; at++) {
      const key = keys[at];
      if (key !== "then" && key !== "bounced") throw wrongOption(`\`${key}\``);
      const given = options[key];
      if (given === undefined) continue;
      if (callback) throw wrongOption("both");
      when = key === "then" ? "\x02" : "\x01";
      callback = Array.isArray(given) ? encodeCallback(given[0], given[1]) : encodeCallback(given);
    }
  }
  const callbackSize = callback && (SHORT[callback.length] ?? checkedSize(callback));
  reply.push("\x03", SHORT[link.length], link, "", size, command, when, callbackSize, callback);
  running.effects++;
}

/** @param {string} given */
const wrongOption = (given) =>
  new TypeError(`send() expects { then: [method, args] } or { bounced: [method, args] }, not ${given}`);

/** @param {string} link */
function checkLink(link) {
  if (typeof link !== "string" || !/^[\w.-]{1,64}$/.test(link)) {
    throw new TypeError(
      `${shownName(link)} is not a valid link name: expected 1 to 64 characters from a-z, A-Z, 0-9, "_", "-" and "."`,
    );
  }
  if (validLinks.size === MAX_REMEMBERED) validLinks.clear();
  validLinks.add(link);
}

/** @param {string} call */
function checkedSize(call) {
  // A UTF-16 code unit takes at most three bytes in UTF-8.
  const bytes = call.length * 3 > MAX_MESSAGE_BYTES ? toLetters(call).length : 0;
  if (bytes > MAX_MESSAGE_BYTES) {
    throw new RangeError(
      `a message has ${bytes} bytes, which exceeds the limit of ${MAX_MESSAGE_BYTES}: send it in parts`,
    );
  }
  return number(call.length);
}

/** @param {string} method @param {string[]} keys */
function cacheCallFormat(method, keys) {
  if (typeof method !== "string" || !/^[A-Za-z_]\w{0,63}$/.test(method)) {
    throw new TypeError(
      `a message cannot call ${shownName(method)}: ` +
        "expected 1 to 64 characters from a-z, A-Z, 0-9 and _, not starting with a digit",
    );
  }
  const sorted = [...keys].sort(byCodePoints);
  const format = { keys, sorted, heads: sorted.map((key, at) => `${at ? "," : `${method} {`}${JSON.stringify(key)}:`) };
  if (callFormats.size === MAX_REMEMBERED) callFormats.clear();
  callFormats.set(method, format);
  return format;
}

/**
 * Encodes a call as canonical text. It is fast if the keys match those of the method's previous call.
 * @type {(method: string, args: Fields) => string}
 */
function encodeCall(method, args) {
  const keys = isPlain(args) ? Object.keys(args) : [];
  const count = keys.length;
  let format = callFormats.get(method);
  if (format?.keys.length !== count) format = cacheCallFormat(method, keys);
  for (let at = 0; at < count; at++) if (keys[at] !== format.keys[at]) format = cacheCallFormat(method, keys);
  if (count === 0) return encodeAnyCall(method, args);
  const { sorted, heads } = format;
  let text = "";
  for (let at = 0; at < count; at++) {
    const value = args[sorted[at]];
    if (value === undefined) return encodeAnyCall(method, args);
    if (typeof value === "string") text += heads[at] + JSON.stringify(value);
    else text += heads[at] + (Number.isSafeInteger(value) ? value : canonical(value, true));
  }
  return text + "}";
}

/** @type {(method: string, args: Fields) => string} */
function encodeAnyCall(method, args) {
  const json = canonical(args, true);
  if (json[0] !== "{") {
    throw new TypeError(`the arguments of ${method} are ${json.slice(0, 40)}: expected an object of named arguments`);
  }
  return `${method} ${json}`;
}

/** @param {string} name @param {Fields} [args] */
function encodeCallback(name, args = {}) {
  const callback = running.method(name)?.callback;
  if (!callback) {
    throw new TypeError(
      `${shownName(name)} cannot receive an answer: ` +
        "expected a name from `static timers` that takes { answer: Answer }",
    );
  }
  const call = encodeCall(name, args);
  if (callback.surelyFits(args)) return call;
  const json = call.slice(name.length + 1);
  if (Object.hasOwn(JSON.parse(json), "answer")) {
    throw new TypeError(`the host passes \`answer\` to ${name}: omit that argument`);
  }
  try {
    callback.read(json);
  } catch (error) {
    throw error instanceof Misfit
      ? new TypeError(`invalid arguments for the callback ${name}: ${error.reason}`)
      : error;
  }
  return call;
}
