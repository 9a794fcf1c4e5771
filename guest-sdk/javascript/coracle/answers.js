// Serializes results and events as plain JSON, without the type tags that snapshots use.

import { MAX_SAFE, toBase64 } from "./bare.js";
import { Refusal, Wait } from "./endings.js";
import { VIEWS } from "./narrow.js";
import { Eventual } from "./promise.js";

/** @import { Classes } from "./classes.js" */

/** True while the SDK serializes a result. At other times, typed arrays, RegExps and the like serialize as usual. */
let isSerializingResult = false;

/**
 * The items of the iterators consumed so far. They are cached because a value may be serialized twice.
 * @type {Map<object, unknown[]> | undefined}
 */
let drained;

/** @type {(Class: any, toJSON: (this: any, key: string) => unknown) => void} */
const defineToJson = (Class, toJSON) =>
  void Object.defineProperty(Class.prototype, "toJSON", { value: toJSON, writable: true, configurable: true });

/** @type {(Class: any, bare: (value: any, key: string) => unknown) => void} */
const defineResultToJson = (Class, bare) =>
  defineToJson(Class, function (key) {
    return isSerializingResult ? bare(this, key) : this;
  });

defineToJson(Map, function () {
  for (const key of this.keys()) {
    if (typeof key === "string") continue;
    if ((typeof key !== "number" && typeof key !== "bigint") || this.has(String(key))) return [...this];
    if (typeof key === "bigint" && this.has(Number(key))) return [...this];
  }
  return Object.fromEntries(this);
});
defineToJson(Set, function () {
  return [...this];
});
defineResultToJson(BigInt, (whole) => /** @type {any} */ (JSON).rawJSON(String(whole)));
defineResultToJson(RegExp, String);
defineResultToJson(URLSearchParams, String);
for (const View of VIEWS.values()) defineResultToJson(View, (view) => Array.from(view));
defineResultToJson(Uint8Array, toBase64);
defineResultToJson(ArrayBuffer, (buffer) => toBase64(new Uint8Array(buffer)));
defineResultToJson(DataView, (view) => toBase64(new Uint8Array(view.buffer, view.byteOffset, view.byteLength)));

// JSON.stringify would write each of the following as an object without its contents.
const ITERATOR = Object.getPrototypeOf(Object.getPrototypeOf([].values()));
defineResultToJson({ prototype: ITERATOR }, (iterator) => {
  drained ??= new Map();
  if (!drained.has(iterator)) drained.set(iterator, [...iterator]);
  return drained.get(iterator);
});
for (const Class of [Promise, Eventual]) {
  defineResultToJson(Class, (_, key) => {
    throw new TypeError(`${placeOf(key)} is a promise: await it`);
  });
}

/** @param {string} key */
const placeOf = (key) => (key ? `the field \`${key}\`` : "the value");

/** @type {(text: string) => boolean} In QuickJS, `replace` searches five times as fast as `includes`. */
const hasNull = (text) => text.replace("null", "").length < text.length;

/**
 * @param {Classes} classes
 * @returns {(value: unknown, hasFloats?: boolean) => string} With `hasFloats`, a number beyond 2^53 gets an exponent.
 */
export function answerWriter({ hooks }) {
  /** @type {(this: any, key: string, value: unknown) => unknown} */
  function bare(key, value) {
    const original = this[key];
    const kind = typeof original;
    if (kind === "string") return value;
    if (kind === "object" && original) {
      const hook = hooks.get(Object.getPrototypeOf(original));
      if (hook) value = toJson(hook.save(original));
      else if (value === null && original instanceof Date) throw new RangeError(`${placeOf(key)} is an invalid Date`);
    }
    return typeof value === "number" && !isFinite(value) ? String(value) : value;
  }
  /**
   * A replacer that writes large floats with an exponent. By default JavaScript pads the shortest digits with zeros,
   * which other languages would read as a different integer.
   * @type {typeof bare}
   */
  function withExponents(key, value) {
    const json = bare.call(this, key, value);
    const isLarge = typeof json === "number" && Math.abs(json) > MAX_SAFE;
    return isLarge ? /** @type {any} */ (JSON).rawJSON(json.toExponential()) : json;
  }
  const hasHooks = hooks.size > 0;
  return (value, hasFloats = false) => {
    if (value instanceof Refusal || value instanceof Wait) {
      throw new TypeError("a Refusal or a Wait is not a result: throw it");
    }
    let text;
    // Calls can nest, because an iterator in a result runs the author's code, which may emit an event.
    const isNested = isSerializingResult;
    isSerializingResult = true;
    try {
      // A replacer adds about half to the cost, which is less than a search of the text for long numbers would add.
      text = hasHooks || hasFloats ? undefined : JSON.stringify(value);
      if (text === undefined || hasNull(text)) text = JSON.stringify(value, hasFloats ? withExponents : bare);
    } finally {
      isSerializingResult = isNested;
      if (!isNested) drained = undefined;
    }
    if (text === undefined) throw new TypeError(`a ${typeof value} cannot be serialized as JSON`);
    return text;
  };
}

/** @type {(value: any) => unknown} */
const toJson = (value) => (typeof value?.toJSON === "function" ? value.toJSON() : value);
