// Validates arguments with a Standard Schema (https://standardschema.dev), such as a zod or valibot schema.

import { Misfit, bytesArgument, dateArgument, define, isPlain, parseExact, toBigInt, tooLarge } from "./bare.js";
import { Eventual } from "./promise.js";

/** The maximum number of extra validations per command for detecting unknown fields. */
const MAX_PROBES = 64;

/** A sentinel that a schema for JSON accepts only if it accepts every value. */
const PROBE = Object.freeze(Object.create(null, { probe: { value: Symbol("probe"), enumerable: true } }));

/** @type {(schema: any, input: unknown) => any} */
function validate(schema, input) {
  const result = schema["~standard"].validate(input);
  return result instanceof Eventual ? Eventual.settled(result) : result;
}

/** The maximum number of conversion rounds. A schema checks the items of a set or map only after its conversion. */
const MAX_ROUNDS = 8;

/** The conversions from JSON to other types, keyed by the type name that schemas report. */
const CONVERSIONS = new Map(
  /** @type {[string, (bare: any) => unknown][]} */ ([
    ["date", dateArgument],
    ["bigint", toBigInt],
    ["uint8array", bytesArgument],
    ["set", (bare) => (Array.isArray(bare) ? new Set(bare) : bare)],
    ["map", (bare) => (isPlain(bare) ? new Map(Object.entries(bare)) : bare)],
  ]),
);

/**
 * Converts the values for which a schema expected a type such as `Date`. Returns whether anything changed.
 * @type {(root: { value: unknown }, issues: any[], outer: unknown[]) => boolean}
 */
function convertForIssues(root, issues, outer) {
  let hasChanged = false;
  /** @type {Map<Set<unknown> | Map<unknown, unknown>, Map<unknown, unknown>>} New items of sets and keys of maps. */
  const renamed = new Map();
  for (const { expected, path = [], errors } of issues) {
    const steps = [...outer, ...Array.from(path, (/** @type {any} */ step) => step?.key ?? step)];
    // `errors` lists the alternatives of a union. Only the first applicable conversion is made.
    if (
      Array.isArray(errors) &&
      errors.some((issues) => Array.isArray(issues) && convertForIssues(root, issues, steps))
    ) {
      hasChanged = true;
    }
    const convert = CONVERSIONS.get(String(expected).toLowerCase().replace(/^an? /, ""));
    const last = path.at(-1);
    if (convert && (last?.type === "set" || (last?.type === "map" && last.origin === "key"))) {
      const bare = last.type === "set" ? last.value : last.key;
      const value = tryConvert(convert, bare);
      if (value !== bare) renamed.set(last.input, (renamed.get(last.input) ?? new Map()).set(bare, value));
      continue;
    }
    const key = steps.pop();
    /** @type {(holder: any, key: any) => any} */
    const part = (holder, key) =>
      holder instanceof Map ? holder.get(key) : Object.hasOwn(Object(holder), key) ? holder[key] : undefined;
    // In valibot, a step into a set has the item in place of a key.
    const holder = steps.reduce((holder, step) => (step?.type === "set" ? step.value : part(holder, step)), root);
    const bare = part(holder, key);
    if (!convert || bare === undefined) continue;
    try {
      // The issues of a set's items have the path of the set.
      const value = bare instanceof Set ? new Set(Array.from(bare, convert)) : convert(bare);
      if (holder instanceof Map) holder.set(key, value);
      else holder[key] = value;
      hasChanged ||= value !== bare;
    } catch (error) {
      // The next validation reports the invalid value.
      if (!(error instanceof Misfit)) throw error;
    }
  }
  renamed.forEach(replaceKeys);
  return hasChanged || renamed.size > 0;
}

/** @type {(replacements: Map<unknown, unknown>, collection: Set<unknown> | Map<unknown, unknown>) => void} */
function replaceKeys(replacements, collection) {
  // All entries are inserted again, so that they keep their order.
  const entries = [...collection.entries()];
  collection.clear();
  for (const [key, item] of entries) {
    if (collection instanceof Set) collection.add(replacements.get(key) ?? key);
    else collection.set(replacements.get(key) ?? key, item);
  }
}

/**
 * Converts a value. An invalid value is returned unchanged, for the schema to report.
 * @type {(convert: (bare: any) => unknown, bare: unknown) => unknown}
 */
function tryConvert(convert, bare) {
  try {
    return convert(bare);
  } catch (error) {
    if (error instanceof Misfit || error instanceof SyntaxError) return bare;
    throw error;
  }
}

/** The names in zod of the valibot types that are named differently. @type {Record<string, string>} */
const ZOD_TYPES = { instance: "custom", variant: "union", intersect: "intersection" };

/** Returns the structure of a zod or valibot schema in zod's form, or undefined. @type {(schema: any) => any} */
function structureOf(schema) {
  if (schema?._zod || schema?.["~standard"]?.vendor !== "valibot") return schema?._zod;
  const { type, item: element, items, rest, key: keyType, value: valueType, entries: shape, options } = schema;
  const parts = { element, items, rest, catchall: rest, keyType, valueType, shape, options, values: [schema.literal] };
  return {
    def: { ...parts, type: shape ? "object" : items ? "tuple" : (ZOD_TYPES[type] ?? type) },
    bag: { Class: schema.class },
    // A lazy schema that inspects its input has no fixed structure.
    innerType: schema.getter?.length === 0 ? schema.getter() : schema.wrapped,
  };
}

/** The maximum number of parts to search for a fallback. A lazy schema can have infinitely many. */
const MAX_PARTS = 256;

/** @type {WeakMap<object, boolean>} */
const fallbackCache = new WeakMap();

/** Returns whether a part of a schema may replace an invalid value without reporting it. @param {object} root */
function mayHaveFallback(root) {
  if (!fallbackCache.has(root)) fallbackCache.set(root, searchForFallback(root));
  return fallbackCache.get(root);
}

/** @param {object} root */
function searchForFallback(root) {
  const schemas = new Set([root]);
  for (const schema of schemas) {
    const { def, innerType } = structureOf(schema) ?? {};
    if (!def) continue;
    if (def.type === "catch" || "fallback" in schema || schemas.size > MAX_PARTS) return true;
    const { element, items, rest, catchall, keyType, valueType, options, left, right } = def;
    const parts = [element, items, rest, catchall, keyType, valueType, options, left, right, def.in, def.innerType];
    for (const part of [...parts, innerType, Object.values(def.shape ?? {})].flat()) if (part) schemas.add(part);
  }
  return false;
}

/**
 * Returns a copy of a value, converted to the types that a schema expects. The schema is walked directly, because
 * zod's issues do not identify a map's key, a set's item or a union's alternative.
 * @type {(schema: any, bare: any) => unknown}
 */
function adapt(schema, bare) {
  const { def, bag, innerType } = structureOf(schema) ?? {};
  if (!def) return bare;
  switch (def.type) {
    case "date":
      return def.coerce ? bare : tryConvert(dateArgument, bare);
    case "bigint":
      return tryConvert(toBigInt, bare);
    case "literal":
      return def.values.includes(bare) || typeof def.values[0] !== "bigint" ? bare : tryConvert(toBigInt, bare);
    case "custom":
      return bag.Class === Uint8Array ? tryConvert(bytesArgument, bare) : bare;
    case "array":
    case "tuple":
      return Array.isArray(bare)
        ? bare.map((item, at) => adapt(def.element ?? def.items[at] ?? def.rest, item))
        : bare;
    case "set":
      return Array.isArray(bare) ? new Set(bare.map((item) => adapt(def.valueType, item))) : bare;
    case "map":
      return adaptMap(def, bare);
    case "object":
    case "record":
      if (!isPlain(bare)) return bare;
      return Object.fromEntries(
        Object.entries(bare).map(([key, item]) => [key, adapt(def.valueType ?? def.shape[key] ?? def.catchall, item)]),
      );
    case "union":
      return adaptToUnion(schema, bare);
    case "intersection":
      for (const part of def.options ?? [def.left, def.right]) bare = adapt(part, bare);
      return bare;
    default:
      return adapt(def.in ?? def.innerType ?? innerType, bare);
  }
}

/** @type {(def: { keyType: unknown, valueType: unknown }, bare: any) => unknown} */
function adaptMap({ keyType, valueType }, bare) {
  /** @type {(text: string) => unknown} Numeric keys arrive as strings in a JSON object. */
  const keyOf = (text) => (validate(keyType, adapt(keyType, text)).issues ? tryConvert(parseExact, text) : text);
  const pairs = isPlain(bare) ? Object.entries(bare).map(([key, item]) => [keyOf(key), item]) : bare;
  if (!Array.isArray(pairs) || !pairs.every((pair) => Array.isArray(pair) && pair.length === 2)) return bare;
  return new Map(pairs.map(([key, item]) => [adapt(keyType, key), adapt(valueType, item)]));
}

/** @type {(union: any, bare: any) => unknown} */
function adaptToUnion(union, bare) {
  const { options, discriminator: name } = structureOf(union).def;
  if (name) {
    return adapt(
      options.find((/** @type {any} */ option) => option._zod.propValues?.[name]?.has(bare?.[name])),
      bare,
    );
  }
  const accepting = options.find((/** @type {object} */ option) => !validate(option, bare).issues);
  if (accepting) return mayHaveFallback(accepting) ? adapt(accepting, bare) : bare;
  for (const option of options) {
    const value = adapt(option, bare);
    if (!validate(option, value).issues) return value;
  }
  return bare;
}

/** @type {(schema: unknown) => boolean} */
export const takesAbsence = (schema) => !validate(schema, undefined).issues;

/**
 * Returns a schema's output. Throws a Misfit if the schema rejects the value, rounds an integer or ignores a field.
 * @param {any} schema
 * @param {unknown} bare
 * @param {boolean} isOpen The author allows unknown fields.
 */
export function validated(schema, bare, isOpen) {
  // A fallback would hide the issues that otherwise trigger a conversion.
  const given = { value: mayHaveFallback(schema) ? adapt(schema, bare) : bare };
  let result = validate(schema, given.value);
  if (result.issues && schema._zod) result = validate(schema, (given.value = adapt(schema, bare)));
  for (
    let round = 0;
    result.issues && round < MAX_ROUNDS && convertForIssues(given, result.issues, ["value"]);
    round++
  ) {
    result = validate(schema, given.value);
  }
  // In a plugin, every promise is an `Eventual`.
  if (result instanceof Promise) {
    throw new TypeError("a harness cannot wait for a schema: move its async check into the method");
  }
  const { issues, value } = result;
  const input = given.value;
  if (issues) {
    /** @type {(issue: { message: string, path?: any[] }) => string} */
    const formatIssue = ({ message, path = [] }) => {
      const named = path.filter((step) => step?.key !== null);
      return [...named.map((step) => String(step?.key ?? step)), message].join(": ");
    };
    throw new Misfit(issues.map(formatIssue).join("; "));
  }
  /** @type {Suspect[]} */
  const lost = [];
  compare(input, value, "", lost);
  if (lost.length === 0) return value;
  const probed = new Set();
  for (const suspect of lost) {
    const kind = suspect.path.replace(/\b\d+: /g, "");
    if (isOpen || probed.has(kind) || probed.size >= MAX_PROBES) continue;
    probed.add(kind);
    if (isIgnored(schema, input, suspect)) throw new Misfit(`${suspect.path}unknown field`, true);
  }
  return value;
}

/** @typedef {{ holder: any, key: string, path: string }} Suspect A field that is not in the output. */

/** @type {(input: any, output: any, path: string, lost: Suspect[]) => void} */
function compare(input, output, path, lost) {
  if (typeof input === "bigint" && typeof output === "number") throw new Misfit(path + tooLarge(input).reason, true);
  if (input === output || typeof input !== "object" || input === null || input instanceof Uint8Array) return;
  if (input instanceof Map || input instanceof Set) {
    const isAlike = (output instanceof Map || output instanceof Set) && output.size === input.size;
    return compare([...input], isAlike ? [...output] : undefined, path, lost);
  }
  const kept =
    output instanceof Map ? Object.fromEntries(output) : output instanceof Set ? [...output] : Object(output);
  for (const key of Object.keys(input)) {
    const item = input[key];
    if (item === kept[key]) continue;
    const isKept = Object.hasOwn(kept, key);
    if (!isKept && isPlain(input)) lost.push({ holder: input, key, path: `${path}${key}: ` });
    compare(item, isKept ? kept[key] : undefined, `${path}${key}: `, lost);
  }
}

/**
 * Returns whether the schema ignores a field, as opposed to renaming it. Substituting a sentinel reveals any use.
 * @param {any} schema
 * @param {unknown} input
 * @param {Suspect} suspect
 */
function isIgnored(schema, input, { holder, key }) {
  const original = holder[key];
  define(holder, key, PROBE);
  try {
    const { issues, value } = validate(schema, input);
    return !issues && !hasProbe(value);
  } catch {
    return false;
  } finally {
    define(holder, key, original);
  }
}

/** @param {unknown} root */
function hasProbe(root) {
  const all = new Set([root]);
  for (const value of all) {
    if (typeof value !== "object" || value === null) continue;
    for (const part of value instanceof Map || value instanceof Set ? value : Object.values(value)) all.add(part);
  }
  return all.has(PROBE.probe);
}
