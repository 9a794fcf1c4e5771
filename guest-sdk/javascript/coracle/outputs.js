// Checks results and events against their declared types, as `coracle test` does.

import { parseExact } from "./bare.js";

/** @import { Described } from "./described.js" */
/** @import { Method } from "./methods.js" */

/** A node checks one in so many results. The period is prime, so that alternating calls all get a turn. */
export const SAMPLE_PERIOD = 251;
const MAX_SAMPLED_CHARACTERS = 4096;

/** @type {WeakSet<Method>} */
const mistyped = new WeakSet();

/** @type {(method: Method) => Described} A result of null may be only a guess from the method's source. */
export const resultType = ({ kind, result }) => (kind === "timer" || result.type === "null" ? {} : result);

/**
 * Failing the call instead would break the existing clients that read the value as it is.
 * @type {(method: Method, json: string) => void}
 */
export function warnIfMistyped(method, json) {
  if (json.length > MAX_SAMPLED_CHARACTERS || mistyped.has(method)) return;
  try {
    checkedOutput(resultType(method), parseExact(json), "result");
  } catch (error) {
    mistyped.add(method);
    console.warn(`${method.name}: ${error}`);
  }
}

/** @type {(json: unknown) => string} */
function shown(json) {
  if (json !== null && typeof json === "object") return Array.isArray(json) ? "an array" : "an object";
  return typeof json === "string" ? `'${json}'` : String(json);
}

/**
 * Returns the parsed JSON, or throws a TypeError that names the field which a client could not read.
 * @type {(type: Described, json: unknown, name: string) => unknown}
 */
export function checkedOutput(type, json, name) {
  const wrong = mismatch(type, json, name);
  if (wrong) throw new TypeError(`${wrong}: convert the value, or change the type`);
  return json;
}

/** @type {(type: Described, json: any, path: string) => string | undefined} */
export function mismatch(type, json, path) {
  if (type.anyOf?.length) {
    const mismatches = type.anyOf.map((option) => mismatch(option, json, path));
    if (mismatches.every(Boolean)) return mismatches[0];
  }
  const wanted = unmet(type, json);
  if (wanted) return `${path} is ${shown(json)}, but is declared as ${wanted}`;
  if (json === null || typeof json !== "object") return undefined;
  const missing = type.required?.find((name) => !Object.hasOwn(json, name));
  if (missing) return `${path}.${missing} is missing`;
  for (const [key, item] of Object.entries(json)) {
    const wrong = mismatch(partOf(type, key), item, Array.isArray(json) ? `${path}[${key}]` : `${path}.${key}`);
    if (wrong) return wrong;
  }
}

/** @type {(type: Described, key: string) => Described} The type of an item or member. */
export function partOf({ properties = {}, prefixItems = [], items, additionalProperties }, key) {
  if (Object.hasOwn(properties, key)) return properties[key];
  return prefixItems[Number(key)] ?? items ?? additionalProperties ?? {};
}

/** @type {(type: Described, json: any) => string | undefined} Looks at the value itself, but not at its parts. */
function unmet(type, json) {
  if (type.type && !kindsOf(json).includes(type.type)) return type.type;
  if (type.enum && !type.enum.includes(json)) return `one of ${type.enum.map(shown).join(", ")}`;
  const length = type.prefixItems?.length;
  if (length && json.length !== length) return `a tuple of ${length} items`;
}

/** @type {(json: unknown) => string[]} */
function kindsOf(json) {
  if (typeof json === "bigint" || Number.isInteger(json)) return ["integer", "number"];
  if (json === null) return ["null"];
  return [Array.isArray(json) ? "array" : typeof json];
}
