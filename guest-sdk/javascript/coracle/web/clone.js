// `structuredClone`, as defined by the HTML Standard.

import { Foreign, define } from "../bare.js";

const ERRORS = [EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];
const BOXES = [Boolean, Number, String, BigInt];

/** Matches the type tags of objects that cannot be cloned. */
const OPAQUE = /^(Weak\w+|Promise|Symbol|FinalizationRegistry|URL\w*|\w*Generator|.* Iterator)$/;

/** @type {(what: string) => Error} */
const refusal = (what) => Object.assign(new Error(`${what} cannot be cloned`), { name: "DataCloneError" });

/**
 * @template T
 * @param {T} root
 * @param {{ transfer?: Iterable<ArrayBuffer> }} [options]
 * @returns {T}
 */
export function structuredClone(root, options) {
  const moved = [...(options?.transfer ?? [])];
  if (!moved.every((buffer, at) => buffer instanceof ArrayBuffer && moved.indexOf(buffer) === at)) {
    throw new TypeError("`transfer` must be a list of distinct ArrayBuffers");
  }
  /** @type {Map<unknown, unknown>} */
  const copies = new Map();
  /** @type {(value: any) => any} */
  const copy = (value) => {
    if (typeof value === "function" || typeof value === "symbol") throw refusal(`a ${typeof value}`);
    if (typeof value !== "object" || value === null) return value;
    if (!copies.has(value)) copies.set(value, blank(value, copy));
    return copies.get(value);
  };
  const whole = copy(root);
  // The map grows during the iteration, which avoids recursion on deep structures.
  for (const [original, made] of copies) fill(original, made, copy);
  for (const buffer of moved) buffer.transfer(0);
  return whole;
}

/**
 * Creates a copy without its children, which may refer back to it.
 * @type {(value: any, copy: (part: unknown) => any) => unknown}
 */
function blank(value, copy) {
  if (Object.getPrototypeOf(value) === Object.prototype) return {};
  if (Array.isArray(value)) return new Array(value.length);
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  if (value instanceof Date) return new Date(value.getTime());
  if (value instanceof RegExp) return new RegExp(value.source, value.flags);
  if (value instanceof ArrayBuffer) return value.slice(0);
  if (value instanceof Error) return new (ERRORS.find((Class) => Class.name === value.name) ?? Error)(value.message);
  if (value instanceof Foreign) return value;
  const tag = value[Symbol.toStringTag];
  if (ArrayBuffer.isView(value)) {
    const View = Reflect.get(globalThis, tag);
    return new View(copy(value.buffer), value.byteOffset, value.byteLength / (View.BYTES_PER_ELEMENT ?? 1));
  }
  if (BOXES.some((Class) => value instanceof Class)) return Object(value.valueOf());
  if (typeof tag === "string" && OPAQUE.test(tag)) throw refusal(`a ${tag}`);
  return {};
}

/** @type {(original: any, made: any, copy: (part: unknown) => any) => void} */
function fill(original, made, copy) {
  if (Array.isArray(made) || Object.getPrototypeOf(made) === Object.prototype) {
    for (const key of Object.keys(original)) {
      if (key === "__proto__") define(made, key, copy(original[key]));
      else made[key] = copy(original[key]);
    }
  } else if (made instanceof Map) {
    for (const [key, item] of Map.prototype.entries.call(original)) made.set(copy(key), copy(item));
  } else if (made instanceof Set) {
    for (const item of Set.prototype.values.call(original)) made.add(copy(item));
  } else if (made instanceof Error) {
    for (const key of ["stack", "cause"].filter((key) => key in original)) {
      Object.defineProperty(made, key, { value: copy(original[key]), writable: true, configurable: true });
    }
  }
}
