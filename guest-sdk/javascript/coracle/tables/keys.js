// The key encoding that all SDKs share (docs/reference/contract-tables.md). Encoded keys are binary strings, so `<`
// compares them in byte order.

import { fromLetters, fromUtf8, toLetters } from "../bytes.js";
import { Refusal } from "../endings.js";

/** A refusal raised by a table. */
export class TableRefusal extends Refusal {}

export const MAX_KEY_BYTES = 1024;

/** Appended to whole key parts, this byte gives an upper bound for all keys that start with those parts. */
export const ABOVE = "\xff";

const [NULL, FALSE, TRUE, NEGATIVE, NATURAL, BYTES, STRING] = "\x01\x02\x03\x04\x05\x06\x07";
export const END = "\0\x01";

/** The start of an integer from 0 to 2^32-1. */
const SMALL_NATURAL = `${NATURAL}\0\0\0\0`;

const digits = new Uint8Array(8);
const integer = new DataView(digits.buffer);

/**
 * Encodes one key part. Throws a Refusal for an unencodable value that may have come from a client.
 * @type {(part: unknown) => string}
 */
export function encodedPart(part) {
  if (typeof part === "string") {
    if (!part.isWellFormed()) throw new TableRefusal("a key cannot hold half of a surrogate pair");
    const escaped = encodeURI(part);
    return STRING + (escaped === part ? part : unescape(escaped).replaceAll("\0", "\0\xff")) + END;
  }
  if (typeof part === "number" && part >>> 0 === part) {
    return SMALL_NATURAL + String.fromCharCode(part >>> 24, (part >> 16) & 255, (part >> 8) & 255, part & 255);
  }
  if (part === null) return NULL;
  if (typeof part === "boolean") return part ? TRUE : FALSE;
  if (part instanceof Uint8Array) return BYTES + toLetters(part).replaceAll("\0", "\0\xff") + END;
  if (typeof part !== "bigint" && !Number.isSafeInteger(part)) {
    throw new TypeError(`a key cannot hold ${shown(part)}: expected a string, an integer or a boolean`);
  }
  const whole = BigInt(/** @type {number} */ (part));
  if (whole < -0x8000_0000_0000_0000n || whole > 0xffff_ffff_ffff_ffffn) {
    throw new TableRefusal(`a key cannot hold ${shown(whole)}: want -2^63 to 2^64-1`);
  }
  integer.setBigUint64(0, whole);
  return (whole < 0n ? NEGATIVE : NATURAL) + toLetters(digits);
}

/** @type {(key: string, at: number) => number} Returns the end offset of the key part that starts at `at`. */
export const endOfPart = (key, at) =>
  key[at] < NEGATIVE ? at + 1 : key[at] < BYTES ? at + 9 : (key + END).indexOf(END, at) + 2;

/** @type {(key: string) => unknown[]} Decodes a key into its parts. Integers are returned as BigInt. */
export function decodedParts(key) {
  const parts = [];
  for (let at = 0; at < key.length;) {
    const tag = key[at];
    const body = key.slice(at + 1, (at = endOfPart(key, at)));
    if (tag < NEGATIVE) parts.push(tag === NULL ? null : tag === TRUE);
    else if (tag < BYTES) {
      digits.set(fromLetters(body));
      parts.push(tag === NEGATIVE ? integer.getBigInt64(0) : integer.getBigUint64(0));
    } else parts.push((tag === BYTES ? fromLetters : fromUtf8)(body.slice(0, -2).replaceAll("\0\xff", "\0")));
  }
  return parts;
}

/** The maximum number of characters of a value quoted in an error. */
const MAX_SHOWN = 80;

/** @type {(value: unknown) => string} */
export function shown(value) {
  if (typeof value === "object" && value !== null) {
    return Array.isArray(value) ? `a list of ${value.length}` : "an object";
  }
  return typeof value === "string" ? JSON.stringify(value.slice(0, MAX_SHOWN)) : String(value).slice(0, MAX_SHOWN);
}

/** @type {(key: string) => string} */
export const shownKey = (key) =>
  decodedParts(key)
    .map((part) => shown(part instanceof Uint8Array ? toHex(toLetters(part)) : part))
    .join(", ");

/** @type {(key: string) => string} */
export const toHex = (key) => Array.from(key, (letter) => letter.charCodeAt(0).toString(16).padStart(2, "0")).join("");
