// Detects assignments to the indexed fields of rows, so that repeated lookups need not compare every row.
//
// The fields temporarily become accessors. A proxy would not work, because the author holds the original object.

import { define } from "../bare.js";

/** @type {Map<unknown, { end: () => void, hasChanged: () => boolean }>} By row. Empty between calls. */
const watched = new Map();

/**
 * Starts watching a row. Returns false if the row cannot be watched.
 * @param {object} row
 * @param {string[]} fields
 * @param {() => void} onEnd Called once, when the watch ends.
 */
export function watch(row, fields, onEnd) {
  const found = fields.map((name) => Object.getOwnPropertyDescriptor(row, name));
  if (watched.has(row) || !Object.isExtensible(row)) return false;
  if (
    !found.every((descriptor, at) =>
      descriptor ? descriptor.writable && descriptor.configurable : !(fields[at] in row),
    )
  ) {
    return false;
  }
  if (found.some((descriptor) => descriptor?.value instanceof Uint8Array)) return false;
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
    onEnd();
  };
  const times = found.map((descriptor) => descriptor?.value instanceof Date && descriptor.value.getTime());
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

/** Ends the watches of rows with changes that accessors miss: a deleted field or a mutated Date. */
export function unwatchChanged() {
  watched.forEach(({ hasChanged }, row) => hasChanged() && unwatch(row));
}

/** Ends all watches. Returns whether any row was watched. */
export function unwatchAll() {
  if (watched.size === 0) return false;
  for (const { end } of watched.values()) end();
  watched.clear();
  return true;
}
