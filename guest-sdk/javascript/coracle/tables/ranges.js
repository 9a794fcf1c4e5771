// Converts the range options of a scan into encoded key bounds.

import { isPlain } from "../bare.js";
import { ABOVE, TableRefusal, shown } from "./keys.js";

/**
 * @typedef {{ start?: unknown, end?: unknown, after?: unknown, prefix?: unknown, reverse?: boolean, limit?:
 *   number }} Range
 */
/** @typedef {{ start: string, end: string, reverse: boolean, limit: number }} Span */

const KEYS = ["start", "end", "after", "prefix", "reverse", "limit"];

/** @type {(key: string) => boolean} */
const isUnknown = (key) => !KEYS.includes(key);

/** @type {(bound: unknown, role: string, encode: (bound: unknown, role: string) => string) => string | undefined} */
const boundOf = (bound, role, encode) => (bound === undefined || bound === null ? undefined : encode(bound, role));

/** @type {(prefix: string) => string} Returns an upper bound for the keys that start with these bytes. */
function prefixEnd(prefix) {
  let last = prefix.length - 1;
  while (prefix[last] === ABOVE) last--;
  return prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/**
 * @param {Range} range
 * @param {string} base The prefix of all keys in the scan.
 * @param {(bound: unknown, role: string) => string} encode Encodes a bound, including `base`.
 * @returns {Span}
 */
export function spanOf(range, base, encode) {
  const unknown = isPlain(range) ? Object.keys(range).find(isUnknown) : shown(range);
  if (unknown) throw new TypeError(`a range must be an object with any of ${KEYS.join(", ")}, and not ${unknown}`);
  const limit = range.limit ?? Infinity;
  const reverse = Boolean(range.reverse);
  // A limit usually comes from a client, so an invalid limit is a refusal instead of a trap.
  if (limit < 0 || Math.floor(limit) !== limit) {
    throw new TableRefusal(`a limit must be a whole number from 0, not ${shown(limit)}`);
  }
  const from = boundOf(range.start, "start", encode);
  const to = boundOf(range.end, "end", encode);
  const after = boundOf(range.after, "after", encode);
  const prefix = boundOf(range.prefix, "prefix", encode);
  let start = prefix ?? base;
  let end = prefix ? prefixEnd(prefix) : base + ABOVE;
  if (from !== undefined && from > start) start = from;
  if (to !== undefined && to < end) end = to;
  if (after !== undefined && reverse && after < end) end = after;
  if (after !== undefined && !reverse && after + ABOVE > start) start = after + ABOVE;
  return { start, end, reverse, limit: start < end ? limit : 0 };
}
