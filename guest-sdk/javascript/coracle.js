// The SDK of Coracle for JavaScript and TypeScript. coracle.d.ts describes what a machine uses of it.

import { client } from "coracle:fsm/caller@0.1.0";
import * as environment from "coracle:fsm/environment@0.1.0";
import { write } from "coracle:fsm/log@0.1.0";
import { exit } from "wasi:cli/exit@0.2.12";

/** Most bytes or letters that cross to the host at a time. */
const CHUNK = 65_536;

export class Refusal extends Error {
  constructor(message) {
    // A refusal is an ordinary answer, and its stack trace would cost more than the whole command.
    const limit = Error.stackTraceLimit;
    Error.stackTraceLimit = 0;
    super(message);
    Error.stackTraceLimit = limit;
  }
}

export function Integer(value) {
  return Number.isSafeInteger(value);
}

export const index = () => Number(environment.index());

export const config = (name) => optionalText(environment.config(toBytes(name)));

export const caller = () => optionalText(client());

const optionalText = (bytes) => (bytes === null ? undefined : toText(bytes));

/** Makes what the host calls out of an author's class. */
export function start(Machine, name, version) {
  const [field] = /^\s*#\w+(?= =|;)/m.exec(Machine) ?? [];
  if (field) throw new TypeError(`the field ${field.trim()} would be missing in snapshots: give it a name without #`);
  const readCommand = reader(Machine.command);
  const readQuery = reader(Machine.query);
  let machine;

  const begin = () => {
    wake();
    machine = new Machine();
  };

  return {
    describe: () => ({ name: toBytes(name), version: toBytes(version) }),

    init: guarded(begin),

    apply: guarded((frame) => {
      const lengths = new DataView(frame.buffer);
      // To convert all commands at once costs less than one by one, and so it is with the answers.
      const text = Machine.command !== Uint8Array && isAscii(frame) ? toLetters(frame) : undefined;
      const reply = [number(lengths.getUint32(0, true))];
      let isText = true;
      for (let at = 4; at < frame.length; ) {
        const from = at + 4;
        at = from + lengths.getUint32(at, true);
        try {
          const answer = toAnswer(machine.apply(readCommand(text?.slice(from, at) ?? frame.slice(from, at))));
          if (typeof answer !== "string") isText = false;
          reply.push("\0", number(answer.length), answer);
        } catch (error) {
          if (!(error instanceof Refusal)) throw error;
          reply.push("\x01", number(error.message.length), error.message);
        }
      }
      return (isText && asciiBytes(reply.join(""))) || encoded(reply);
    }),

    query: guarded((query) => {
      const answer = toAnswer(machine.query(readQuery(query)));
      return typeof answer === "string" ? toBytes(answer) : answer;
    }),

    snapshot: guarded((sink) => {
      for (const piece of machine.snapshot?.() ?? pieces(save(machine, new Machine()))) {
        sink.write(typeof piece === "string" ? toBytes(piece) : piece);
      }
    }),

    restore: guarded((source) => {
      begin();
      if (machine.restore) machine.restore(chunks(source));
      else load(machine, allText(source));
    }),
  };
}

/** A refusal is for the client. All else is a bug: it goes to the log, and the host undoes what the call changed. */
const guarded = (call) => (argument) => {
  try {
    return call(argument);
  } catch (error) {
    if (error instanceof Refusal) throw toBytes(error.message);
    console.error(error);
    exit({ tag: "err" });
  }
};

// ---- Commands and answers

/** Makes a function that reads a value of the type from bytes, or from their text if that is known already. */
function reader(type) {
  if (type === Uint8Array) return (bytes) => bytes;
  const misfit = checker(type);
  return (command) => {
    const text = typeof command === "string" ? command : commandText(command);
    // A string in JSON begins with a quote or white space, and those come before this.
    if (type === String && text >= "#") return text;
    const value = parsed(text);
    const reason = misfit(value);
    if (reason === undefined) return value;
    if (misfit(text) === undefined) return text;
    throw new Refusal(`malformed: ${reason}`);
  };
}

function commandText(bytes) {
  try {
    return toText(bytes);
  } catch {
    throw new Refusal("malformed: not UTF-8");
  }
}

/** What the text means in JSON, or the text itself. */
function parsed(text) {
  try {
    // Queries are often empty, and an exception is dear.
    return text && JSON.parse(text);
  } catch {
    return text;
  }
}

/** Makes a function that says what is wanted instead of a value, or nothing if the value is of the type. */
function checker(type) {
  if (type === undefined) return () => undefined;
  if (type === String || type === Number || type === Boolean) {
    const name = type.name.toLowerCase();
    return (value) => (typeof value === name ? undefined : `want a ${name}`);
  }
  if (typeof type === "function") return (value) => (type(value) ? undefined : `want ${type.name}`);
  if (Array.isArray(type)) {
    const misfit = checker(type[0]);
    return (value) => (Array.isArray(value) ? value.map(misfit).find(Boolean) : "want a list");
  }
  const keys = Object.keys(type);
  const names = keys.map((key) => key.replace(/\?$/, ""));
  const misfits = keys.map((key) => {
    const misfit = checker(type[key]);
    return key.endsWith("?") ? (value) => (value === undefined ? undefined : misfit(value)) : misfit;
  });
  return (value) => {
    if (typeof value !== "object" || value === null) return `want {${names.join(", ")}}`;
    for (let i = 0; i < names.length; i++) {
      const reason = misfits[i](value[names[i]]);
      if (reason !== undefined) return `${names[i]}: ${reason}`;
    }
  };
}

/** An answer as text or bytes. */
function toAnswer(value) {
  if (typeof value === "string") return value;
  if (value === undefined) return "null";
  if (value instanceof Uint8Array) return value;
  if (value instanceof Promise) throw new TypeError("a machine cannot wait, so its methods cannot be async");
  if (typeof value === "number" && !isExact(value)) throw new RangeError(`the answer ${value} is not exact`);
  return JSON.stringify(value);
}

/** A number as it stands in the host's frames. */
const number = (n) => String.fromCharCode(n & 255, (n >> 8) & 255, (n >> 16) & 255, n >>> 24);

/** A reply that is not all ASCII. The length of an answer may be the reason. */
function encoded(reply) {
  for (let i = 1; i < reply.length; i += 3) {
    const answer = reply[i + 2];
    if (typeof answer === "string" && asciiBytes(answer)) continue;
    reply[i + 2] = toLetters(answer);
    reply[i + 1] = number(reply[i + 2].length);
  }
  return fromLetters(reply.join(""));
}

// ---- State

/** The fields of a machine in JSON. */
function save(machine, fresh) {
  const fields = [];
  for (const name of Object.keys({ ...fresh, ...machine })) {
    const value = machine[name];
    // The constructor brings these back.
    if (typeof value === "function" || (value === undefined && fresh[name] === undefined)) continue;
    const faithful = onlyFaithful(name);
    let text;
    if (value instanceof Map && fresh[name] instanceof Map) text = mapText(value, name, faithful);
    else if (value instanceof Set && fresh[name] instanceof Set) text = JSON.stringify([...value], faithful);
    else text = JSON.stringify(value, faithful);
    fields.push(`${JSON.stringify(name)}:${text}`);
  }
  return `{${fields.join()}}`;
}

/** Makes a replacer for JSON.stringify that lets only pass what comes back as it was. */
function onlyFaithful(field) {
  return function (key, value) {
    const original = this[key];
    // A Date, for instance, is a string by now.
    if (value === original) {
      if (typeof value === "string" || typeof value === "boolean" || value === null) return value;
      if (typeof value === "number" ? isExact(value) : Array.isArray(value) || isPlain(value)) return value;
      // An object may as well be without such a field.
      if (value === undefined && isPlain(this) && key !== "") return value;
    }
    const what = original instanceof Object ? original.constructor.name : `${original} (${typeof original})`;
    throw new Refusal(
      `a snapshot cannot hold what this.${field} has in it: ${what}. Use plain objects, lists, texts, numbers and booleans`,
    );
  };
}

const isPlain = (value) => typeof value === "object" && Object.getPrototypeOf(value) === Object.prototype;

/** Whether a number is surely the one that was meant. */
const isExact = (n) => Number.isSafeInteger(n) || (Number.isFinite(n) && !Number.isInteger(n));

function mapText(map, field, faithful) {
  const keys = [...map.keys()];
  if (!keys.every((key) => typeof key === "string" && map.get(key) !== undefined)) {
    throw new Refusal(`a snapshot cannot hold this.${field}: keys of a Map must be strings, and values not undefined`);
  }
  const object = Object.fromEntries(map);
  if (!isReordered(object)) return JSON.stringify(object, faithful);
  return `{${keys.map((key) => `${JSON.stringify(key)}:${JSON.stringify(map.get(key), faithful)}`).join()}}`;
}

/** Whether an object has keys that are whole numbers: it moves them to the front, which a Map does not. */
const isReordered = (object) => /^\d/.test(Object.keys(object)[0]);

function load(machine, text) {
  let fields;
  try {
    fields = JSON.parse(text);
  } catch (error) {
    throw new Refusal(`the snapshot is another one: ${error.message}`);
  }
  if (!isPlain(fields)) throw new Refusal("the snapshot is another one: it has no fields");
  if (hasInexact(fields)) throw new Refusal("the snapshot has a whole number beyond 2^53: JavaScript has none");
  for (const name of Object.keys(fields)) {
    const value = fields[name];
    const initial = machine[name];
    if (initial instanceof Map && isPlain(value)) machine[name] = toMap(value, name, text);
    else if (initial instanceof Set && Array.isArray(value)) machine[name] = new Set(value);
    else machine[name] = value;
  }
}

function hasInexact(value) {
  for (const key in value) {
    const item = value[key];
    if (typeof item === "number" ? !isExact(item) : typeof item === "object" && hasInexact(item)) return true;
  }
  return false;
}

function toMap(object, name, text) {
  let keys = Object.keys(object);
  if (isReordered(object)) {
    // With a backslash at its end no key is a number. Texts with these two letters get one too, but only keys count.
    const marked = JSON.parse(text.replaceAll('":', '\\\\":'));
    keys = Object.keys(marked[`${name}\\`]).map((key) => key.slice(0, -1).replaceAll('\\":', '":'));
  }
  const map = new Map();
  for (const key of keys) map.set(key, object[key]);
  return map;
}

function* chunks(source) {
  for (let chunk = source.read(CHUNK); chunk.length > 0; chunk = source.read(CHUNK)) yield chunk;
}

function allText(source) {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  let text = "";
  for (const chunk of chunks(source)) text += decoder.decode(chunk, { stream: true });
  return text;
}

function* pieces(text) {
  for (let at = 0; at < text.length; ) {
    const piece = text.slice(at, at + CHUNK);
    // A letter of two halves stays whole.
    const whole = piece.isWellFormed() ? piece : piece.slice(0, -1);
    yield whole;
    at += whole.length;
  }
}

// ---- Text and bytes. QuickJS is fast only between bytes, base64, and strings of letters up to 255: one for each byte.

const fromLetters = (letters) => Uint8Array.fromBase64(btoa(letters));

const utf8Letters = (text) => unescape(encodeURIComponent(text.toWellFormed()));

const toLetters = (answer) => (typeof answer === "string" ? utf8Letters(answer) : atob(answer.toBase64()));

/** Throws a URIError if it is not UTF-8. */
const fromUtf8 = (letters) => decodeURIComponent(escape(letters));

const toBytes = (text) => asciiBytes(text) ?? fromLetters(toLetters(text));

const toText = (bytes) => (isAscii(bytes) ? toLetters(bytes) : fromUtf8(toLetters(bytes)));

/** The bytes of a text if it is ASCII. */
function asciiBytes(text) {
  try {
    const bytes = fromLetters(text);
    if (isAscii(bytes)) return bytes;
  } catch {
    // It has letters beyond 255.
  }
}

function isAscii(bytes) {
  // A step of a loop costs as much as eight of these.
  const words = new Int32Array(bytes.buffer, 0, bytes.length >> 2);
  let all = 0;
  let at = words.length;
  while (at >= 8) {
    all |= words[--at] | words[--at] | words[--at] | words[--at];
    all |= words[--at] | words[--at] | words[--at] | words[--at];
  }
  while (at > 0) all |= words[--at];
  for (at = bytes.length & ~3; at < bytes.length; at++) all |= bytes[at];
  return (all & 0x80808080) === 0;
}

// ---- What authors and packages expect to find

globalThis.TextEncoder = class {
  encoding = "utf-8";

  encode(text = "") {
    return toBytes(String(text));
  }
};

/** Bytes that may be one letter beyond ASCII. */
const SEQUENCE = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{1,2}|[\xf0-\xf4][\x80-\xbf]{1,3}|[\x80-\xff]/g;

globalThis.TextDecoder = class {
  encoding = "utf-8";
  #fatal;
  #rest = "";

  constructor(encoding = "utf-8", { fatal = false } = {}) {
    if (!/^utf-?8$/i.test(encoding)) throw new RangeError(`there is only utf-8, not ${encoding}`);
    this.#fatal = fatal;
  }

  decode(input = new Uint8Array(), { stream = false } = {}) {
    const bytes = new Uint8Array(input.buffer ?? input, input.byteOffset, input.byteLength).slice();
    let letters = this.#rest + toLetters(bytes);
    this.#rest = "";
    if (letters.length === bytes.length && isAscii(bytes)) return letters;
    if (stream) {
      // The last letter may go on in the next bytes.
      let end = letters.length;
      while (letters.charCodeAt(end - 1) > 127) end--;
      this.#rest = letters.slice(end);
      letters = letters.slice(0, end);
    }
    try {
      return fromUtf8(letters);
    } catch (error) {
      if (this.#fatal) throw new TypeError("this is not UTF-8", { cause: error });
      return letters.replace(SEQUENCE, (sequence) => {
        try {
          return fromUtf8(sequence);
        } catch {
          return "\ufffd";
        }
      });
    }
  }
};

globalThis.crypto = {
  getRandomValues(array) {
    const bytes = new Uint8Array(array.buffer, array.byteOffset, array.byteLength);
    for (let at = 0; at < bytes.length; at += CHUNK) {
      bytes.set(environment.random(Math.min(bytes.length - at, CHUNK)), at);
    }
    return array;
  },

  randomUUID() {
    const bytes = environment.random(16);
    bytes[6] = (bytes[6] & 15) | 64;
    bytes[8] = (bytes[8] & 63) | 128;
    return bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  },
};

Map.prototype.toJSON = function () {
  return Object.fromEntries(this);
};

Set.prototype.toJSON = function () {
  return [...this];
};

/** What is printed while the component is made waits here for the log of an instance. */
let early = [];

globalThis.console = {};
for (const [name, level] of Object.entries({ trace: 0, debug: 1, log: 2, info: 2, warn: 3, error: 4 })) {
  console[name] = (...values) => {
    for (const line of values.map(shown).join(" ").split("\n")) {
      if (early) early.push([level, line]);
      else write(level, toBytes(line));
    }
  };
}

function shown(value) {
  if (typeof value === "string") return value;
  if (value instanceof Error) return [value, ...places(value)].join("\n");
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return String(value);
  }
}

/** Where an error comes from, in the author's own files: the build leaves a list of what stands where. */
function places({ stack = "" }) {
  const known = JSON.parse(globalThis.coraclePlaces);
  return stack.split("\n").flatMap((frame) => {
    const [, line, column] = /:(\d+):(\d+)/.exec(frame) ?? [];
    const place = known.find(([at, from]) => at === Number(line) && from <= Number(column))?.[2];
    return place ? [frame.replace(/\(.*\)/, `(${place})`)] : [];
  });
}

/** Begins an instance, which is a copy of what there was when the component had been made. */
function wake() {
  for (const [level, line] of early) write(level, toBytes(line));
  early = undefined;
  // The generator that QuickJS has keeps a state of its own, which no snapshot holds.
  Math.random = () => {
    const [high, low] = new Uint32Array(environment.random(8).buffer);
    return (high * 2 ** 21 + (low >>> 11)) / 2 ** 53;
  };
}
