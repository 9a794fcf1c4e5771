// Keys as all SDKs write them (docs/reference/contract-tables.md). They are held as letters, one for each byte, which `<` orders.

import { fromLetters, fromUtf8, toLetters } from "../bytes.js";
import { Refusal } from "../endings.js";

/** A refusal by a table. It is always undone, because an author who checks first has not foreseen it. */
export class TableRefusal extends Refusal {}

export const MAX_KEY_BYTES = 1024;

/** Behind some parts, it is above all keys that begin with them. */
export const ABOVE = "\xff";

const [NULL, FALSE, TRUE, NEGATIVE, NATURAL, BYTES, STRING] = "\x01\x02\x03\x04\x05\x06\x07";
export const END = "\0\x01";

/** The start of an integer from 0 to 2^32-1. */
const SMALL_NATURAL = `${NATURAL}\0\0\0\0`;

const digits = new Uint8Array(8);
const integer = new DataView(digits.buffer);

/** @type {(part: unknown) => string} Throws a Refusal for a value that a client may have sent, and that no key can hold. */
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
    throw new TypeError(`a key cannot hold ${shown(part)}: want a string, a whole number or a boolean`);
  }
  const whole = BigInt(/** @type {number} */ (part));
  if (whole < -0x8000_0000_0000_0000n || whole > 0xffff_ffff_ffff_ffffn) throw new TableRefusal(`a key cannot hold ${shown(whole)}: want -2^63 to 2^64-1`);
  integer.setBigUint64(0, whole);
  return (whole < 0n ? NEGATIVE : NATURAL) + toLetters(digits);
}

/** @type {(key: string, at: number) => number} Where the part ends that begins here. */
export const endOfPart = (key, at) => (key[at] < NEGATIVE ? at + 1 : key[at] < BYTES ? at + 9 : (key + END).indexOf(END, at) + 2);

/** @type {(key: string) => unknown[]} Integers are of the type BigInt. */
export function decodedParts(key) {
  const parts = [];
  for (let at = 0; at < key.length; ) {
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

/** Most letters of a value that an error repeats. */
const MAX_SHOWN = 80;

/** @type {(value: unknown) => string} */
export function shown(value) {
  if (typeof value === "object" && value !== null) return Array.isArray(value) ? `a list of ${value.length}` : "an object";
  return typeof value === "string" ? JSON.stringify(value.slice(0, MAX_SHOWN)) : String(value).slice(0, MAX_SHOWN);
}

/** @type {(key: string) => string} */
export const shownKey = (key) => decodedParts(key).map((it) => shown(it instanceof Uint8Array ? toHex(toLetters(it)) : it)).join(", ");

/** @type {(key: string) => string} */
export const toHex = (key) => Array.from(key, (letter) => letter.charCodeAt(0).toString(16).padStart(2, "0")).join("");
