// Tells when an indexed field of a row is assigned, so that a loop of lookups need not compare all rows each time.
//
// A proxy would be another object than the one that the author has inserted. So the fields become accessors for a while.

import { define } from "../bare.js";

/** @type {Map<unknown, { end: () => void, hasChanged: () => boolean }>} The watches by their rows. There are none between calls. */
const watched = new Map();

/**
 * Answers whether the row can be watched.
 * @param {object} row
 * @param {string[]} fields
 * @param {() => void} tell It is called once, when the watch ends.
 */
export function watch(row, fields, tell) {
  const found = fields.map((name) => Object.getOwnPropertyDescriptor(row, name));
  if (watched.has(row) || !Object.isExtensible(row)) return false;
  if (!found.every((it, at) => (it ? it.writable && it.configurable : !(fields[at] in row)))) return false;
  if (found.some((it) => it?.value instanceof Uint8Array)) return false;
  const getters = fields.map((name, at) => {
    const value = found[at]?.value;
    const get = () => value;
    const set = (/** @type {unknown} */ next) => {
      unwatch(row);
      define(row, name, next);
    };
    Object.defineProperty(row, name, { get, set, enumerable: Boolean(found[at]), configurable: true });
    return get;
  });
  const end = () => {
    fields.forEach((name, at) => {
      if (Object.getOwnPropertyDescriptor(row, name)?.get !== getters[at]) return;
      if (found[at]) Reflect.defineProperty(row, name, found[at]);
      else Reflect.deleteProperty(row, name);
    });
    tell();
  };
  const times = found.map((it) => it?.value instanceof Date && it.value.getTime());
  const hasChanged = () => {
    for (let at = 0; at < fields.length; at++) {
      if (!(fields[at] in row) || (times[at] !== false && times[at] !== found[at]?.value.getTime())) return true;
    }
    return false;
  };
  watched.set(row, { end, hasChanged });
  return true;
}

/** @param {unknown} row */
export function unwatch(row) {
  const end = watched.get(row)?.end;
  if (!end) return;
  watched.delete(row);
  end();
}

/** Finds what no accessor notices: the operator `delete`, and a change within a Date. */
export function unwatchChanged() {
  watched.forEach(({ hasChanged }, row) => hasChanged() && unwatch(row));
}

/** Answers whether any row was watched. */
export function unwatchAll() {
  if (watched.size === 0) return false;
  for (const { end } of watched.values()) end();
  watched.clear();
  return true;
}
