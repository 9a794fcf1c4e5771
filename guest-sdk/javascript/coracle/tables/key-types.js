// The types that a key can have, and their conversion to the strings, integers, booleans and bytes that are stored.

import { Integer } from "../types.js";
import { END, decodedParts, encodedPart, shown } from "./keys.js";

/** @import { Type } from "../types.js" */

/** The catalog's names for the types of a key's parts. */
const KINDS = new Map()
  .set(String, "string")
  .set(Integer, "integer")
  .set(BigInt, "integer")
  .set(Boolean, "boolean")
  .set(Uint8Array, "bytes")
  .set(Date, "instant");

const SUPPORTED = "String, Integer, BigInt, Boolean, Uint8Array, Date, a oneOf() of strings or of integers";

/** Added to a negative year, so that earlier years sort first. */
const YEAR_BIAS = 1e12;

/** @type {(type: Type | undefined) => string} */
function kindOf(type) {
  if (type?.values?.every((value) => typeof value === "string")) return "string";
  return type?.values?.every(Integer) ? "integer" : KINDS.get(type?.declared);
}

/** @type {(number: number, length: number) => string} */
const padded = (number, length) => String(number).padStart(length, "0");

/** @type {(date: Date) => string} Returns the text that all SDKs store for a time. It sorts chronologically. */
export function instantText(date) {
  const year = date.getUTCFullYear();
  const rest = `${date.toISOString().slice(-"-01-01T00:00:00.000Z".length, -1)}000000Z`;
  if (year < 0) return `-${padded(YEAR_BIAS + year, 12)}${rest}`;
  return (year > 9999 ? `:${padded(year, 12)}` : padded(year, 4)) + rest;
}

/** @type {(text: string) => Date | undefined} Undefined unless a Date can hold the time exactly. */
function parseInstant(text) {
  const [, sign, digits, rest] = /^([-:]?)(\d+)(-.*\.\d{3})0{6}Z$/.exec(text) ?? [];
  if (!rest) return undefined;
  const year = sign === "-" ? `-${padded(YEAR_BIAS - Number(digits), 6)}` : `+${padded(Number(digits), 6)}`;
  const date = new Date(`${year}${rest}Z`);
  return isNaN(+date) ? undefined : date;
}

/** Validates, encodes and decodes the keys of one table. */
export class KeyType {
  /** @param {string} table @param {Type | undefined} type @param {string[]} faults */
  constructor(table, type, faults) {
    this.table = table;
    this.isTuple = type?.kind === "tuple";
    this.parts = /** @type {Type[]} */ (this.isTuple ? type?.parts : [type]);
    this.kinds = this.parts.map(kindOf);
    this.isText = type?.declared === String || type?.declared === Uint8Array;
    /** The host's decoded keys need no conversion. */
    this.isJson = this.parts.every((part) => [String, Integer, Boolean].includes(part?.declared));
    this.isJson &&= !this.isTuple || this.parts.length > 1;
    if (this.kinds.length === 0 || !this.kinds.every(Boolean)) {
      faults.push(`the key of the table ${table} must be ${SUPPORTED}, or a tuple() of these`);
    }
  }

  /** @param {unknown} key */
  encode(key) {
    if (!this.isTuple) return this.#part(key, 0);
    if (Array.isArray(key) && key.length === this.parts.length) return this.bound(key);
    throw new TypeError(`a key of the table ${this.table} must be a list of ${this.parts.length}, not ${shown(key)}`);
  }

  /** @param {unknown} first A key, or its first parts. */
  bound(first) {
    return (Array.isArray(first) ? first : [first]).map((part, at) => this.#part(part, at)).join("");
  }

  /** @param {unknown} prefix The start of a string or bytes key, or else whole parts. */
  prefix(prefix) {
    const encoded = this.bound(prefix);
    return this.isText && !Array.isArray(prefix) ? encoded.slice(0, -END.length) : encoded;
  }

  /** @param {unknown} part @param {number} at */
  #part(part, at) {
    const type = this.parts[at];
    if (this.isJson && type?.holds(part)) return encodedPart(part);
    const isDate = part instanceof Date;
    const isInvalid = isDate && isNaN(+part);
    if (type?.holds(part) && !isInvalid) return encodedPart(isDate ? instantText(part) : part);
    const given = isInvalid ? "an invalid Date" : shown(part);
    const wanted = this.kinds[at] === "instant" ? "a Date" : (type?.want ?? "fewer parts");
    throw new TypeError(`a key of the table ${this.table} has ${given}: expected ${wanted}`);
  }

  /** @param {string} key */
  decode(key) {
    const parts = decodedParts(key).map((stored, at) => {
      const type = this.parts[at];
      let value = stored;
      if (this.kinds[at] === "instant") value = parseInstant(String(stored));
      else if (typeof stored === "bigint" && type.declared !== BigInt) value = Number(stored);
      if (type.holds(value)) return value;
      const remedy = type.declared === Integer ? "the type BigInt" : "the type that it was stored with";
      throw new RangeError(`the table ${this.table} has the key ${shown(stored)}, which needs ${remedy}`);
    });
    return this.isTuple ? parts : parts[0];
  }
}
