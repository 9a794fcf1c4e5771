// Sorting with a comparator that gives the same order as in Node.js.
//
// Many comparators, such as `a < b ? -1 : 1`, do not return 0 for a tie, so the standard leaves their order open. V8
// only tests `compare(later, earlier) < 0` in an array, and `compare(earlier, later) > 0` in a typed array. Any
// algorithm that makes the same test puts ties in the same order. QuickJS passes the two elements in either order.

/** @typedef {(a: any, b: any) => any} Comparator */

/** @type {any} Untyped, because the methods are called on any array-like object. */
const ARRAY = Array.prototype;
const TYPED_ARRAY = Object.getPrototypeOf(Uint8Array.prototype);

const { toSpliced } = ARRAY;
const { toReversed, values } = TYPED_ARRAY;

/**
 * Sorts a dense array in place. The unary plus rejects a `BigInt` result, as the standard requires.
 * @param {unknown[]} items @param {Comparator} compare
 */
function mergeSort(items, compare) {
  const { length } = items;
  for (let at = 1; at < length; at += 2) {
    const earlier = items[at - 1];
    if (+compare(items[at], earlier) < 0) {
      items[at - 1] = items[at];
      items[at] = earlier;
    }
  }
  for (let width = 2; width < length; width *= 2) {
    for (let middle = width; middle < length; middle += 2 * width) {
      // Skipping ordered halves makes the common `push` followed by `sort` take linear time.
      if (+compare(items[middle], items[middle - 1]) < 0) merge(items, middle, width, compare);
    }
  }
}

/**
 * Merges the sorted runs of up to `width` items before and after `middle`.
 * @param {unknown[]} items @param {number} middle @param {number} width @param {Comparator} compare
 */
function merge(items, middle, width, compare) {
  const end = Math.min(middle + width, items.length);
  const earlier = items.slice(middle - width, middle);
  let to = middle - width;
  let left = 0;
  let right = middle;
  while (left < width && right < end) {
    items[to++] = +compare(items[right], earlier[left]) < 0 ? items[right++] : earlier[left++];
  }
  while (left < width) items[to++] = earlier[left++];
}

/**
 * Sorts a copy, so that an exception leaves the array unchanged. `undefined` and then holes go last.
 * @param {any} array @param {Comparator} compare
 */
function sortArray(array, compare) {
  const length = Math.trunc(array.length);
  if (!(length > 1)) return array;
  const items = [];
  let present = 0;
  for (let at = 0; at < length; at++) {
    if (!(at in array)) continue;
    const item = array[at];
    present++;
    if (item !== undefined) items.push(item);
  }
  mergeSort(items, compare);
  for (let at = 0; at < present; at++) array[at] = items[at];
  for (let at = present; at < length; at++) delete array[at];
  return array;
}

/** Writes the sorted elements of a typed array to `target`. @param {any} source @param {any} target @param {Comparator} compare */
function sortTypedArray(source, target, compare) {
  const items = [...values.call(source)];
  mergeSort(items, (later, earlier) => 0 - compare(earlier, later));
  for (let at = 0; at < items.length; at++) target[at] = items[at];
  return target;
}

/**
 * Replaces a method for calls with a comparator. The engine still sorts without one, and reports invalid arguments.
 * @param {any} prototype @param {string} name @param {(array: object, compare: Comparator) => unknown} sort
 */
function replace(prototype, name, sort) {
  const engineMethod = prototype[name];
  const methods = {
    /** @param {Comparator} [compare] */
    [name](compare) {
      return typeof compare === "function" && this != null ? sort(Object(this), compare) : engineMethod.call(this, compare);
    },
  };
  prototype[name] = methods[name];
}

/** Replaces `sort` and `toSorted` of arrays and typed arrays. */
export function installSort() {
  replace(ARRAY, "sort", sortArray);
  replace(TYPED_ARRAY, "sort", (array, compare) => sortTypedArray(array, array, compare));
  // Unlike `slice`, these two methods create a copy of the class that `toSorted` must return.
  replace(ARRAY, "toSorted", (array, compare) => sortArray(toSpliced.call(array), compare));
  replace(TYPED_ARRAY, "toSorted", (array, compare) => sortTypedArray(array, toReversed.call(array), compare));
}
