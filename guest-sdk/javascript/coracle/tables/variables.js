// Lists the contents of the author's variables, to detect that a restore has copied a part of the state into them.

import { isPlain } from "../bare.js";
import { CONTENTS } from "../bases.js";
import { authorsVariables, privateAccessorsOf } from "../classes.js";

/** @import { Root } from "../classes.js" */

/** Variables with more values than this count as changed. */
const MAX_VALUES = 200_000;

/** Buffers with more bytes in total count as changed, because comparing them would delay each step of a conversion. */
const MAX_BUFFER_BYTES = 2 ** 20;

/** The number of bytes of a buffer that count as one value. */
const CHUNK_BYTES = 64;

/** @type {(root: Root) => boolean} True if a restore passes saved values to a function of the author. */
export const hasRestoreCode = ({ machine, classes }) =>
  Boolean(machine.restore) ||
  [...classes.layouts.values()].some(({ former }) => [...former.values()].some((to) => typeof to === "function"));

/** A static private field as esbuild prints it. Only the code of its class can read such a field. */
const STATIC_PRIVATE = /^ {2}static #[^\s(]+(?:;| = )/m;

/** A private field of an instance as esbuild prints it. */
const PRIVATE = /^ +#[^\s(]+(?:;| = )/m;

/** @type {(object: object, key: PropertyKey) => unknown} Runs no getter, which could have side effects. */
const storedValue = (object, key) => Object.getOwnPropertyDescriptor(object, key)?.value;

/** @type {(value: any) => boolean} */
const isOpaque = (value) =>
  value instanceof WeakMap ||
  value instanceof WeakSet ||
  (typeof value === "function" && STATIC_PRIVATE.test(Function.prototype.toString.call(value)));

/** @type {(object: object, Class: unknown) => unknown[]} Includes inherited fields. An unreadable field is opaque. */
function privateValuesOf(object, Class) {
  if (typeof Class !== "function") return [];
  const accessors = privateAccessorsOf(Class);
  if (!accessors && PRIVATE.test(Function.prototype.toString.call(Class))) return [Symbol()];
  const own = Object.values(accessors ?? {}).map(({ get }) => get(object));
  return [...own, ...privateValuesOf(object, Object.getPrototypeOf(Class))];
}

/** Yields strings, because they are compared by value. @param {Uint8Array} bytes */
function* chunksOf(bytes) {
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
    yield Reflect.apply(String.fromCharCode, null, bytes.subarray(at, at + CHUNK_BYTES));
  }
}

/** @type {(value: any) => Iterable<unknown>} The contents that a built-in class does not store as properties. */
function contentsOf(value) {
  if (value instanceof Map) return [...value.keys(), ...value.values()];
  if (Array.isArray(value) || value instanceof Set) return value;
  if (value instanceof ArrayBuffer) return chunksOf(new Uint8Array(value));
  if (ArrayBuffer.isView(value)) return chunksOf(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
  if (value instanceof Date) return [value.getTime()];
  // A new symbol differs in each listing, so an opaque value always counts as changed.
  return isOpaque(value) ? [Symbol()] : [];
}

/** @type {(value: any, root: Root) => unknown[]} Omits the fields of a library's objects, which may be caches. */
function propertiesOf(value, { classes }) {
  const prototype = Object.getPrototypeOf(value);
  const layout = classes.layouts.get(prototype);
  const isInstance = prototype !== null && !isPlain(value) && Object.hasOwn(prototype, "constructor");
  const isFunction = typeof value === "function";
  let privates = [...(layout?.privates ?? [])].filter(([name]) => name !== CONTENTS).map(([, { get }]) => get(value));
  if (isInstance && !layout && !isFunction && !Array.isArray(value)) {
    const Class = storedValue(prototype, "constructor");
    // Anonymous classes, constructor functions and classes with custom save functions have no layout.
    const isAuthors = typeof Class === "function" && (classes.names.has(Class) || storedValue(Class, "name") === "");
    if (!isAuthors || ArrayBuffer.isView(value)) return [];
    privates = privateValuesOf(value, Class);
  }
  const keys = isFunction ? Object.keys(value) : Reflect.ownKeys(value);
  if (Array.isArray(value)) keys.splice(0, keys.indexOf("length"));
  return [...keys.flatMap((key) => [key, storedValue(value, key)]), ...privates];
}

/** Omits empty values, and the machine, whose reads are tracked through any reference. @param {Root} root */
export function variablesOf(root) {
  /** @type {(value: unknown) => boolean} */
  const matters = (value) => value !== undefined && value !== null && value !== root.machine;
  const globals = Reflect.ownKeys(globalThis).map((key) => storedValue(globalThis, key));
  const values = [...authorsVariables.flatMap((read) => read()), ...globals].filter(matters);
  const seen = new Set();
  let bufferBytes = 0;
  for (let at = 0; at < values.length && values.length <= MAX_VALUES; at++) {
    const value = values[at];
    if (Object(value) !== value || seen.has(value)) continue;
    seen.add(value);
    if (value instanceof ArrayBuffer || ArrayBuffer.isView(value)) bufferBytes += value.byteLength;
    if (bufferBytes > MAX_BUFFER_BYTES) return [Symbol()];
    for (const part of contentsOf(value)) if (matters(part) && values.push(part) > MAX_VALUES) return values;
    for (const part of propertiesOf(value, root)) if (matters(part)) values.push(part);
  }
  return values;
}

/** @type {(before: unknown[], root: Root) => boolean} */
export function haveChanged(before, root) {
  const after = variablesOf(root);
  if (after.length !== before.length || after.length > MAX_VALUES) return true;
  return after.some((value, at) => !Object.is(value, before[at]));
}
