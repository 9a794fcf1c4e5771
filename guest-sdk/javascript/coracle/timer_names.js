// Normalises the arguments of timers, for hosts that compare timers as bytes and types that a schema omits.

import { isPlain } from "./bare.js";

/** @type {(received: unknown) => boolean} True if all arguments are strings, numbers or booleans. */
export const hasOneSpelling = (received) =>
  Object.values(Object(received)).every((item) => typeof item !== "object" && typeof item !== "bigint");

/**
 * Sorts the sets and maps in the JSON of an argument, and writes each Date and BigInt in one way. The received value
 * only shows the types: it cannot replace the JSON, because a schema may have transformed it.
 * @param {any} json
 * @param {any} received What the timer's method would receive for this JSON.
 * @returns {unknown}
 */
export function normalised(json, received) {
  if (typeof json === "string") {
    if (typeof received === "bigint" && String(received) === json) return received;
    return received instanceof Date && json.includes("T") && Date.parse(json) === +received ? received : json;
  }
  if (isPlain(json)) {
    const members = received instanceof Map ? Object.fromEntries(received) : Object(received);
    return Object.fromEntries(Object.entries(json).map(([key, item]) => [key, normalised(item, members[key])]));
  }
  if (!Array.isArray(json)) return json;
  const isUnordered = received instanceof Set || received instanceof Map;
  const parts = isUnordered ? [...received] : Object(received);
  const items = json.map((item, at) => normalised(item, parts[at]));
  return isUnordered && parts.length === items.length ? items.sort(compare) : items;
}

/** @type {(a: any, b: any) => number} */
function compare(a, b) {
  if (typeof a !== typeof b) return compare(typeof a, typeof b);
  if (typeof a === "object") return compare(sortKey(a), sortKey(b));
  return a < b ? -1 : Number(a > b);
}

/** @param {unknown} json */
const sortKey = (json) => JSON.stringify(json, (_, item) => (typeof item === "bigint" ? `${item}n` : item));
