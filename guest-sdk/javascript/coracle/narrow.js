// The types that only JavaScript has. Snapshots store them as `{"~#as":[name, value]}`.

import { LOCKED, fromBase64, toBase64 } from "./bare.js";

/** @typedef {{ name: string, save(value: any): unknown, load(saved: any): unknown }} Narrow */

/**
 * The arrays that were loaded from another language's tuples, and are saved as tuples again.
 * @type {WeakSet<object> | undefined}
 */
export let tuples;

/** @type {(list: unknown[]) => unknown} */
export const keepTuple = (list) => (tuples ??= new WeakSet()).add(list);

/** @type {any[]} */
const NUMBERS = [
  Int8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
];
NUMBERS.push(BigInt64Array, BigUint64Array);

/** @type {Map<string, any>} */
export const VIEWS = new Map([Uint8Array, DataView, ...NUMBERS].map((View) => [View.name, View]));

/** @type {any[]} */
export const ERRORS = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

/** @type {(Class: any, save: Narrow["save"], load: Narrow["load"]) => [unknown, Narrow]} */
const narrow = (Class, save, load) => [Class.prototype, { name: Class.name, save, load }];

/** The save and load functions of built-in types that are rebuilt in one step, by prototype. */
export const NARROW = new Map([
  narrow(
    RegExp,
    ({ source, flags, lastIndex }) => ({ source, flags, lastIndex }),
    ({ source, flags, lastIndex }) => Object.assign(new RegExp(source, flags), { lastIndex }),
  ),
  narrow(
    Date,
    (date) => date.getTime(),
    (time) => new Date(time),
  ),
  narrow(
    ArrayBuffer,
    (buffer) => toBase64(new Uint8Array(buffer)),
    (text) => fromBase64(text).slice().buffer,
  ),
  narrow(
    DataView,
    (view) => toBase64(new Uint8Array(view.buffer, view.byteOffset, view.byteLength)),
    (text) => new DataView(fromBase64(text).slice().buffer),
  ),
  narrow(URL, String, (text) => new URL(text)),
  narrow(URLSearchParams, String, (text) => new URLSearchParams(text)),
  ...NUMBERS.map((View) => narrow(View, Array.from, (numbers) => View.from(numbers))),
  ...ERRORS.map((Class) =>
    narrow(
      Class,
      (error) => ({
        message: error.message,
        stack: error.stack,
        ...("cause" in error && { cause: error.cause }),
        ...error,
      }),
      ({ message, stack, ...others }) => {
        const error = new Class(message, others);
        delete others.cause;
        return Object.assign(
          Object.defineProperty(error, "stack", { value: stack, writable: true, configurable: true }),
          others,
        );
      },
    ),
  ),
]);

/** @type {Map<string, Narrow>} */
export const NARROW_BY_NAME = new Map([...NARROW.values()].map((codec) => [codec.name, codec]));

/**
 * The integrity levels of objects, strictest first.
 * @type {[name: string, is: (object: object) => boolean, make: (object: object) => unknown][]}
 */
export const LOCKS = [
  ["frozen", Object.isFrozen, Object.freeze],
  ["sealed", Object.isSealed, Object.seal],
  ["inextensible", () => true, Object.preventExtensions],
];

function refuseChange() {
  const remedy = "fetch the row again, or keep a structuredClone";
  throw new TypeError(`cannot change part of a row of an earlier call, as the change would not be stored: ${remedy}`);
}

/**
 * Returns property descriptors that shadow the named methods with a function that throws.
 * @type {(names: string[]) => PropertyDescriptorMap}
 */
const locksFor = (names) => Object.fromEntries([LOCKED, ...names].map((name) => [name, { value: refuseChange }]));

/**
 * The descriptors that protect contents which `Object.freeze` does not cover, by prototype.
 * @type {Map<unknown, PropertyDescriptorMap>}
 */
const CONTENT_LOCKS = new Map()
  .set(Map.prototype, locksFor(["set", "delete", "clear"]))
  .set(Set.prototype, locksFor(["add", "delete", "clear"]))
  .set(Date.prototype, locksFor(Object.getOwnPropertyNames(Date.prototype).filter((name) => name.startsWith("set"))));

/** The name under which a state saves a Map, a Set or a Date that was part of a row. */
export const ROW_PART = "row-part";

/** Makes a Map, a Set or a Date refuse changes. Returns false for any other object. @param {object} part */
export function lockContents(part) {
  const locks = CONTENT_LOCKS.get(Object.getPrototypeOf(part));
  if (locks) Object.defineProperties(part, locks);
  return locks !== undefined;
}
