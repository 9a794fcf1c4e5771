// What an author declares in `takes`, `gives`, `static command`, `static query` and `static fieldTypes`.

import { ANSWER_TYPE, answerOf } from "./answered.js";
import { Misfit, fromBase64, isPlain, parseExact, toBigInt, toDate, tooLarge } from "./bare.js";

/**
 * A declaration, taken apart. Where any value will do, there is none.
 * @typedef {object} Type
 * @property {"value" | "check" | "schema" | "list" | "set" | "map" | "shape" | "class" | "tuple" | "nullable"} kind
 * @property {string} want What is wanted, in words.
 * @property {(value: any) => boolean} holds Whether a value is of the type, whatever its parts are.
 * @property {any} [declared] What the author has written.
 * @property {(bare: any) => unknown} [convert] Makes a value of a bare form that it does not hold, or throws a Misfit.
 * @property {Type} [key] Of a map.
 * @property {Type} [item] Of a list, a set or a map, and of the other fields of an open shape.
 * @property {(Type | undefined)[]} [parts] Of a tuple, and the one of a nullable.
 * @property {unknown[]} [values] All that a check takes, if they are known.
 * @property {Map<string, { type?: Type, isOptional: boolean }>} [fields] Of a shape.
 * @property {boolean} [isOpen] A shape that takes other fields.
 * @property {boolean} [isGuess] It is not declared, but follows from a first value. What does not fit stays as it is.
 * @property {boolean} [isTagged] A guess that is too weak to leave a tag out.
 */

/** The key in a shape for all other fields. */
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
for (const [declared, want, holds, convert] of VALUES) BUILT_IN.set(declared, { kind: "value", declared, want, holds, convert });

const DATE = BUILT_IN.get(Date);

/** @type {(value: unknown) => boolean} */
export const isClass = (value) => typeof value === "function" && /^class\b/.test(Function.prototype.toString.call(value));

/** @type {(Class: Function) => Type} */
export const classType = (Class) => ({
  kind: "class",
  declared: Class,
  want: `a ${Class.name}`,
  holds: (value) => value instanceof Class,
});

/**
 * @typedef {object} Context
 * @property {string[]} faults Gets what is wrong with a declaration.
 * @property {(Class: Function) => boolean} isHooked
 * @property {boolean} [isState]
 * @property {boolean} [isMethod]
 */

/**
 * @param {any} declared
 * @param {string} where Its name, for a fault.
 * @param {Context} context
 * @param {unknown[]} outer The declarations that it is a part of.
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
    if (!context.isMethod) return fault("is an Answer, which only a timer can take: to store an answer, declare Object");
    return { kind: "value", declared, want: "an Answer", holds: () => false, convert: answerOf };
  }
  // Within a Harness, a constructor that declares a table sees a stand-in for Date.
  if (declared?.prototype === Date.prototype) return DATE;
  if (outer.includes(declared)) return fault("contains itself: use a class, or a schema");

  const isSchema = typeof declared?.["~standard"]?.validate === "function";
  if (!isSchema && (isClass(declared) || context.isHooked(declared))) return classType(declared);
  if (isSchema || typeof declared === "function") {
    if (context.isState) return fault("is a schema or a function, which only a command can have: declare a type or Object");
    return { kind: isSchema ? "schema" : "check", declared, want: declared.name, holds: isSchema ? () => false : declared };
  }
  if (declared instanceof Compound) {
    const { kind, parts } = declared;
    // A state may have null anywhere.
    if (context.isState) return kind === "nullable" ? inner(parts[0], "") : fault(`is a ${kind}, which only a command can have`);
    if (kind === "oneOf") {
      const isSound = parts.length > 0 && parts.every((it) => typeof it === "string" || Number.isFinite(it));
      if (!isSound) return fault("is a oneOf, which requires one or more strings or numbers");
      const want = parts.map((it) => JSON.stringify(it)).join(" or ");
      return { kind: "check", declared, want, holds: (value) => parts.includes(value), values: parts };
    }
    const types = parts.map((part, at) => inner(part, kind === "tuple" ? `[${at}]` : ""));
    return { kind, want: `a list of ${parts.length}`, holds: () => false, parts: types };
  }
  if (declared instanceof Collection) {
    const item = inner(declared.item, "[]");
    return declared.key.length > 0 ? { ...MAP, key: inner(declared.key[0], "[key]"), item } : { ...SET, item };
  }
  if (Array.isArray(declared)) return { kind: "list", want: "a list", holds: isExactly(Array), item: inner(declared[0], "[]") };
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

/**
 * What a field is taken for that has this first value.
 * @param {any} first
 * @returns {Type | undefined}
 */
export function guessed(first) {
  if (typeof first !== "bigint" && (typeof first !== "object" || first === null)) return undefined;
  const Class = Object.getPrototypeOf(first)?.constructor;
  const type = BUILT_IN.get(Class) ?? (isClass(Class) ? { ...classType(Class), isTagged: true } : undefined);
  return type && { ...type, isGuess: true, isTagged: type !== MAP && type !== SET };
}

/**
 * The value of a bare form, for a type without parts.
 * @param {Type} type
 * @param {unknown} bare
 */
export function valueOf(type, bare) {
  if (type.holds(bare)) return bare;
  if (!type.convert) throw new Misfit(`want ${type.want}`);
  return type.convert(bare);
}

/**
 * The bare form of a key of a map that has come as an object, where every key is a text.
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
