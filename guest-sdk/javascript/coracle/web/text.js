// `TextEncoder` and `TextDecoder`, as in the Encoding Standard.

import { fromUtf8, isAscii, toBytes, toLetters } from "../bytes.js";
import { unsupported } from "./unsupported.js";

export class TextEncoder {
  get encoding() {
    return "utf-8";
  }

  encode(text = "") {
    return toBytes(String(text));
  }

  /** @param {string} text @param {Uint8Array} into */
  encodeInto(text, into) {
    const bytes = toBytes(String(text).slice(0, into.length + 1));
    let written = Math.min(bytes.length, into.length);
    // Do not split a multi-byte character.
    while ((bytes[written] & 0xc0) === 0x80) written--;
    const fitting = bytes.slice(0, written);
    into.set(fitting);
    return { read: fromUtf8(toLetters(fitting)).length, written };
  }
}

/** Patterns for the first two bytes of three-byte and four-byte UTF-8 sequences. */
const [THREE, FOUR] = [
  "(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])",
  "(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])",
];
const NEXT = "[\x80-\xbf]";
const BEGUN = `${FOUR}${NEXT}?|${THREE}`;

/** Matches a valid multi-byte sequence (captured), or the invalid bytes that become one U+FFFD. */
const SEQUENCE = new RegExp(`(${FOUR}${NEXT}{2}|${THREE}${NEXT}|[\xc2-\xdf]${NEXT})|${BEGUN}|[\x80-\xff]`, "g");
const UNFINISHED = new RegExp(`(?:${BEGUN}|[\xc2-\xf4])$`);

/** The windows-1252 characters from 0x80 to 0x9f. The standard also decodes Latin-1 and ASCII this way. */
const WINDOWS =
  "\u20ac\x81\u201a\u0192\u201e\u2026\u2020\u2021\u02c6\u2030\u0160\u2039\u0152\x8d\u017d\x8f" +
  "\x90\u2018\u2019\u201c\u201d\u2022\u2013\u2014\u02dc\u2122\u0161\u203a\u0153\x9d\u017e\u0178";

/**
 * A text encoding. Its functions take binary strings.
 * @typedef {object} Encoding
 * @property {string} name
 * @property {RegExp} labels
 * @property {(letters: string) => number} unfinished Returns the length of an incomplete sequence at the end.
 * @property {(letters: string) => string | undefined} exact Decodes, or returns undefined for malformed input.
 * @property {(letters: string) => string} lenient
 */

/** @type {(name: string, labels: RegExp, high: number) => Encoding} */
function utf16(name, labels, high) {
  /** @type {(letters: string) => string} */
  const units = (letters) =>
    letters.replace(/[^]{2}/g, (two) => String.fromCharCode((two.charCodeAt(high) << 8) | two.charCodeAt(1 - high)));
  /** @type {Encoding["unfinished"]} */
  const unfinished = (letters) => {
    const isHalf = (letters.charCodeAt((letters.length & ~1) - 2 + high) & 0xfc) === 0xd8;
    return (letters.length & 1) + (isHalf ? 2 : 0);
  };
  /** @type {Encoding["exact"]} */
  const exact = (letters) => [units(letters)].find((text) => letters.length % 2 === 0 && text.isWellFormed());
  /** @type {Encoding["lenient"]} */
  const lenient = (letters) => {
    const end = letters.length - unfinished(letters);
    return units(letters.slice(0, end)).toWellFormed() + (end < letters.length ? "\ufffd" : "");
  };
  return { name, labels, unfinished, exact, lenient };
}

/** @type {(letters: string) => string} */
const fromWindows = (letters) => letters.replace(/[\x80-\x9f]/g, (letter) => WINDOWS[letter.charCodeAt(0) - 0x80]);

/** @type {Encoding[]} */
const ENCODINGS = [
  {
    name: "utf-8",
    labels: /^(unicode-1-1-)?utf-?8$/,
    unfinished: (letters) => UNFINISHED.exec(letters.slice(-3))?.[0].length ?? 0,
    exact(letters) {
      try {
        return fromUtf8(letters);
      } catch {
        return undefined;
      }
    },
    lenient: (letters) => letters.replace(SEQUENCE, (_, whole) => (whole ? fromUtf8(whole) : "\ufffd")),
  },
  utf16("utf-16le", /^(utf-16(le)?|ucs-2|unicode)$/, 1),
  utf16("utf-16be", /^utf-16be$/, 0),
  {
    name: "windows-1252",
    labels: /^((windows-|cp)1252|l(atin)?1|iso-?8859-?1|(us-)?ascii)$/,
    unfinished: () => 0,
    exact: fromWindows,
    lenient: fromWindows,
  },
];

export class TextDecoder {
  #encoding;
  #fatal;
  #ignoreBOM;
  /** The bytes of an incomplete character at the end of the previous input. */
  #rest = "";
  #hasBegun = false;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    const encoding = ENCODINGS.find(({ labels }) => labels.test(String(label).trim().toLowerCase()));
    if (!encoding) {
      unsupported(
        `a state machine cannot decode ${label}; supported encodings: ${ENCODINGS.map(({ name }) => name).join(", ")}`,
      );
    }
    this.#encoding = encoding;
    this.#fatal = Boolean(fatal);
    this.#ignoreBOM = Boolean(ignoreBOM);
  }

  get encoding() {
    return this.#encoding.name;
  }

  get fatal() {
    return this.#fatal;
  }

  get ignoreBOM() {
    return this.#ignoreBOM;
  }

  /** @param {ArrayBuffer | ArrayBufferView} input */
  decode(input = new Uint8Array(), { stream = false } = {}) {
    const isView = ArrayBuffer.isView(input);
    if (!isView && !(input instanceof ArrayBuffer)) {
      throw new TypeError("decode() expects an ArrayBuffer or a view of one");
    }
    const bytes = (
      isView ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength) : new Uint8Array(input)
    ).slice();
    const { name, unfinished, exact, lenient } = this.#encoding;
    const all = this.#rest + toLetters(bytes);
    const isPlain = name === "utf-8" && this.#rest === "" && isAscii(bytes);
    const letters = stream && !isPlain ? all.slice(0, all.length - unfinished(all)) : all;
    const isFirst = !this.#hasBegun;
    this.#rest = all.slice(letters.length);
    this.#hasBegun = stream && (this.#hasBegun || letters !== "");
    const text = isPlain ? letters : (exact(letters) ?? (this.#fatal ? undefined : lenient(letters)));
    if (text === undefined) throw new TypeError(`the data is not valid ${name.toUpperCase()}`);
    return isFirst && !this.#ignoreBOM && text[0] === "\ufeff" ? text.slice(1) : text;
  }
}
