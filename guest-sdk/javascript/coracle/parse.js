// Parses a saved state, run by run where it has runs (runs.js).

import { define, exactly, hasUnsafe } from "./bare.js";
import { StateError } from "./places.js";
import { EDGE } from "./runs.js";

const MARK = '{"~#state":';

/** With its number, it stands for a long list or object in the text around that. No printer spells a zero so. */
const STAND_IN = "0e0";

/** @type {WeakMap<object, string[]>} An object moves keys that are whole numbers to its front, but a Map must not. */
const orders = new WeakMap();

/** @type {(object: object) => string[]} The keys of a parsed object as they stood in the text. */
export const keysOf = (object) => orders.get(object) ?? Object.keys(object);

/**
 * Throws a StateError if it is no JSON.
 * @param {Iterable<string>} pieces
 * @returns {{ state: any, mark: any, isExact: boolean }} `isExact`: it has large whole numbers.
 */
export function parse(pieces) {
  const parser = new Parser();
  try {
    for (const piece of pieces) parser.add(piece);
    const [state, mark] = parser.end();
    return { state, mark, isExact: parser.isExact };
  } catch (error) {
    const { message, reason } = /** @type {any} */ (error);
    throw new StateError(`the snapshot is in an unrecognized format: ${message ?? reason}`);
  }
}

class Parser {
  isExact = false;
  /** @type {{ whole: any, outer: string[] }[]} The long lists and objects that are open, and the text before each. */
  #open = [];
  /** @type {unknown[]} The long lists and objects that are closed, until the text around them is parsed. */
  #closed = [];
  /** @type {string[]} The text of the innermost run so far. */
  #texts = [];
  /** The end of the last piece, which may be an edge with the signs beside it. */
  #rest = "";

  /** @param {string} piece */
  add(piece) {
    const text = this.#rest + piece;
    let from = 0;
    for (let at; (at = text.indexOf(EDGE, from)) >= 0 && at + EDGE.length < text.length; ) {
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

  #taken() {
    return this.#texts.splice(0).join("");
  }

  #endRun() {
    const whole = this.#open.at(-1)?.whole;
    if (!whole) throw new SyntaxError("unexpected delimiter outside an array or object");
    if (Array.isArray(whole)) {
      for (const item of this.#value(`[${this.#taken()}]`)) whole.push(item);
      return;
    }
    const [run, keys] = [this.#value(`{${this.#taken()}}`), keysOf(whole)];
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
    outer.push(STAND_IN + (this.#closed.push(whole) - 1));
  }

  /** The state, and its mark if it has one. */
  end() {
    if (this.#open.length > 0) throw new SyntaxError("unexpected end of input");
    this.#texts.push(this.#rest);
    const text = this.#taken().trim();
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
    if (isUnsafe || (this.#closed.length > 0 && text.includes(STAND_IN))) {
      /** @type {(key: string, item: unknown, context?: any) => unknown} */
      const revived = (key, item, context) => {
        const isLong = item === 0 && this.#closed.length > 0 && context.source.startsWith(STAND_IN);
        return isLong ? this.#release(Number(context.source.slice(STAND_IN.length))) : exactly(key, item, context);
      };
      value = JSON.parse(text, revived);
    }
    noteOrders(value, text);
    return value;
  }

  /** @param {number} number */
  #release(number) {
    const whole = this.#closed[number];
    this.#closed[number] = undefined;
    return whole;
  }
}

/** @param {any} root @param {string} text What it was parsed from. */
function noteOrders(root, text) {
  const numbers = text.match(/"\d+":/g)?.map((key) => key.slice(1, -2));
  if (!numbers) return;
  // Mostly it is a run of a Map with numbers as keys, and has no others.
  const own = Object.keys(root);
  if (text[0] === "{" && own.length === numbers.length && own.every((key) => /^\d+$/.test(key))) return void orders.set(root, numbers);

  // With a space at its end no key is a number. Before any other quote a space means nothing, unless that is escaped.
  const open = [root, JSON.parse(text.replaceAll('":', ' ":').replaceAll('\\ ":', '\\":'))];
  while (open.length > 0) {
    const twin = open.pop();
    const value = open.pop();
    let items = value;
    if (!Array.isArray(value)) {
      const first = Object.keys(value)[0];
      const keys = first >= "0" && first < ":" ? Object.keys(twin).map((key) => (key.endsWith("\\") ? key : key.slice(0, -1))) : undefined;
      // Only JSON with space before its colons is left in the order of an object.
      if (keys && !keys.every((key) => Object.hasOwn(value, key))) continue;
      if (keys) orders.set(value, keys);
      items = keys?.map((key) => value[key]) ?? Object.values(value);
    }
    const twins = items === value ? twin : Object.values(twin);
    for (let at = 0; at < twins.length; at++) if (typeof twins[at] === "object" && twins[at] && items[at]) open.push(items[at], twins[at]);
  }
}
