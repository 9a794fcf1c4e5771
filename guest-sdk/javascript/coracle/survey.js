// The first pass of saving a state: finds shared objects, and the fields that `JSON.stringify` can write directly.

import { Foreign, MAX_SAFE } from "./bare.js";
import { NARROW, tuples } from "./narrow.js";

/** @import { Root } from "./classes.js" */

/** The maximum depth that `JSON.stringify` can handle without overflowing the stack. */
const MAX_PLAIN_DEPTH = 3_800;

/** Up to this length it is cheaper to list the keys of an array than to count them. */
const MAX_LISTED = 4_096;

/** The number of list items that are visited before their children. This bounds the memory of pending work. */
const SLICE = 256;

const { getPrototypeOf, isExtensible, keys, values } = Object;
const { ownKeys } = Reflect;
const PLAIN = Object.prototype;
const LIST = Array.prototype;

/** Returns whether an array has holes, or properties beside its items. @param {unknown[]} list */
export function isIrregularArray(list) {
  const { length } = list;
  if (length <= MAX_LISTED) {
    const own = ownKeys(list);
    return own.length !== length + 1 || own[length] !== "length";
  }
  let count = 0;
  let last;
  for (last in list) count++;
  return count !== length || last !== String(count - 1) || Object.getOwnPropertySymbols(list).length > 0;
}

/**
 * Returns whether a typed array has extra properties. Long arrays are not checked, because that is too slow.
 * @param {any} view
 */
export const isIrregularView = (view) => view.length <= MAX_LISTED && ownKeys(view).length !== view.length;

/** @type {(object: object, names: string[]) => boolean} True if an object has only these keys, and none is a getter. */
export const hasOnlyData = (object, names) => ownKeys(object).length === names.length && !names.some(getterOf, object);

/** The ID of the field being traversed. IDs keep increasing across traversals, so old marks need no reset. */
let current = 0;

/**
 * A constructor that returns its argument, so that a derived class adds its private field to that object.
 * @param {object} object
 */
function ReturnArgument(object) {
  return object;
}

/** Marks visited objects with a private field, because a large Set of objects is slow in QuickJS. */
class VisitMarker extends /** @type {new (object: object) => object} */ (/** @type {unknown} */ (ReturnArgument)) {
  #field = current;

  /** @param {object} object @returns {number} The ID of the field in which the object was last visited, or 0. */
  static met(object) {
    if (!(#field in object)) {
      new VisitMarker(object);
      return 0;
    }
    const field = object.#field;
    object.#field = current;
    return field;
  }
}

export class Survey {
  /** @type {Map<object, number>} The field IDs of the visited objects that are not marked with a private field. */
  #seen = new Map();
  /** @type {Map<number, string>} */
  #fields = new Map();
  #first = current + 1;
  /** @type {Set<object>} */
  shared = new Set();
  /** @type {Set<string>} The fields that have more than plain data. */
  special = new Set();
  /** @type {Map<object, unknown>} The results of `save` hooks, by object. */
  saved = new Map();
  /** @type {Map<ArrayBufferLike, ArrayBufferView[]>} */
  views = new Map();

  /** @param {Root} root */
  constructor(root) {
    this.classes = root.classes;
    this.#seen.set(root.machine, Infinity);
  }

  /**
   * Traverses one field of the state. The loop is optimized, because it runs for every value.
   * @param {string} field
   * @param {any} value
   * @param {boolean} isBare True for a Map or a Set that can be written as a plain object or array.
   */
  add(field, value, isBare) {
    const seen = this.#seen;
    const first = this.#first;
    const { met } = VisitMarker;
    const { names: constants } = this.classes;
    const max = MAX_SAFE;
    const min = -max;
    let isPlain = true;
    this.#fields.set(++current, field);
    /** @type {any[]} A stack of triples: a list, the number of remaining items, and their depth. */
    const open = [[value], 1, 0];
    while (open.length > 0) {
      const depth = open.pop();
      let at = open.pop();
      const items = open.pop();
      const end = at > SLICE ? at - SLICE : 0;
      if (end > 0) open.push(items, end, depth);
      if (depth > MAX_PLAIN_DEPTH) isPlain = false;
      while (at > end) {
        const item = items[--at];
        const kind = typeof item;
        if (kind === "number") {
          if (!(item ? item <= max && item >= min : 1 / item > 0) && !isJsonNumber(item)) isPlain = false;
        } else if (kind === "string" || kind === "boolean" || item === null) continue;
        else if (kind !== "object") isPlain = false;
        else {
          const prototype = getPrototypeOf(item);
          const isUsual = (prototype === PLAIN || prototype === LIST) && isExtensible(item);
          const earlier = isUsual ? met(item) : (seen.get(item) ?? 0);
          if (earlier >= first) {
            this.shared.add(item);
            this.special.add(this.#fields.get(earlier) ?? field);
            isPlain = false;
          } else if (isUsual && prototype === PLAIN) {
            const parts = values(item);
            const own = ownKeys(item);
            if (own.length !== parts.length || own.some(getterOf, item)) isPlain = false;
            open.push(parts, parts.length, depth + 1);
          } else if (isUsual && !isIrregularArray(item)) {
            if (tuples?.has(item)) isPlain = false;
            open.push(item, item.length, depth + 1);
          } else {
            if (depth > 0 || !isBare || ownKeys(item).length > 0 || !isExtensible(item)) isPlain = false;
            // Foreign values and frozen constants are immutable, so they may be written twice.
            if (item instanceof Foreign || (constants.has(item) && Object.isFrozen(item))) continue;
            seen.set(item, current);
            for (const parts of this.#parts(item, prototype)) open.push(parts, parts.length, depth + 1);
          }
        }
      }
    }
    if (!isPlain) this.special.add(field);
  }

  /**
   * Returns the children of an object that is not plain data.
   * @param {any} object
   * @param {any} prototype
   * @returns {any[][]}
   */
  #parts(object, prototype) {
    const hook = this.classes.hooks.get(prototype);
    if (ArrayBuffer.isView(object) && !hook) {
      const views = this.views.get(object.buffer);
      if (views) views.push(object);
      else this.views.set(object.buffer, [object]);
      return [];
    }
    const maker = hook ?? (object instanceof Error ? NARROW.get(prototype) : undefined);
    if (maker) {
      this.saved.set(object, maker.save(object));
      return [[this.saved.get(object)]];
    }
    if (prototype === Map.prototype) return [[...object.keys()], [...object.values()]];
    if (prototype === Set.prototype) return [[...object]];
    const layout = this.classes.layoutOf(prototype);
    if (!layout && prototype !== null && prototype !== PLAIN && prototype !== LIST) return [];
    const names = layout?.base ? keys(object).filter((key) => !layout.base?.holds?.(object, key)) : keys(object);
    const isSimple = !layout?.base && hasOnlyData(object, names);
    const own = isSimple ? values(object) : names.map((key) => Object.getOwnPropertyDescriptor(object, key)?.value);
    if (layout?.privates.size) for (const { get } of layout.privates.values()) own.push(get(object));
    return [own];
  }

  /** Finds the buffers that are shared or have overlapping views. Must be called after the last `add`. */
  finish() {
    for (const [buffer, views] of this.views) {
      views.sort((a, b) => a.byteOffset - b.byteOffset);
      const overlap = views.some(
        (view, at) => at > 0 && view.byteOffset < views[at - 1].byteOffset + views[at - 1].byteLength,
      );
      if (overlap || this.#seen.has(buffer)) this.shared.add(buffer);
    }
    this.#seen.clear();
  }
}

/** @type {(this: object, key: PropertyKey) => unknown} */
const getterOf = /** @type {any} */ (PLAIN).__lookupGetter__;

/** Returns whether `JSON.stringify` writes a number so that every reader gets it back. @param {number} number */
export function isJsonNumber(number) {
  const size = Math.abs(number);
  // From 1e21, a number is written with an exponent, so readers do not mistake it for an integer.
  return size <= MAX_SAFE ? !Object.is(number, -0) : size >= 1e21 && size < Infinity;
}
