// Validates the values of an index lookup, because a value of the wrong type would silently match the wrong rows.

import { Misfit, fromBase64, toDate } from "../bare.js";
import { alternatives } from "./forms.js";
import { encodedPart } from "./keys.js";

/** @import { Form } from "./forms.js" */

const ZERO_TIME = "0000-00-00T00:00:00.000Z";

/** The catalog's type names, where they differ from `typeof`. */
const CATALOG_TYPE_NAMES = new Map().set("number", "integer").set("bigint", "integer");

/**
 * Returns whether a bound is a timestamp prefix such as "2026-01", optionally followed by "~" or above.
 * @type {(text: string) => boolean}
 */
const isTimestampPrefix = (text) => ZERO_TIME.startsWith(text.replace(/[~-\uffff]$/, "").replace(/\d/g, "0"));

/** @param {string} text */
function timeOf(text) {
  if (new Date(text).toJSON() === text) return new Date(text);
  try {
    return toDate(text);
  } catch (error) {
    if (!(error instanceof Misfit)) throw error;
  }
}

/** Decodes base64, which has another order than its bytes. Any other text matches no row. @param {string} text */
function bytesOf(text) {
  try {
    return fromBase64(text);
  } catch {
    return text;
  }
}

/** The type of one indexed field. */
export class FieldType {
  /** @param {Form} form */
  constructor(form) {
    const forms = alternatives(form).filter((option) => option.type !== "null");
    /** @type {Set<string | undefined>} The allowed type names. Undefined allows any type. */
    this.words = new Set(forms.map((option) => option.type));
    this.isDate = forms[0]?.format === "date-time";
    this.isBytes = forms[0]?.format === "byte";
    this.want = this.isDate ? "a Date" : `the type ${[...this.words].join(" or ")}`;
  }

  /**
   * Returns the lookup value, converted to a Date if necessary, or undefined if it has the wrong type.
   * @param {unknown} part
   * @param {boolean} isBound True for a range bound, which may be a partial timestamp.
   */
  fitted(part, isBound) {
    if (part === null || this.words.has(undefined)) return part;
    if (!this.words.has(CATALOG_TYPE_NAMES.get(typeof part) ?? typeof part)) return undefined;
    if (!this.isDate || typeof part !== "string") return part;
    return isBound && isTimestampPrefix(part) ? part : timeOf(part);
  }

  /** Encodes a part or a bound. A declared Date gets the nine decimals that all SDKs write. @param {unknown} part */
  encode(part) {
    if (this.isBytes && typeof part === "string") return encodedPart(bytesOf(part));
    return encodedPart(this.isDate && typeof part === "string" ? part.replace(/(?<=\.\d{3})Z/, "000000Z") : part);
  }
}
