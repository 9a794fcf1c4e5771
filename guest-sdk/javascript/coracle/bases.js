// The built-in classes that an author's class may extend. Inherited contents, such as the entries of a Map subclass,
// are saved like a private field.

import { ERRORS } from "./narrow.js";

/**
 * @typedef {object} Base
 * @property {(object: any) => unknown} get
 * @property {(object: any, contents: any) => void} set
 * @property {(object: any, key: string) => boolean} [holds] Whether an own property is part of the contents.
 */

/** The name of the pseudo-field that stores the contents of a built-in base class. */
export const CONTENTS = "#super";

/**
 * The accessors for each base class. They avoid instance methods, which a subclass may override.
 * @type {Map<unknown, Base>}
 */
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

/** Copies an array and preserves its holes. @type {(from: unknown[], to: unknown[]) => unknown[]} */
function copyArray(from, to) {
  to.length = 0;
  to.length = from.length;
  Array.prototype.forEach.call(from, (item, at) => (to[at] = item));
  return to;
}

BASES.set(Array, {
  get: (list) => copyArray(list, []),
  set: (list, contents) => void copyArray(contents, list),
  holds: (list, key) => key === "length" || (/^(0|[1-9]\d*)$/.test(key) && Number(key) < list.length),
});

/** @type {(error: Error, key: string) => boolean} */
const isBuiltInErrorField = (error, key) =>
  ["message", "stack", "cause"].includes(key) && !Object.keys(error).includes(key);

for (const Class of ERRORS) {
  BASES.set(Class, {
    get(error) {
      const keys = [...Object.getOwnPropertyNames(error), "stack"].filter((key) => isBuiltInErrorField(error, key));
      return Object.fromEntries(keys.sort().map((key) => [key, error[key]]));
    },
    set(error, contents) {
      for (const [key, value] of Object.entries(contents)) {
        Object.defineProperty(error, key, { value, writable: true, configurable: true });
      }
    },
    holds: isBuiltInErrorField,
  });
}
