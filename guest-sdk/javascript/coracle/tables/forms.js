// Helpers for row types in JSON Schema form, as stored in the schema and the catalog.

import { isPlain } from "../bare.js";

/**
 * `x-optional` marks a field that a row may lack. A field that merely has a default is always written.
 * @typedef {{
 *   type?: string, title?: string, format?: string, enum?: unknown[], anyOf?: Form[], items?: Form, prefixItems?:
 *   Form[],
 *   properties?: Record<string, Form>, required?: string[], additionalProperties?: Form, propertyNames?: Form,
 *   "x-optional"?: boolean, "x-opaque"?: boolean, minimum?: number, maximum?: number,
 * }} Form
 */

const IGNORED = ["title", "description", "doc", "x-enum-varnames", "x-reader"];

/** The keywords whose lists are unordered. */
const SETS = ["required", "enum", "anyOf"];

/** @type {(value: any, member?: string) => string} Returns a canonical string, which is the same for equal types. */
export function canonical(value, member = "") {
  if (Array.isArray(value)) {
    const items = value.map((item) => canonical(item));
    return `[${SETS.includes(member) ? items.sort() : items}]`;
  }
  if (!isPlain(value)) return JSON.stringify(value);
  const areFields = member === "properties";
  const present = Object.keys(value).filter((name) => value[name] !== undefined);
  const names = areFields ? present : present.filter((name) => !IGNORED.includes(name));
  return `{${names.sort().map((name) => JSON.stringify(name) + canonical(value[name], areFields ? "" : name))}}`;
}

/** @type {(value: unknown) => string} */
const kindOf = (value) => (value === null ? "null" : Number.isInteger(value) ? "integer" : typeof value);

/** @type {(form: Form) => Form[]} */
export const alternatives = (form) =>
  form.anyOf?.flatMap(alternatives) ?? form.enum?.map((value) => ({ type: kindOf(value), enum: [value] })) ?? [form];

/** @type {(form: Form, field: string) => boolean} True if the field always holds a primitive value. */
export const hasPlainField = ({ properties = {}, required }, field) =>
  Boolean(required?.includes(field) && properties[field].type && !properties[field].format);
