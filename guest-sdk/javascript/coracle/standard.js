// Converts a Standard Schema to the subset of JSON Schema that the host supports.

import { isPlain } from "./bare.js";
import { titles } from "./classes.js";

/** @import { Described } from "./described.js" */
/** @typedef {"input" | "output"} Side */

/** The formats for which generated clients have types. */
const FORMATS = ["date-time", "date", "duration", "uuid", "byte", "bigint"];

/** The maximum nesting of sets, maps and references. Deeper schemas are described as accepting any value. */
const MAX_NESTING = 8;

export const TIME = { type: "string", format: "date-time", "x-fraction-digits": 3 };

/** @type {(side: Side) => object} */
const bigIntSchema = (side) => ({ type: side === "input" ? ["integer", "string"] : "integer", format: "bigint" });

/** @type {(schema: any, side: Side) => Described} */
export function standardDescribed(schema, side) {
  const json = jsonOf(schema, side, []);
  return toHostSchema(json, json, []);
}

/**
 * Returns a library's JSON Schema. The options keep the library from failing on types that JSON Schema lacks.
 * @type {(schema: any, side: Side, outer: unknown[]) => any}
 */
function jsonOf(schema, side, outer) {
  if (outer.includes(schema) || outer.length > MAX_NESTING) return {};
  /** @type {(part: unknown) => Described} */
  const inner = (part) => {
    const json = jsonOf(part, side, [...outer, schema]);
    return toHostSchema(json, json, []);
  };
  /** @type {Record<string, object>} */
  const options = {
    zod: {
      unrepresentable: "any",
      override: (/** @type {any} */ context) =>
        Object.assign(context.jsonSchema, describeZodType(context.zodSchema, side, inner)),
    },
    valibot: {
      errorMode: "ignore",
      overrideSchema: (/** @type {any} */ context) => (context.valibotSchema.type === "date" ? TIME : undefined),
    },
    arktype: { fallback: { date: () => TIME, default: (/** @type {any} */ context) => context.base } },
  };
  try {
    const { jsonSchema, vendor } = schema["~standard"];
    return jsonSchema[side]({ target: "draft-2020-12", libraryOptions: options[vendor] });
  } catch {
    // The schema cannot describe itself, so only the machine validates the value.
    return {};
  }
}

/**
 * Describes a part that zod leaves open, as the SDK reads and writes it.
 * @type {(schema: any, side: Side, inner: (part: unknown) => Described) => object | undefined}
 */
function describeZodType(schema, side, inner) {
  const { def, bag } = schema._zod;
  switch (def.type) {
    case "date":
      return TIME;
    case "bigint":
      return bigIntSchema(side);
    case "set":
      return { type: "array", items: inner(def.valueType), "x-set": true };
    case "map": {
      const keys = inner(def.keyType);
      // A map with other keys has no fixed JSON type: it is a list of pairs, or an object if it is empty.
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
 * Removes the keywords that the host does not support. The result may accept more values, but never fewer.
 * @param {any} schema
 * @param {any} root The document against which references are resolved.
 * @param {string[]} followed The references followed so far.
 * @returns {Described}
 */
function toHostSchema(schema, root, followed) {
  if (!isPlain(schema)) return {};
  const {
    $ref: reference,
    type,
    title,
    minimum,
    maximum,
    items,
    prefixItems,
    properties,
    required,
    additionalProperties: others,
  } = schema;
  if (typeof reference === "string") {
    if (followed.includes(reference) || followed.length > MAX_NESTING || reference === "#") return {};
    const target = reference
      .split("/")
      .slice(1)
      .reduce((outer, key) => outer?.[key], root);
    return toHostSchema(target, root, [...followed, reference]);
  }
  /** @type {(part: unknown) => Described} */
  const inner = (part) => toHostSchema(part, root, followed);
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
    properties:
      properties && Object.fromEntries(Object.entries(properties).map(([name, property]) => [name, inner(property)])),
    required,
    additionalProperties: others && !schema.patternProperties ? inner(others) : undefined,
    "x-keys": schema["x-keys"],
    "x-set": schema["x-set"],
  };
}
