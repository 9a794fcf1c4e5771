// An answer in JSON, with the bare form of each value.

import { MAX_SAFE, toBase64 } from "./bare.js";
import { Refusal, Wait } from "./endings.js";
import { VIEWS } from "./narrow.js";
import { Eventual } from "./promise.js";

/** @import { Classes } from "./classes.js" */

/** While it is not set, the author's own `JSON.stringify` does with views and patterns what it does everywhere. */
let isAnswering = false;

/** @type {Map<object, unknown[]> | undefined} The items of the iterators in a value, which may be written twice. */
let drained;

/** @type {(Class: any, toJSON: (this: any, key: string) => unknown) => void} */
const teach = (Class, toJSON) =>
  void Object.defineProperty(Class.prototype, "toJSON", { value: toJSON, writable: true, configurable: true });

/** @type {(Class: any, bare: (value: any, key: string) => unknown) => void} */
const teachAnswers = (Class, bare) =>
  teach(Class, function (key) {
    return isAnswering ? bare(this, key) : this;
  });

teach(Map, function () {
  for (const key of this.keys()) {
    if (typeof key === "string") continue;
    if ((typeof key !== "number" && typeof key !== "bigint") || this.has(String(key))) return [...this];
    if (typeof key === "bigint" && this.has(Number(key))) return [...this];
  }
  return Object.fromEntries(this);
});
teach(Set, function () {
  return [...this];
});
teachAnswers(BigInt, (whole) => /** @type {any} */ (JSON).rawJSON(String(whole)));
teachAnswers(RegExp, String);
teachAnswers(URLSearchParams, String);
for (const View of VIEWS.values()) teachAnswers(View, (view) => Array.from(view));
teachAnswers(Uint8Array, toBase64);
teachAnswers(ArrayBuffer, (buffer) => toBase64(new Uint8Array(buffer)));
teachAnswers(DataView, (view) => toBase64(new Uint8Array(view.buffer, view.byteOffset, view.byteLength)));

// JSON.stringify would write each of the following as an object without its contents.
const ITERATOR = Object.getPrototypeOf(Object.getPrototypeOf([].values()));
teachAnswers({ prototype: ITERATOR }, (iterator) => {
  drained ??= new Map();
  if (!drained.has(iterator)) drained.set(iterator, [...iterator]);
  return drained.get(iterator);
});
for (const Class of [Promise, Eventual]) {
  teachAnswers(Class, (_, key) => {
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
   * JavaScript pads the shortest digits of a large float with zeros, which other readers take for another integer.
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
    isAnswering = true;
    try {
      // A replacer adds about half to the cost, which is less than a search of the text for long numbers would add.
      text = hasHooks || hasFloats ? undefined : JSON.stringify(value);
      if (text === undefined || hasNull(text)) text = JSON.stringify(value, hasFloats ? withExponents : bare);
    } finally {
      isAnswering = false;
      drained = undefined;
    }
    if (text === undefined) throw new TypeError(`a ${typeof value} cannot be serialized as JSON`);
    return text;
  };
}

/** @type {(value: any) => unknown} */
const toJson = (value) => (typeof value?.toJSON === "function" ? value.toJSON() : value);
