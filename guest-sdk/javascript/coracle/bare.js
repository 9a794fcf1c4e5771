// The bare forms of values that JSON does not have, and JSON whose whole numbers are exact.

/** A value that is not what is wanted. It is no `Error`, because a stack trace would cost more than a command. */
export class Misfit {
  /**
   * @param {string} reason
   * @param {boolean} isFinal It is of the wanted kind, so there is no point in reading it as something else.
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
 * Sets a property, also one that is called `__proto__` or that a prototype has a setter for.
 * @type {(object: object, key: string, value: unknown) => void}
 */
export const define = (object, key, value) =>
  void Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });

/** The key that marks a Map, a Set or a Date of a row whose call has ended. Its own properties only refuse changes, and are not saved. */
export const LOCKED = Symbol("locked");

export const MAX_SAFE = Number.MAX_SAFE_INTEGER;

/**
 * Whether `JSON.parse` may have rounded a whole number somewhere in a value.
 * @param {any} root
 */
export function hasUnsafe(root) {
  if (typeof root !== "object") return typeof root === "number" && (root > MAX_SAFE || root < -MAX_SAFE);
  const max = MAX_SAFE;
  const min = -max;
  let open;
  for (let object = root; object; object = open?.pop()) {
    const items = Array.isArray(object) ? object : Object.values(object);
    for (let at = items.length; at > 0; ) {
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
 * A reviver for `JSON.parse` that makes a `BigInt` of a whole number beyond 2^53.
 * @type {(key: string, value: unknown, context?: any) => unknown}
 */
export function exactly(_, value, context) {
  if (typeof value !== "number" || Math.abs(value) <= MAX_SAFE) return value;
  const whole = /^(-?\d+)(\.0+)?$/.exec(context.source);
  // A float that is printed with all its digits is no whole number that would be rounded.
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
  const date = new Date(local + offset.toUpperCase());
  // A Date takes February 30 for a day in March.
  if (!day || isNaN(+date) || new Date(`${local}Z`).toJSON() !== `${local}Z`) {
    throw new Misfit("want a time such as 2026-12-27T08:30:00Z");
  }
  if (Number(finer) > 0) throw new Misfit(`${bare} is finer than the milliseconds of a Date`, true);
  return date;
}

/**
 * Reads a time in a call. Unlike a time in a state, it loses the digits that a Date cannot hold.
 * @param {any} bare
 */
export function dateArgument(bare) {
  if (typeof bare === "string") return toDate(bare.replace(/(\.\d{3})\d+/, "$1"));
  // Rust writes a SystemTime as this object.
  const { secs_since_epoch: seconds, nanos_since_epoch: nanos, ...others } = isPlain(bare) ? bare : {};
  const isFromRust = Number.isInteger(seconds) && Number.isInteger(nanos) && Object.keys(others).length === 0;
  return toDate(isFromRust ? new Date(seconds * 1000 + Math.floor(nanos / 1e6)).toJSON() : bare);
}

/** Reads bytes in a call. Rust writes them as a list of numbers. @param {unknown} bare */
export function bytesArgument(bare) {
  const isList = Array.isArray(bare) && bare.every((item) => Number.isInteger(item) && item >= 0 && item <= 0xff);
  return isList ? Uint8Array.from(bare) : fromBase64(bare);
}

/** @param {unknown} bare */
export function toBigInt(bare) {
  const isWhole = typeof bare === "string" ? /^-?\d+$/.test(bare) : typeof bare === "bigint" || Number.isSafeInteger(bare);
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
