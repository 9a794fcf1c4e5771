// Parses a snapshot incrementally, one run of items at a time (see runs.js).

import { define, exactly, hasUnsafe } from "./bare.js";
import { StateError } from "./places.js";
import { EDGE } from "./runs.js";

const MARK = '{"~#state":';

/** The prefix of the numbered placeholder for a parsed collection. No JSON writer formats zero this way. */
const RUN_PLACEHOLDER = "0e0";

/**
 * The original key order of parsed objects. JavaScript sorts integer keys first, but a Map must keep its order.
 * @type {WeakMap<object, string[]>}
 */
const orders = new WeakMap();

/** @type {(object: object) => string[]} Returns the keys of a parsed object in their original order. */
export const keysOf = (object) => orders.get(object) ?? Object.keys(object);

/**
 * Parses the chunks of a snapshot. Throws a StateError if they are not JSON.
 * @param {Iterable<string>} pieces
 * @returns {{ state: any, mark: any, isExact: boolean, spaces: string }} `mark` is the header. `isExact` is true if
 *   there are integers beyond 2^53. `spaces` is the trailing whitespace.
 */
export function parse(pieces) {
  const parser = new Parser();
  try {
    for (const piece of pieces) parser.add(piece);
    const [state, mark] = parser.end();
    return { state, mark, isExact: parser.isExact, spaces: parser.spaces };
  } catch (error) {
    const { message, reason } = /** @type {any} */ (error);
    throw new StateError(`the snapshot is in an unrecognized format: ${message ?? reason}`);
  }
}

class Parser {
  isExact = false;
  spaces = "";
  /**
   * The stack of unfinished long collections, each with the text that precedes it.
   * @type {{ whole: any, outer: string[] }[]}
   */
  #open = [];
  /** @type {unknown[]} The finished long collections, kept until the enclosing text is parsed. */
  #closed = [];
  /** @type {string[]} The text of the innermost run so far. */
  #texts = [];
  /** The end of the previous chunk, which may contain part of a delimiter and the adjacent punctuation. */
  #rest = "";

  /** @param {string} piece */
  add(piece) {
    const text = this.#rest + piece;
    let from = 0;
    for (let at; (at = text.indexOf(EDGE, from)) >= 0 && at + EDGE.length < text.length;) {
      const sign = text[at - 1];
      const isLast = sign !== "," && sign !== "[" && sign !== "{";
      this.#texts.push(text.slice(from, isLast ? at : at - 1));
      if (isLast || sign === ",") this.#endRun();
      else {
        this.#open.push({ whole: sign === "[" ? [] : {}, outer: this.#texts });
        this.#texts = [];
      }
      if (isLast) this.#close();
      from = at + EDGE.length + Number(isLast);
    }
    const kept = Math.max(from, text.length - EDGE.length - 1);
    this.#texts.push(text.slice(from, kept));
    this.#rest = text.slice(kept);
  }

  #takeText() {
    return this.#texts.splice(0).join("");
  }

  /** @param {string} all */
  #trimmed(all) {
    const text = all.trimEnd();
    this.spaces = all.slice(text.length);
    return text.trimStart();
  }

  #endRun() {
    const whole = this.#open.at(-1)?.whole;
    if (!whole) throw new SyntaxError("unexpected delimiter outside an array or object");
    if (Array.isArray(whole)) {
      for (const item of this.#value(`[${this.#takeText()}]`)) whole.push(item);
      return;
    }
    const [run, keys] = [this.#value(`{${this.#takeText()}}`), keysOf(whole)];
    for (const key of keysOf(run)) {
      keys.push(key);
      if (key === "__proto__") define(whole, key, run[key]);
      else whole[key] = run[key];
    }
    orders.set(whole, keys);
  }

  #close() {
    const { whole, outer = [] } = this.#open.pop() ?? {};
    this.#texts = outer;
    outer.push(RUN_PLACEHOLDER + (this.#closed.push(whole) - 1));
  }

  /** Returns the state, and its header if there is one. */
  end() {
    if (this.#open.length > 0) throw new SyntaxError("unexpected end of input");
    this.#texts.push(this.#rest);
    const text = this.#trimmed(this.#takeText());
    const isFirst = text.startsWith(MARK);
    const cut = isFirst ? text.indexOf("\n") : text.lastIndexOf(`\n${MARK}`);
    try {
      return [this.#value(text)];
    } catch (error) {
      if (cut < 0) throw error;
      const halves = [this.#value(text.slice(0, cut)), this.#value(text.slice(cut + 1))];
      return isFirst ? halves.reverse() : halves;
    }
  }

  /** @type {(text: string) => any} */
  #value(text) {
    let value = JSON.parse(text);
    const isUnsafe = hasUnsafe(value);
    this.isExact ||= isUnsafe;
    if (isUnsafe || (this.#closed.length > 0 && text.includes(RUN_PLACEHOLDER))) {
      /** @type {(key: string, item: unknown, context?: any) => unknown} */
      const revived = (key, item, context) => {
        const isLong = item === 0 && this.#closed.length > 0 && context.source.startsWith(RUN_PLACEHOLDER);
        return isLong
          ? this.#release(Number(context.source.slice(RUN_PLACEHOLDER.length)))
          : exactly(key, item, context);
      };
      value = JSON.parse(text, revived);
    }
    recordKeyOrders(value, text);
    return value;
  }

  /** @param {number} number */
  #release(number) {
    const whole = this.#closed[number];
    this.#closed[number] = undefined;
    return whole;
  }
}

/** @param {any} root @param {string} text The JSON from which `root` was parsed. */
function recordKeyOrders(root, text) {
  const numbers = text.match(/"\d+":/g)?.map((key) => key.slice(1, -2));
  if (!numbers) return;
  // Fast path: the text is one run of a Map with integer keys, and has no nested integer keys.
  const own = Object.keys(root);
  if (text[0] === "{" && own.length === numbers.length && own.every((key) => /^\d+$/.test(key))) {
    return void orders.set(root, numbers);
  }

  // Parse again with a space appended to each key, so that no key is an integer and the order is preserved. The second
  // replacement repairs escaped quotes.
  const open = [root, JSON.parse(text.replaceAll('":', ' ":').replaceAll('\\ ":', '\\":'))];
  while (open.length > 0) {
    const twin = open.pop();
    const value = open.pop();
    let items = value;
    if (!Array.isArray(value)) {
      const first = Object.keys(value)[0];
      const keys =
        first >= "0" && first < ":"
          ? Object.keys(twin).map((key) => (key.endsWith("\\") ? key : key.slice(0, -1)))
          : undefined;
      // The order cannot be recovered from JSON that has whitespace before its colons.
      if (keys && !keys.every((key) => Object.hasOwn(value, key))) continue;
      if (keys) orders.set(value, keys);
      items = keys?.map((key) => value[key]) ?? Object.values(value);
    }
    const twins = items === value ? twin : Object.values(twin);
    for (let at = 0; at < twins.length; at++) {
      if (typeof twins[at] === "object" && twins[at] && items[at]) open.push(items[at], twins[at]);
    }
  }
}
