// Determines which rows and row types can be stored as plain JSON.

import { isPlain } from "../bare.js";
import { isJsonNumber } from "../survey.js";
import { Integer } from "../types.js";

/** @import { Type } from "../types.js" */

/** The maximum depth to check. A deeper value may be cyclic, and is left to save.js. */
const MAX_PLAIN_DEPTH = 32;

const isEnumerable = Object.prototype.propertyIsEnumerable;

/**
 * Returns whether a value matches its type and survives a JSON round trip.
 * @type {(value: any, type: Type | undefined, depth: number) => boolean}
 */
export function isJson(value, type, depth) {
  if (type?.kind === "nullable") return value === null || isJson(value, type.parts?.[0], depth);
  if (type && !type.holds(value)) return false;
  const kind = typeof value;
  if (kind === "number") return isJsonNumber(value);
  if (kind === "string" || kind === "boolean" || value === null) return true;
  if (kind !== "object" || depth > MAX_PLAIN_DEPTH) return false;
  if (Object.getPrototypeOf(value) === Array.prototype) {
    for (let at = 0; at < value.length; at++) if (!isJson(value[at], type?.item, depth + 1)) return false;
    return Object.keys(value).length === value.length;
  }
  if (!isPlain(value)) return false;
  for (const name of type?.fields?.keys() ?? []) {
    // JSON omits a field that is not enumerable, although the type check and the indexes see it.
    if (!isEnumerable.call(value, name) && value[name] !== undefined && Object.hasOwn(value, name)) return false;
  }
  for (const name in value) {
    // A name that starts with "~" may need escaping, to distinguish it from a type tag such as "~#int".
    if (name[0] === "~") return false;
    const field = type?.fields?.get(name);
    if (isJson(value[name], field ? field.type : type?.item, depth + 1)) continue;
    if (!field?.isOptional || value[name] !== undefined) return false;
  }
  return true;
}

/** @type {(type: Type | undefined) => boolean} */
export function isPrimitiveType(type) {
  if (type?.kind === "nullable") return isPrimitiveType(type.parts?.[0]);
  return type?.values !== undefined || [String, Boolean, Integer, Number].includes(type?.declared);
}

/** @type {(type: Type | undefined) => boolean} True if a stored value without tags needs no conversion or check. */
export function isJsonType(type) {
  if (type?.kind === "list") return isJsonType(type.item);
  if (type?.parts) return type.parts.every(isJsonType);
  if (type?.fields) return !type.isOpen && [...type.fields.values()].every((field) => isJsonType(field.type));
  return isPrimitiveType(type);
}
