// Preserves the order of maps during a migration.
//
// A migration gets a declared Map as a plain object, and JavaScript sorts the integer keys of such an object. A proxy
// therefore lists the keys in their stored order. If the migration returns a copy, the copy gets the original's order.

import { isPlain } from "../bare.js";

/** @type {(a: string[], b: string[]) => boolean} */
const areEqual = (a, b) => a.length === b.length && a.every((key, at) => key === b[at]);

/** @type {(object: object, order: string[]) => string[]} The object's keys. Those that the order lacks come last. */
function sortedKeys(object, order) {
  return [...new Set([...order.filter((key) => Object.hasOwn(object, key)), ...Object.keys(object)])];
}

/** @type {(object: object, order: string[]) => object} */
function withOrder(object, order) {
  return new Proxy(object, { ownKeys: () => [...new Set([...sortedKeys(object, order), ...Reflect.ownKeys(object)])] });
}

/** @type {(row: unknown) => Generator<[string, object]>} The plain objects that have integer keys, with their paths. */
function* numberedObjects(row) {
  /** @type {Map<any, string>} */
  const paths = new Map([[row, "row"]]);
  for (const [value, path] of paths) {
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) continue;
    const entries = Object.entries(value instanceof Map || value instanceof Set ? [...value.values()] : value);
    if (isPlain(value) && entries.some(([key]) => /^\d+$/.test(key))) yield [path, value];
    for (const [key, part] of entries) if (!paths.has(part)) paths.set(part, `${path}.${key}`);
  }
}

/** The order of the maps in one row. */
export class MapOrder {
  #hasProxies = false;
  /** @type {Map<object, string[]>} The order of each object with integer keys that the migration gets or returns. */
  #orders = new Map();

  /** Returns an object that lists its keys in this order. @param {object} object @param {string[]} order */
  wrap(object, order) {
    if (areEqual(order, Object.keys(Object.fromEntries(order.map((key) => [key, null]))))) return object;
    this.#hasProxies = true;
    return withOrder(object, order);
  }

  /** Runs a migration and finds the order of its copies. @param {unknown} old @param {(old: unknown) => unknown} run */
  migrate(old, run) {
    if (!this.#hasProxies) return run(old);
    /** @type {Map<string, string[]>} */
    const originals = new Map();
    for (const [path, object] of numberedObjects(old)) {
      originals.set(path, Object.keys(object));
      this.#orders.set(object, Object.keys(object));
    }
    const row = run(old);
    for (const [path, object] of numberedObjects(row)) {
      if (!this.#orders.has(object)) this.#orders.set(object, orderOfCopy(object, path, originals));
    }
    return row;
  }

  /** Returns a part of the migration's result with its keys in order. @param {any} value */
  ordered(value) {
    const order = this.#orders.get(value);
    return order ? withOrder(value, order) : value;
  }
}

/** @type {(copy: object, path: string, originals: Map<string, string[]>) => string[]} */
function orderOfCopy(copy, path, originals) {
  const keys = Object.keys(copy);
  /** @type {(order: string[]) => number} */
  const common = (order) => order.filter((key) => Object.hasOwn(copy, key)).length;
  /** @type {(order: string[]) => boolean} */
  const hasSameKeys = (order) => order.length === keys.length && common(order) === keys.length;
  const atSamePath = originals.get(path) ?? [];
  if (hasSameKeys(atSamePath)) return atSamePath;
  let candidates = [...originals.values()].filter(hasSameKeys);
  if (candidates.length === 0) {
    if (common(atSamePath) > 1) return atSamePath;
    candidates = [...originals.values()].filter((order) => common(order) > 1);
  }
  const [first = keys, ...others] = candidates.map((order) => sortedKeys(copy, order));
  if (others.every((order) => areEqual(order, first))) return first;
  throw new TypeError(`the order of the integer keys in ${path} is ambiguous: return a Map there from \`migrate\``);
}
