// Parses the type declarations in `takes`, `gives`, `static command`, `static query` and `static fieldTypes`.

import { ANSWER_TYPE, answerOf } from "./answered.js";
import { Misfit, fromBase64, isPlain, parseExact, toBigInt, toDate, tooLarge } from "./bare.js";

/**
 * A parsed type declaration. An undefined Type accepts any value. A "shape" is an object with declared fields.
 * @typedef {object} Type
 * @property {"value" | "check" | "schema" | "list" | "set" | "map" | "shape" | "class" | "tuple" | "nullable"} kind
 * @property {string} want The description of the type in error messages.
 * @property {(value: any) => boolean} holds Tests a value, but not its children.
 * @property {any} [declared] The original declaration.
 * @property {(bare: any) => unknown} [convert] Converts plain JSON to the type, or throws a Misfit.
 * @property {Type} [key] The key type of a map.
 * @property {Type} [item] The item type of a list, set or map, or the type of an open shape's other fields.
 * @property {(Type | undefined)[]} [parts] The item types of a tuple, or the inner type of a nullable.
 * @property {unknown[]} [values] The values that a `oneOf` allows.
 * @property {Map<string, { type?: Type, isOptional: boolean }>} [fields] The fields of a shape.
 * @property {boolean} [isOpen] True for a shape that accepts undeclared fields.
 * @property {boolean} [isGuess] True if inferred from an initial value. Other values are then kept unconverted.
 * @property {boolean} [isTagged] True if the inference is uncertain, so values are saved with a type tag.
 */

/** The key that declares the type of all other fields of a shape. */
export const OTHERS = "...";

/** @param {unknown} value */
export function Integer(value) {
  return Number.isSafeInteger(value);
}

class Collection {
  /** @param {unknown} item @param {unknown[]} key */
  constructor(item, ...key) {
    this.item = item;
    this.key = key;
  }
}

/** @type {(item: unknown) => object} */
export const SetOf = (item) => new Collection(item);

/** @type {(key: unknown, item: unknown) => object} */
export const MapOf = (key, item) => new Collection(item, key);

class Compound {
  /** @param {"tuple" | "nullable" | "oneOf"} kind @param {unknown[]} parts */
  constructor(kind, parts) {
    this.kind = kind;
    this.parts = parts;
  }
}

/** @type {(...items: unknown[]) => object} */
export const tuple = (...items) => new Compound("tuple", items);

/** @type {(type: unknown) => object} */
export const nullable = (type) => new Compound("nullable", [type]);

/** @type {(...values: unknown[]) => object} */
export const oneOf = (...values) => new Compound("oneOf", values);

/** @type {(Class: Function) => (value: any) => boolean} */
const isExactly = (Class) => (value) =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Class.prototype;

/** @type {Type} */
export const SET = { kind: "set", want: "a list", holds: isExactly(Set) };

/** @type {Type} */
export const MAP = { kind: "map", want: "an object, or a list of [key, value]", holds: isExactly(Map) };

/** @type {(want: string, fits: (whole: bigint) => boolean) => (bare: unknown) => number} */
const narrowed = (want, fits) => (bare) => {
  if (typeof bare !== "bigint") throw new Misfit(`want ${want}`);
  if (!fits(bare)) throw tooLarge(bare);
  return Number(bare);
};

/** @type {[unknown, string, Type["holds"], Type["convert"]?][]} */
const VALUES = [
  [String, "a string", (value) => typeof value === "string"],
  [Boolean, "a boolean", (value) => typeof value === "boolean"],
  [
    Number,
    "a number",
    (value) => typeof value === "number",
    narrowed("a number", (whole) => isFinite(Number(whole)) && BigInt(Number(whole)) === whole),
  ],
  [Integer, "Integer", Number.isSafeInteger, narrowed("Integer", (whole) => Number.isSafeInteger(Number(whole)))],
  [BigInt, "a whole number", (value) => typeof value === "bigint", toBigInt],
  [Date, "a time", isExactly(Date), toDate],
  [Uint8Array, "bytes", isExactly(Uint8Array), fromBase64],
];

/** @type {Map<unknown, Type>} */
const BUILT_IN = new Map().set(Set, SET).set(Map, MAP);
for (const [declared, want, holds, convert] of VALUES) {
  BUILT_IN.set(declared, { kind: "value", declared, want, holds, convert });
}

const DATE = BUILT_IN.get(Date);

/** @type {(value: unknown) => boolean} */
export const isClass = (value) =>
  typeof value === "function" && /^class\b/.test(Function.prototype.toString.call(value));

/** @type {(Class: Function) => Type} */
export const classType = (Class) => ({
  kind: "class",
  declared: Class,
  want: `a ${Class.name}`,
  holds: (value) => value instanceof Class,
});

/**
 * @typedef {object} Context
 * @property {string[]} faults Collects declaration errors.
 * @property {(Class: Function) => boolean} isHooked
 * @property {boolean} [isState]
 * @property {boolean} [isMethod]
 */

/**
 * @param {any} declared
 * @param {string} where The path of the declaration, for error messages.
 * @param {Context} context
 * @param {unknown[]} outer The enclosing declarations, to detect recursion.
 * @returns {Type | undefined}
 */
export function typeOf(declared, where, context, outer = []) {
  if (declared === undefined || declared === Object) return undefined;
  /** @type {(reason: string) => undefined} */
  const fault = (reason) => void context.faults.push(`${where} ${reason}`);
  /** @type {(part: unknown, step: string) => Type | undefined} */
  const inner = (part, step) => typeOf(part, where + step, context, [...outer, declared]);
  if (BUILT_IN.has(declared)) return BUILT_IN.get(declared);
  if (declared === ANSWER_TYPE) {
    if (!context.isMethod) {
      return fault("is an Answer, which only a timer can take: to store an answer, declare Object");
    }
    return { kind: "value", declared, want: "an Answer", holds: () => false, convert: answerOf };
  }
  // Within a Harness, a constructor that declares a table sees a stand-in for Date.
  if (declared?.prototype === Date.prototype) return DATE;
  if (outer.includes(declared)) return fault("contains itself: use a class, or a schema");

  const isSchema = typeof declared?.["~standard"]?.validate === "function";
  if (!isSchema && (isClass(declared) || context.isHooked(declared))) return classType(declared);
  if (isSchema || typeof declared === "function") {
    if (context.isState) {
      return fault("is a schema or a function, which only a command can have: declare a type or Object");
    }
    return {
      kind: isSchema ? "schema" : "check",
      declared,
      want: declared.name,
      holds: isSchema ? () => false : declared,
    };
  }
  if (declared instanceof Compound) {
    const { kind, parts } = declared;
    // A state may have null anywhere.
    if (context.isState) {
      return kind === "nullable" ? inner(parts[0], "") : fault(`is a ${kind}, which only a command can have`);
    }
    if (kind === "oneOf") {
      const isValid = parts.length > 0 && parts.every((part) => typeof part === "string" || Number.isFinite(part));
      if (!isValid) return fault("is a oneOf, which requires one or more strings or numbers");
      const want = parts.map((part) => JSON.stringify(part)).join(" or ");
      return { kind: "check", declared, want, holds: (value) => parts.includes(value), values: parts };
    }
    const types = parts.map((part, at) => inner(part, kind === "tuple" ? `[${at}]` : ""));
    return { kind, want: `a list of ${parts.length}`, holds: () => false, parts: types };
  }
  if (declared instanceof Collection) {
    const item = inner(declared.item, "[]");
    return declared.key.length > 0 ? { ...MAP, key: inner(declared.key[0], "[key]"), item } : { ...SET, item };
  }
  if (Array.isArray(declared)) {
    return { kind: "list", want: "a list", holds: isExactly(Array), item: inner(declared[0], "[]") };
  }
  if (!isPlain(declared)) return fault("is not a type: see the table in coracle.d.ts");

  /** @type {NonNullable<Type["fields"]>} */
  const fields = new Map();
  for (const key of Object.keys(declared).filter((key) => key !== OTHERS)) {
    const name = key.replace(/\?$/, "");
    fields.set(name, { type: inner(declared[key], `.${name}`), isOptional: name !== key });
  }
  const isOpen = OTHERS in declared;
  const required = [...fields.keys()].filter((name) => !fields.get(name)?.isOptional);
  return {
    kind: "shape",
    declared,
    want: `{${[...fields.keys()].join(", ")}}`,
    holds: (value) =>
      isPlain(value) &&
      required.every((name) => Object.hasOwn(value, name)) &&
      (isOpen || Object.keys(value).every((name) => fields.has(name))),
    fields,
    isOpen,
    item: inner(declared[OTHERS], "[]"),
  };
}

/** Infers a field's type from its initial value. @param {any} first @returns {Type | undefined} */
export function guessed(first) {
  if (typeof first !== "bigint" && (typeof first !== "object" || first === null)) return undefined;
  const Class = Object.getPrototypeOf(first)?.constructor;
  const type = BUILT_IN.get(Class) ?? (isClass(Class) ? { ...classType(Class), isTagged: true } : undefined);
  return type && { ...type, isGuess: true, isTagged: type !== MAP && type !== SET };
}

/** Converts plain JSON to a scalar type, or throws a Misfit. @param {Type} type @param {unknown} bare */
export function valueOf(type, bare) {
  if (type.holds(bare)) return bare;
  if (!type.convert) throw new Misfit(`want ${type.want}`);
  return type.convert(bare);
}

/**
 * Parses the key of a map that arrived as a JSON object, where every key is a string.
 * @param {string} text
 * @param {Type | undefined} type
 */
export function bareKey(text, type) {
  if (!type || [String, Date, Uint8Array].includes(type.declared)) return text;
  try {
    const bare = parseExact(text);
    return type.kind === "class" && typeof bare !== "object" ? text : bare;
  } catch {
    return text;
  }
}
