// What a Standard Schema says of itself, in the part of JSON Schema that the host knows.

import { isPlain } from "./bare.js";
import { titles } from "./classes.js";

/** @import { Described } from "./described.js" */
/** @typedef {"input" | "output"} Side */

/** The formats for which generated clients have types. */
const FORMATS = ["date-time", "date", "duration", "uuid", "byte", "bigint"];

/** How often schemas may lie within sets, maps and references. Recursion ends there, and is anything. */
const MAX_NESTING = 8;

export const TIME = { type: "string", format: "date-time", "x-fraction-digits": 3 };

/** @type {(side: Side) => object} */
const whole = (side) => ({ type: side === "input" ? ["integer", "string"] : "integer", format: "bigint" });

/** @type {(schema: any, side: Side) => Described} */
export function standardDescribed(schema, side) {
  const json = jsonOf(schema, side, []);
  return reduced(json, json, []);
}

/**
 * Libraries give up at the first part that JSON Schema has no word for, unless they are told what to do.
 * @type {(schema: any, side: Side, outer: unknown[]) => any}
 */
function jsonOf(schema, side, outer) {
  if (outer.includes(schema) || outer.length > MAX_NESTING) return {};
  /** @type {(part: unknown) => Described} */
  const inner = (part) => {
    const json = jsonOf(part, side, [...outer, schema]);
    return reduced(json, json, []);
  };
  /** @type {Record<string, object>} */
  const options = {
    zod: { unrepresentable: "any", override: (/** @type {any} */ it) => Object.assign(it.jsonSchema, ofZod(it.zodSchema, side, inner)) },
    valibot: { errorMode: "ignore", overrideSchema: (/** @type {any} */ it) => (it.valibotSchema.type === "date" ? TIME : undefined) },
    arktype: { fallback: { date: () => TIME, default: (/** @type {any} */ it) => it.base } },
  };
  try {
    const { jsonSchema, vendor } = schema["~standard"];
    return jsonSchema[side]({ target: "draft-2020-12", libraryOptions: options[vendor] });
  } catch {
    // The schema cannot say what it takes, so only the machine checks.
    return {};
  }
}

/**
 * Describes a part that zod leaves open, as the SDK reads and writes it.
 * @type {(schema: any, side: Side, inner: (part: unknown) => Described) => object | undefined}
 */
function ofZod(schema, side, inner) {
  const { def, bag } = schema._zod;
  switch (def.type) {
    case "date":
      return TIME;
    case "bigint":
      return whole(side);
    case "set":
      return { type: "array", items: inner(def.valueType), "x-set": true };
    case "map": {
      const keys = inner(def.keyType);
      // With other keys it is a list of pairs, unless it is empty.
      if (keys.type !== "string" || def.keyType._zod.def.type === "date") return {};
      return { type: "object", additionalProperties: inner(def.valueType), "x-keys": keys };
    }
    case "custom":
      return bag.Class === Uint8Array ? { type: "string", format: "byte" } : {};
    case "enum":
      return titles.has(schema) ? { title: titles.get(schema) } : {};
  }
}

/**
 * Leaves out what the host does not know. That takes more values, never fewer.
 * @param {any} schema
 * @param {any} root Where its references lead from.
 * @param {string[]} followed The references on the way to it.
 * @returns {Described}
 */
function reduced(schema, root, followed) {
  if (!isPlain(schema)) return {};
  const { $ref: reference, type, title, minimum, maximum, items, prefixItems, properties, required, additionalProperties: others } = schema;
  if (typeof reference === "string") {
    if (followed.includes(reference) || followed.length > MAX_NESTING || reference === "#") return {};
    const target = reference.split("/").slice(1).reduce((outer, key) => outer?.[key], root);
    return reduced(target, root, [...followed, reference]);
  }
  /** @type {(part: unknown) => Described} */
  const inner = (part) => reduced(part, root, followed);
  if (Array.isArray(type)) return { anyOf: type.map((type) => inner({ ...schema, type })) };
  const format = schema.contentEncoding === "base64" ? "byte" : schema.format;
  return {
    type,
    title,
    format: FORMATS.includes(format) ? format : undefined,
    enum: "const" in schema ? [schema.const] : schema.enum,
    anyOf: (schema.anyOf ?? schema.oneOf)?.map(inner),
    minimum: typeof minimum === "number" ? minimum : undefined,
    maximum: typeof maximum === "number" ? maximum : undefined,
    // A tuple of JSON Schema may be shorter or longer than its items.
    items: items && !prefixItems ? inner(items) : undefined,
    properties: properties && Object.fromEntries(Object.entries(properties).map(([name, it]) => [name, inner(it)])),
    required,
    additionalProperties: others && !schema.patternProperties ? inner(others) : undefined,
    "x-keys": schema["x-keys"],
    "x-set": schema["x-set"],
  };
}
