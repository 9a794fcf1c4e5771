// `URLSearchParams` and percent-encoding, as in the URL Standard.

import { fromLetters, toLetters } from "../bytes.js";
import { TextDecoder } from "./text.js";

/** @type {(value: unknown) => string} */
export const textOf = (value) => `${value}`.toWellFormed();

/** @type {(text: string, set: RegExp) => string} Percent-encodes the matches of a pattern. */
export const escaped = (text, set) =>
  text.replace(set, (found) =>
    Array.from(toLetters(found), (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`).join(
      "",
    ),
  );

/** @param {string} text A `%` that is not followed by two hexadecimal digits is left unchanged. */
export function unescaped(text) {
  if (!text.includes("%")) return text;
  const letters = toLetters(text).replace(/%([\da-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(fromLetters(letters));
}

/** @type {(query: string) => string[][]} */
function pairsOf(query) {
  const parts = query.replaceAll("+", " ").split("&").filter(Boolean);
  return parts.map((part) => {
    const [name, ...value] = part.split("=");
    return [unescaped(name), unescaped(value.join("="))];
  });
}

/**
 * Binds search parameters to the query of a URL.
 * @type {(params: URLSearchParams, query: string, changed: (query: string) => void) => void}
 */
export let attach;

export class URLSearchParams {
  /** @type {string[][]} */
  #pairs;
  /** @type {((query: string) => void) | undefined} */
  #changed;

  static {
    attach = (params, query, changed) => {
      params.#pairs = pairsOf(query);
      params.#changed = changed;
    };
  }

  /** @param {string | Iterable<Iterable<unknown>> | Record<string, unknown> | null} given */
  constructor(given = "") {
    if (typeof given !== "object" || given === null) this.#pairs = pairsOf(textOf(given).replace(/^\?/, ""));
    else {
      this.#pairs = Array.from(Symbol.iterator in given ? given : Object.entries(given), (pair) =>
        Array.from(pair, textOf),
      );
    }
    if (this.#pairs.some((pair) => pair.length !== 2)) {
      throw new TypeError("URLSearchParams expects pairs of a name and a value");
    }
  }

  /** @param {string[][]} pairs */
  #setPairs(pairs) {
    this.#pairs = pairs;
    this.#changed?.(this.toString());
  }

  /** @type {(name: unknown, value?: unknown) => (pair: string[]) => boolean} */
  static #matching(name, value) {
    const [wanted, only] = [textOf(name), value === undefined ? undefined : textOf(value)];
    return (pair) => pair[0] === wanted && (only === undefined || pair[1] === only);
  }

  get size() {
    return this.#pairs.length;
  }

  /** @param {string} name @param {unknown} value */
  append(name, value) {
    this.#pairs.push([textOf(name), textOf(value)]);
    this.#setPairs(this.#pairs);
  }

  /** @param {string} name @param {unknown} [value] */
  delete(name, value) {
    const matches = URLSearchParams.#matching(name, value);
    this.#setPairs(this.#pairs.filter((pair) => !matches(pair)));
  }

  /** @param {string} name */
  get(name) {
    return this.#pairs.find(URLSearchParams.#matching(name))?.[1] ?? null;
  }

  /** @param {string} name */
  getAll(name) {
    return this.#pairs.filter(URLSearchParams.#matching(name)).map(([, value]) => value);
  }

  /** @param {string} name @param {unknown} [value] */
  has(name, value) {
    return this.#pairs.some(URLSearchParams.#matching(name, value));
  }

  /** @param {string} name @param {unknown} value */
  set(name, value) {
    const matches = URLSearchParams.#matching(name);
    const first = this.#pairs.find(matches);
    if (!first) return this.append(name, value);
    first[1] = textOf(value);
    this.#setPairs(this.#pairs.filter((pair) => pair === first || !matches(pair)));
  }

  sort() {
    this.#setPairs(this.#pairs.sort(([a], [b]) => (a < b ? -1 : Number(a > b))));
  }

  *entries() {
    // Read `#pairs` on every step, so that the iterator sees changes made during the loop.
    for (let at = 0; at < this.#pairs.length; at++) yield [...this.#pairs[at]];
  }

  *keys() {
    for (const [name] of this.entries()) yield name;
  }

  *values() {
    for (const [, value] of this.entries()) yield value;
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  /** @param {(value: string, name: string, params: URLSearchParams) => void} call @param {unknown} [self] */
  forEach(call, self) {
    for (const [name, value] of this.entries()) call.call(self, value, name, this);
  }

  toString() {
    /** @type {(text: string) => string} */
    const formed = (text) => escaped(text, /[^\w*.\- ]+/g).replaceAll(" ", "+");
    return this.#pairs.map((pair) => pair.map(formed).join("=")).join("&");
  }

  get [Symbol.toStringTag]() {
    return "URLSearchParams";
  }
}
