// A Standard Schema (https://standardschema.dev) as the type of a command.

import { Misfit, bytesArgument, dateArgument, define, isPlain, parseExact, toBigInt, tooLarge } from "./bare.js";
import { Eventual } from "./promise.js";

/** Most times that a schema is asked about the fields of one command. */
const MAX_PROBES = 64;

/** No schema for JSON takes this, unless it takes anything. */
const PROBE = Object.freeze(Object.create(null, { probe: { value: Symbol("probe"), enumerable: true } }));

/** @type {(schema: any, input: unknown) => any} */
function validate(schema, input) {
  const result = schema["~standard"].validate(input);
  return result instanceof Eventual ? Eventual.settled(result) : result;
}

/** Most times that a command is converted and checked again. A part of a set or a map is seen only once that is one. */
const MAX_ROUNDS = 8;

/** Makes what JSON does not have of its bare form, by the name that a schema has for it. */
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
 * Converts the parts of a value for which a schema has missed a type such as `Date`. Answers whether there were any.
 * @type {(root: { value: unknown }, issues: any[], outer: unknown[]) => boolean}
 */
function converted(root, issues, outer) {
  let hasChanged = false;
  /** @type {Map<Set<unknown> | Map<unknown, unknown>, Map<unknown, unknown>>} New items of sets and keys of maps. */
  const renamed = new Map();
  for (const { expected, path = [], errors } of issues) {
    const steps = [...outer, ...Array.from(path, (/** @type {any} */ step) => step?.key ?? step)];
    // The alternatives of a union. The first that wants a conversion gets it.
    if (Array.isArray(errors) && errors.some((it) => Array.isArray(it) && converted(root, it, steps))) hasChanged = true;
    const convert = CONVERSIONS.get(String(expected).toLowerCase().replace(/^an? /, ""));
    const last = path.at(-1);
    if (convert && (last?.type === "set" || (last?.type === "map" && last.origin === "key"))) {
      const bare = last.type === "set" ? last.value : last.key;
      const value = tried(convert, bare);
      if (value !== bare) renamed.set(last.input, (renamed.get(last.input) ?? new Map()).set(bare, value));
      continue;
    }
    const key = steps.pop();
    /** @type {(holder: any, key: any) => any} */
    const part = (holder, key) => (holder instanceof Map ? holder.get(key) : Object.hasOwn(Object(holder), key) ? holder[key] : undefined);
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
      // The schema says what it wants.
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

/** @type {(convert: (bare: any) => unknown, bare: unknown) => unknown} Converts a value. One that does not fit stays, and the schema says what it wants. */
function tried(convert, bare) {
  try {
    return convert(bare);
  } catch (error) {
    if (error instanceof Misfit || error instanceof SyntaxError) return bare;
    throw error;
  }
}

/**
 * A copy of a value with the types that a schema of zod wants. Its issues would tell neither a map's key from its value,
 * nor which item of a set or which alternative is meant.
 * @type {(schema: any, bare: any) => unknown}
 */
function forZod(schema, bare) {
  if (!schema?._zod) return bare;
  const { def, bag, innerType } = schema._zod;
  switch (def.type) {
    case "date":
      return def.coerce ? bare : tried(dateArgument, bare);
    case "bigint":
      return tried(toBigInt, bare);
    case "literal":
      return def.values.includes(bare) || typeof def.values[0] !== "bigint" ? bare : tried(toBigInt, bare);
    case "custom":
      return bag.Class === Uint8Array ? tried(bytesArgument, bare) : bare;
    case "array":
    case "tuple":
      return Array.isArray(bare) ? bare.map((item, at) => forZod(def.element ?? def.items[at] ?? def.rest, item)) : bare;
    case "set":
      return Array.isArray(bare) ? new Set(bare.map((item) => forZod(def.valueType, item))) : bare;
    case "map":
      return mapForZod(def, bare);
    case "object":
    case "record":
      if (!isPlain(bare)) return bare;
      return Object.fromEntries(Object.entries(bare).map(([key, item]) => [key, forZod(def.valueType ?? def.shape[key] ?? def.catchall, item)]));
    case "union":
      return alternativeForZod(schema, bare);
    case "intersection":
      return forZod(def.right, forZod(def.left, bare));
    case "catch":
      // A `catch` has no issues, so what it gets must not depend on those of its neighbours.
      return bare;
    default:
      return forZod(def.in ?? def.innerType ?? innerType, bare);
  }
}

/** @type {(def: { keyType: unknown, valueType: unknown }, bare: any) => unknown} */
function mapForZod({ keyType, valueType }, bare) {
  /** @type {(text: string) => unknown} An object has numbers as keys only as text. */
  const keyOf = (text) => (validate(keyType, forZod(keyType, text)).issues ? tried(parseExact, text) : text);
  const pairs = isPlain(bare) ? Object.entries(bare).map(([key, item]) => [keyOf(key), item]) : bare;
  if (!Array.isArray(pairs) || !pairs.every((pair) => Array.isArray(pair) && pair.length === 2)) return bare;
  return new Map(pairs.map(([key, item]) => [forZod(keyType, key), forZod(valueType, item)]));
}

/** @type {(union: any, bare: any) => unknown} */
function alternativeForZod(union, bare) {
  const { options, discriminator: name } = union._zod.def;
  if (name) return forZod(options.find((/** @type {any} */ it) => it._zod.propValues?.[name]?.has(bare?.[name])), bare);
  if (!validate(union, bare).issues) return bare;
  for (const option of options) {
    const value = forZod(option, bare);
    if (!validate(option, value).issues) return value;
  }
  return bare;
}

/** @type {(schema: unknown) => boolean} */
export const takesAbsence = (schema) => !validate(schema, undefined).issues;

/**
 * What a schema makes of a value. Throws a Misfit if it objects, rounds, or leaves a field out without looking at it.
 * @param {any} schema
 * @param {unknown} bare
 * @param {boolean} isOpen The author allows unknown fields.
 */
export function validated(schema, bare, isOpen) {
  const given = { value: bare };
  let result = validate(schema, bare);
  if (result.issues && schema._zod) result = validate(schema, (given.value = forZod(schema, bare)));
  for (let round = 0; result.issues && round < MAX_ROUNDS && converted(given, result.issues, ["value"]); round++) {
    result = validate(schema, given.value);
  }
  // In a plugin, every promise is an `Eventual`.
  if (result instanceof Promise) throw new TypeError("a harness cannot wait for a schema: move its async check into the method");
  const { issues, value } = result;
  const input = given.value;
  if (issues) {
    /** @type {(issue: { message: string, path?: any[] }) => string} */
    const said = ({ message, path = [] }) => {
      const named = path.filter((step) => step?.key !== null);
      return [...named.map((step) => String(step?.key ?? step)), message].join(": ");
    };
    throw new Misfit(issues.map(said).join("; "));
  }
  /** @type {Suspect[]} */
  const lost = [];
  compare(input, value, "", lost);
  if (lost.length === 0) return value;
  const asked = new Set();
  for (const suspect of lost) {
    const kind = suspect.path.replace(/\b\d+: /g, "");
    if (isOpen || asked.has(kind) || asked.size >= MAX_PROBES) continue;
    asked.add(kind);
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
  const kept = output instanceof Map ? Object.fromEntries(output) : output instanceof Set ? [...output] : Object(output);
  for (const key of Object.keys(input)) {
    const item = input[key];
    if (item === kept[key]) continue;
    const isKept = Object.hasOwn(kept, key);
    if (!isKept && isPlain(input)) lost.push({ holder: input, key, path: `${path}${key}: ` });
    compare(item, isKept ? kept[key] : undefined, `${path}${key}: `, lost);
  }
}

/**
 * A transformation may have used a field under another name. Then another value in its place makes a difference.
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
