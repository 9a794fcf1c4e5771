// Converts declared types to the subset of JSON Schema that the host supports.

import { titles } from "./classes.js";
import { takesAbsence } from "./schema.js";
import { TIME, standardDescribed } from "./standard.js";
import { Integer, OTHERS } from "./types.js";

/** @import { Classes } from "./classes.js" */
/** @import { Type } from "./types.js" */

/**
 * @typedef {object} Keywords
 * @property {string} [type]
 * @property {string} [title]
 * @property {string} [format]
 * @property {unknown[]} [enum]
 * @property {Described[]} [anyOf]
 * @property {number} [minimum]
 * @property {number} [maximum]
 * @property {Described} [items]
 * @property {Described[]} [prefixItems]
 * @property {Record<string, Described>} [properties]
 * @property {string[]} [required]
 * @property {Described} [additionalProperties]
 */

/** @typedef {Keywords & { "x-keys"?: Described, "x-set"?: boolean }} Described */

const PRIMITIVES = new Map(
  /** @type {[unknown, Described][]} */ ([
    [String, { type: "string" }],
    [Boolean, { type: "boolean" }],
    [Number, { type: "number" }],
    [Integer, { type: "integer", minimum: Number.MIN_SAFE_INTEGER, maximum: Number.MAX_SAFE_INTEGER }],
    [BigInt, { type: "integer", format: "bigint" }],
    [Date, TIME],
    [Uint8Array, { type: "string", format: "byte" }],
  ]),
);

/**
 * @param {Type | undefined} type
 * @param {"input" | "output"} side Whether the machine receives or returns the value.
 * @param {Classes} classes
 * @param {unknown[]} outer The enclosing classes, to detect recursion.
 * @returns {Described}
 */
export function described(type, side, classes, outer = []) {
  /** @type {(part: Type | undefined) => Described} */
  const inner = (part) => described(part, side, classes, type?.kind === "class" ? [...outer, type.declared] : outer);
  /** @type {(title: string | undefined, fields: [string, { type?: Type, isOptional: boolean }][]) => Described} */
  const record = (title, fields) => ({
    type: "object",
    title,
    properties: Object.fromEntries(fields.map(([name, field]) => [name, inner(field.type)])),
    required: fields.filter(([, field]) => !field.isOptional && !hasDefault(field.type, side)).map(([name]) => name),
  });

  switch (type?.kind) {
    case "value":
      if (type.declared === BigInt && side === "input") {
        return { anyOf: ["integer", "string"].map((type) => ({ type, format: "bigint" })) };
      }
      return PRIMITIVES.get(type.declared) ?? {};
    case "check":
      return { title: type.values && titles.get(type.declared), enum: type.values };
    case "list":
      return { type: "array", items: inner(type.item) };
    case "set":
      return { type: "array", items: inner(type.item), "x-set": true };
    case "tuple":
      return { type: "array", prefixItems: type.parts?.map(inner) };
    case "nullable":
      return { anyOf: [inner(type.parts?.[0]), { type: "null" }] };
    case "map": {
      // A map with other keys has no fixed JSON type: it is a list of pairs, or an object if it is empty.
      const isObject = type.key?.values || [String, Integer, Number, BigInt].includes(type.key?.declared);
      if (!isObject) return {};
      const keys = type.key?.declared === String ? undefined : described(type.key, "output", classes);
      return { type: "object", additionalProperties: inner(type.item), "x-keys": keys };
    }
    case "shape": {
      const others = type.isOpen ? inner(type.item) : undefined;
      return { ...record(titles.get(type.declared), [...(type.fields ?? [])]), additionalProperties: others };
    }
    case "class": {
      if (classes.isHooked(type.declared) || outer.includes(type.declared)) return {};
      if (side === "output" && "toJSON" in type.declared.prototype) return {};
      const layout = classes.layout(type.declared);
      /** @type {(name: string) => boolean} */
      const isOptional = (name) =>
        layout.optional.has(name) || (side === "input" && !!layout.fields.get(name) && !!layout.firstValue(name));
      const typed = [...layout.types].filter(([name]) => name !== OTHERS && (side === "input" || name[0] !== "#"));
      return record(
        layout.name.replace(/.*:/, ""),
        typed.map(([name, type]) => [name, { type, isOptional: isOptional(name) }]),
      );
    }
    case "schema":
      return standardDescribed(type.declared, side);
    default:
      return {};
  }
}

/** @type {(type: Type | undefined, side: string) => boolean} */
const hasDefault = (type, side) => side === "input" && type?.kind === "schema" && takesAbsence(type.declared);
