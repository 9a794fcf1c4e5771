// Checks what is sought in the fields of an index, because a part of another type would find wrong rows in silence.

import { Misfit, toDate } from "../bare.js";
import { alternatives } from "./forms.js";
import { encodedPart } from "./keys.js";

/** @import { Form } from "./forms.js" */

const ZERO_TIME = "0000-00-00T00:00:00.000Z";

/** The catalog's words for the types of parts, where `typeof` has another. */
const WORDS = new Map().set("number", "integer").set("bigint", "integer");

/** @type {(text: string) => boolean} True for a bound such as "2026-01", also with a high letter behind it. */
const beginsTime = (text) => ZERO_TIME.startsWith(text.replace(/[~-\uffff]$/, "").replace(/\d/g, "0"));

/** @param {string} text */
function timeOf(text) {
  if (new Date(text).toJSON() === text) return new Date(text);
  try {
    return toDate(text);
  } catch (error) {
    if (!(error instanceof Misfit)) throw error;
  }
}

/** The parts that one indexed field can have. */
export class FieldType {
  /** @param {Form} form */
  constructor(form) {
    const forms = alternatives(form).filter((it) => it.type !== "null");
    /** @type {Set<string | undefined>} Undefined stands for any. */
    this.words = new Set(forms.map((it) => it.type));
    this.isDate = forms[0]?.format === "date-time";
    this.want = this.isDate ? "a Date" : `the type ${[...this.words].join(" or ")}`;
  }

  /**
   * The part or the Date that it stands for, or undefined if it does not fit.
   * @param {unknown} part
   * @param {boolean} isBound Rows need not be equal to it.
   */
  fitted(part, isBound) {
    if (part === null || this.words.has(undefined)) return part;
    if (!this.words.has(WORDS.get(typeof part) ?? typeof part)) return undefined;
    if (!this.isDate || typeof part !== "string") return part;
    return isBound && beginsTime(part) ? part : timeOf(part);
  }

  /** Encodes a part or a bound. A declared Date gets the nine decimals that all SDKs write. @param {unknown} part */
  encode(part) {
    return encodedPart(this.isDate && typeof part === "string" ? part.replace(/(?<=\.\d{3})Z/, "000000Z") : part);
  }
}
