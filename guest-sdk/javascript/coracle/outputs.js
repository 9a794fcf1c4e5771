// Checks results and events against their declared types in unit tests, as a node does.

/** @import { Described } from "./described.js" */
/** @import { Method } from "./methods.js" */

/**
 * Returns the type to check a result against. Null is not enforced, as it may be inferred from the source.
 * @type {(method: Method) => Described}
 */
export const resultType = ({ kind, result }) => (kind === "timer" || result.type === "null" ? {} : result);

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

/** @type {(type: Described, key: string) => Described} Returns the type of an item or member. */
export function partOf({ properties = {}, prefixItems = [], items, additionalProperties }, key) {
  if (Object.hasOwn(properties, key)) return properties[key];
  return prefixItems[Number(key)] ?? items ?? additionalProperties ?? {};
}

/**
 * Returns the expected type if the value does not match. Children are not checked.
 * @type {(type: Described, json: any) => string | undefined}
 */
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
