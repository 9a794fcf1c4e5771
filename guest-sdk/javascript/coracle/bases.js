// Built-in classes that an author's class may extend. What an instance holds as one of them is saved like a private field.

import { ERRORS } from "./narrow.js";

/**
 * @typedef {object} Base
 * @property {(object: any) => unknown} get
 * @property {(object: any, contents: any) => void} set
 * @property {(object: any, key: string) => boolean} [holds] Whether an own property is part of the contents.
 */

/** The name of that field. */
export const CONTENTS = "#super";

/** @type {Map<unknown, Base>} They call no method of the instance, since its class may have changed any. */
export const BASES = new Map();

BASES.set(Map, {
  get: (map) => new Map(Map.prototype.entries.call(map)),
  set(map, contents) {
    Map.prototype.clear.call(map);
    for (const [key, item] of contents) Map.prototype.set.call(map, key, item);
  },
});

BASES.set(Set, {
  get: (set) => new Set(Set.prototype.values.call(set)),
  set(set, contents) {
    Set.prototype.clear.call(set);
    for (const item of contents) Set.prototype.add.call(set, item);
  },
});

/** Holes stay holes. @type {(from: unknown[], to: unknown[]) => unknown[]} */
function copied(from, to) {
  to.length = 0;
  to.length = from.length;
  Array.prototype.forEach.call(from, (item, at) => (to[at] = item));
  return to;
}

BASES.set(Array, {
  get: (list) => copied(list, []),
  set: (list, contents) => void copied(contents, list),
  holds: (list, key) => key === "length" || (/^(0|[1-9]\d*)$/.test(key) && Number(key) < list.length),
});

/** @type {(error: Error, key: string) => boolean} */
const isOfError = (error, key) => ["message", "stack", "cause"].includes(key) && !Object.keys(error).includes(key);

for (const Class of ERRORS) {
  BASES.set(Class, {
    get(error) {
      const keys = [...Object.getOwnPropertyNames(error), "stack"].filter((key) => isOfError(error, key));
      return Object.fromEntries(keys.sort().map((key) => [key, error[key]]));
    },
    set(error, contents) {
      for (const [key, value] of Object.entries(contents)) {
        Object.defineProperty(error, key, { value, writable: true, configurable: true });
      }
    },
    holds: isOfError,
  });
}
