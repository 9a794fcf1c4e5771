// Conversions between text and bytes.
//
// QuickJS has fast conversions only between bytes, base64 and binary strings, which have one character (0 to 255) for
// each byte. Names in this SDK refer to binary strings as "letters".

import { toBase64 } from "./bare.js";

/** @type {(letters: string) => Uint8Array} */
export const fromLetters = (letters) => Reflect.get(Uint8Array, "fromBase64")(btoa(letters));

/** @type {(text: string) => string} */
const utf8Letters = (text) => unescape(encodeURIComponent(text.toWellFormed()));

/** @type {(answer: string | Uint8Array) => string} */
export const toLetters = (answer) => (typeof answer === "string" ? utf8Letters(answer) : atob(toBase64(answer)));

/** @type {(letters: string) => string} Decodes a binary string as UTF-8. Throws a URIError if it is invalid. */
export const fromUtf8 = (letters) => decodeURIComponent(escape(letters));

/** @type {(text: string) => Uint8Array} */
export const toBytes = (text) => asciiBytes(text) ?? fromLetters(toLetters(text));

/** @type {(bytes: Uint8Array) => string} */
export const toText = (bytes) => (isAscii(bytes) ? toLetters(bytes) : fromUtf8(toLetters(bytes)));

/** Returns the bytes of an ASCII string, or undefined for any other string. @param {string} text */
export function asciiBytes(text) {
  try {
    const bytes = fromLetters(text);
    if (isAscii(bytes)) return bytes;
  } catch {
    // The text contains characters above 255.
  }
}

/** Up to this length, one call with all bytes as its arguments costs less than a view and a loop. */
const MAX_SPREAD = 96;

/** @param {Uint8Array} bytes Must start at offset 0 of its buffer. */
export function isAscii(bytes) {
  if (bytes.length <= MAX_SPREAD) return Reflect.apply(Math.max, undefined, bytes) < 0x80;
  // The loop is unrolled, because one iteration costs as much as eight reads.
  const words = new Int32Array(bytes.buffer, 0, bytes.length >> 2);
  let all = 0;
  let at = words.length;
  while (at >= 8) {
    all |= words[--at] | words[--at] | words[--at] | words[--at];
    all |= words[--at] | words[--at] | words[--at] | words[--at];
  }
  while (at > 0) all |= words[--at];
  for (at = bytes.length & ~3; at < bytes.length; at++) all |= bytes[at];
  return (all & 0x80808080) === 0;
}

/** @type {(n: number) => string} Encodes a little-endian u32 as a binary string. */
export const number = (n) => String.fromCharCode(n & 255, (n >> 8) & 255, (n >> 16) & 255, n >>> 24);

export const SHORT = Array.from({ length: 128 }, (_, n) => number(n));

/**
 * Encodes a reply frame that contains non-ASCII bytes, whether in a payload or in a length.
 * @param {(string | Uint8Array)[]} reply A count, followed by triples of a binary prefix, a length and a payload.
 */
export function encoded(reply) {
  for (let i = 1; i < reply.length; i += 3) {
    const answer = reply[i + 2];
    if (typeof answer === "string" && asciiBytes(answer)) continue;
    reply[i + 2] = toLetters(answer);
    reply[i + 1] = number(reply[i + 2].length);
  }
  return fromLetters(reply.join(""));
}
