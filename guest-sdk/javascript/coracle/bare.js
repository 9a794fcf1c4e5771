// Parses values that JSON cannot represent directly: large integers, dates and bytes.
//
// The "bare" form of a value is its plain JSON without a type tag, such as an RFC 3339 string for a Date.

import { EngineDate } from "./web/date-class.js";

/** Thrown if a value does not match its type. Not an `Error`, because a stack trace costs more than a command. */
export class Misfit {
  /**
   * @param {string} reason
   * @param {boolean} isFinal True if the value has the expected kind, so no other interpretation should be tried.
   */
  constructor(reason, isFinal = false) {
    this.reason = reason;
    this.isFinal = isFinal;
  }
}

/** A value of another language that JavaScript has no type for. It is written back as it was read. */
export class Foreign {
  /** @param {string} tag @param {unknown} value */
  constructor(tag, value) {
    this.tag = tag;
    this.value = value;
    Object.freeze(this);
  }

  toJSON() {
    return this.value;
  }

  toString() {
    return String(this.value);
  }
}

/** @type {(value: any) => boolean} */
export const isPlain = (value) =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/**
 * Defines an own property, even if it is named `__proto__` or a prototype has a setter for it.
 * @type {(object: object, key: string, value: unknown) => void}
 */
export const define = (object, key, value) =>
  void Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });

/**
 * Marks a Map, a Set or a Date that belongs to a row of a finished call. The own properties of such an object exist
 * only to reject changes, and are not saved.
 */
export const LOCKED = Symbol("locked");

export const MAX_SAFE = Number.MAX_SAFE_INTEGER;

/** Returns whether `JSON.parse` may have rounded a whole number somewhere in a value. @param {any} root */
export function hasUnsafe(root) {
  if (typeof root !== "object") return typeof root === "number" && (root > MAX_SAFE || root < -MAX_SAFE);
  const max = MAX_SAFE;
  const min = -max;
  let open;
  for (let object = root; object; object = open?.pop()) {
    const items = Array.isArray(object) ? object : Object.values(object);
    for (let at = items.length; at > 0;) {
      const item = items[--at];
      const kind = typeof item;
      if (kind === "number") {
        if (item > max || item < min) return true;
      } else if (kind === "object" && item) (open ??= []).push(item);
    }
  }
  return false;
}

/**
 * A reviver for `JSON.parse` that converts integers beyond 2^53 to `BigInt`.
 * @type {(key: string, value: unknown, context?: any) => unknown}
 */
export function exactly(_, value, context) {
  if (typeof value !== "number" || Math.abs(value) <= MAX_SAFE) return value;
  const whole = /^(-?\d+)(\.0+)?$/.exec(context.source);
  // A number that ends in `.0` stays a float if the float represents it exactly.
  if (whole && !(whole[2] && isFinite(value) && BigInt(value) === BigInt(whole[1]))) return BigInt(whole[1]);
  if (!isFinite(value)) throw new Misfit(`${context.source} is too large for a number`, true);
  return value;
}

/** @type {(text: string) => any} */
export const parseExact = (text) => JSON.parse(text, exactly);

/** @type {(whole: bigint) => Misfit} */
export const tooLarge = (whole) => new Misfit(`${whole} is beyond 2^53, which needs the type BigInt`, true);

const TIME = /^(\d{4}-\d\d-\d\d)[Tt ](\d\d:\d\d:\d\d)(?:\.(\d{1,3})(\d*))?([Zz]|[+-]\d\d:\d\d)(?:\[.*\])?$/;

/** @param {unknown} bare */
export function toDate(bare) {
  const [, day, clock, millis = "", finer = "", offset = ""] = (typeof bare === "string" && TIME.exec(bare)) || [];
  const local = `${day}T${clock}.${millis.padEnd(3, "0")}`;
  const date = new EngineDate(local + offset.toUpperCase());
  // The round trip detects invalid days: Date would read February 30 as a day in March.
  if (!day || isNaN(+date) || new EngineDate(`${local}Z`).toJSON() !== `${local}Z`) {
    throw new Misfit("want a time such as 2026-12-27T08:30:00Z");
  }
  if (Number(finer) > 0) throw new Misfit(`${bare} is finer than the milliseconds of a Date`, true);
  return date;
}

/**
 * Parses a timestamp argument. Digits below a millisecond are dropped, whereas a snapshot rejects them.
 * @param {any} bare
 */
export function dateArgument(bare) {
  if (typeof bare === "string") return toDate(bare.replace(/(\.\d{3})\d+/, "$1"));
  // Rust writes a SystemTime as this object.
  const { secs_since_epoch: seconds, nanos_since_epoch: nanos, ...others } = isPlain(bare) ? bare : {};
  const isFromRust = Number.isInteger(seconds) && Number.isInteger(nanos) && Object.keys(others).length === 0;
  return toDate(isFromRust ? new Date(seconds * 1000 + Math.floor(nanos / 1e6)).toJSON() : bare);
}

/** Parses a bytes argument: base64, or a list of numbers as Rust writes it. @param {unknown} bare */
export function bytesArgument(bare) {
  const isList = Array.isArray(bare) && bare.every((item) => Number.isInteger(item) && item >= 0 && item <= 0xff);
  return isList ? Uint8Array.from(bare) : fromBase64(bare);
}

/** @param {unknown} bare */
export function toBigInt(bare) {
  const isWhole =
    typeof bare === "string" ? /^-?\d+$/.test(bare) : typeof bare === "bigint" || Number.isSafeInteger(bare);
  if (!isWhole) throw new Misfit("want a whole number");
  return BigInt(/** @type {string} */ (bare));
}

/** @type {(bytes: any) => string} */
export const toBase64 = (bytes) => bytes.toBase64();

/** @type {(bare: unknown) => Uint8Array<ArrayBuffer>} */
export function fromBase64(bare) {
  try {
    return /** @type {any} */ (Uint8Array).fromBase64(bare);
  } catch {
    throw new Misfit("want bytes in base64");
  }
}
