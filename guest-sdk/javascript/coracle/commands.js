// Parses and validates the arguments of a method, `apply` or `query`.

import { Misfit, bytesArgument, dateArgument, define, hasUnsafe, isPlain, parseExact, tooLarge } from "./bare.js";
import { primitivesTest } from "./generated.js";
import { validated } from "./schema.js";
import { Integer, OTHERS, bareKey, typeOf, valueOf } from "./types.js";

/** @import { Classes } from "./classes.js" */
/** @import { Type } from "./types.js" */
/** @typedef {(bare: any) => unknown} Read A parser that throws a Misfit for invalid input. */

/** Types that refuse a large whole number whether it was rounded or not. */
const NO_LARGE = [String, Boolean, Integer, Date, Uint8Array];

/** The length from which truncation is checked first, because a parse that fails late wastes much fuel. */
const LONG = 4096;

/** @type {(text: string) => boolean} */
function isTruncated(text) {
  const closing = { "{": "}", "[": "]" }[text[0]];
  return closing !== undefined && !text.trimEnd().endsWith(closing);
}

/**
 * @param {any} Machine
 * @param {"command" | "query"} which
 * @param {Classes} classes
 * @returns {(text: string) => unknown} A parser that throws a Misfit for invalid input.
 */
export function textReader(Machine, which, classes) {
  const where = `${Machine.name}.${which}`;
  const type = typeOf(Machine[which], where, { faults: classes.faults, isHooked: classes.isHooked.bind(classes) });
  const isOpen = Machine.allowUnknownFields === true;
  const usual = new Compiler(classes, where, isOpen, false);
  const read = usual.reader(type);
  const readExact = new Compiler(classes, where, isOpen, true).reader(type);
  const { takesLarge } = usual;
  const holds = type?.kind === "value" && !takesLarge ? type.holds : undefined;

  return (text) => {
    let value = text;
    try {
      // Skip empty text: empty queries are common, and exceptions are expensive.
      if (text && (text.length < LONG || !isTruncated(text))) value = JSON.parse(text);
    } catch {
      // Input that is not JSON is treated as a string.
    }
    if (holds?.(value)) return value;
    try {
      return takesLarge && hasUnsafe(value) ? readExact(parseExact(text)) : read(value);
    } catch (error) {
      if (!(error instanceof Misfit) || error.isFinal || value === text) throw error;
      try {
        return read(text);
      } catch (other) {
        throw other instanceof Misfit ? error : other;
      }
    }
  };
}

/**
 * @param {Type | undefined} type The method's `takes` type.
 * @param {string} where
 * @param {boolean} isOpen The author allows unknown fields.
 * @param {Classes} classes
 * @returns {(text: string) => unknown} A parser that throws a Misfit for invalid input.
 */
export function argumentsReader(type, where, isOpen, classes) {
  const usual = new Compiler(classes, where, isOpen, false);
  const read = usual.reader(type);
  const readExact = new Compiler(classes, where, isOpen, true).reader(type);
  const { takesLarge } = usual;
  const surelyFits = primitivesTest(type?.fields);

  return (text) => {
    let value;
    try {
      if (text.length < LONG || !isTruncated(text)) value = JSON.parse(text);
    } catch {
      // Invalid JSON is reported below.
    }
    if (surelyFits(value)) return value;
    if (typeof value !== "object" || value === null || (text[0] !== "{" && Array.isArray(value))) {
      throw new Misfit("the arguments are no JSON object", true);
    }
    return takesLarge && hasUnsafe(value) ? readExact(parseExact(text)) : read(value);
  };
}

/** @type {(step: string, read: Read, bare: unknown) => unknown} */
function readMember(step, read, bare) {
  try {
    return read(bare);
  } catch (error) {
    throw error instanceof Misfit ? new Misfit(`${step}: ${error.reason}`, error.isFinal) : error;
  }
}

/** @type {Read} */
function rejectLargeIntegers(bare) {
  if (typeof bare === "bigint") throw tooLarge(bare);
  if (typeof bare === "object" && bare) {
    for (const key of Object.keys(bare)) readMember(key, rejectLargeIntegers, bare[key]);
  }
  return bare;
}

class Compiler {
  /** True if one of the types would accept a large integer that `JSON.parse` has rounded. */
  takesLarge = false;
  /** @type {Map<Function, Read>} */
  #classes = new Map();

  /**
   * @param {Classes} classes
   * @param {string} where
   * @param {boolean} isOpen The author allows unknown fields.
   * @param {boolean} isExact True if the input comes from `parseExact`.
   */
  constructor(classes, where, isOpen, isExact) {
    this.classes = classes;
    this.where = where;
    this.isOpen = isOpen;
    this.isExact = isExact;
  }

  /** @type {(type: Type | undefined) => Read} */
  reader(type) {
    if (type?.kind === "list" || type?.kind === "set") return this.#list(type);
    if (type?.kind === "map") return this.#map(type);
    if (type?.kind === "shape") return this.#shape(type);
    if (type?.kind === "class") return this.#class(type.declared);
    if (type?.kind === "tuple") return this.#tuple(type);
    if (type?.kind === "nullable") {
      const read = this.reader(type.parts?.[0]);
      return (bare) => (bare === null ? null : read(bare));
    }
    this.takesLarge ||= !NO_LARGE.includes(type?.declared);
    const { isOpen } = this;
    if (type?.kind === "schema") return (bare) => validated(type.declared, bare, isOpen);
    if (type?.kind === "value" && type.declared.prototype === Date.prototype) return dateArgument;
    if (type?.declared === Uint8Array) return bytesArgument;
    if (type?.kind === "value") return (bare) => valueOf(type, bare);
    const any = this.isExact ? rejectLargeIntegers : /** @type {Read} */ (bare) => bare;
    return type ? (bare) => valueOf(type, any(bare)) : any;
  }

  /** @type {(type: Type) => Read} */
  #list(type) {
    const read = this.reader(type.item);
    const holds = type.item?.kind === "value" ? type.item.holds : undefined;
    return (bare) => {
      if (!Array.isArray(bare)) throw new Misfit("want a list");
      const items = holds && bare.every(holds) ? bare : bare.map(read);
      return type.kind === "set" ? new Set(items) : items;
    };
  }

  /** @type {(type: Type) => Read} */
  #tuple({ want, parts = [] }) {
    const readers = parts.map((part) => this.reader(part));
    return (bare) => {
      if (!Array.isArray(bare) || bare.length !== readers.length) throw new Misfit(`want ${want}`);
      return readers.map((read, at) => readMember(String(at), read, bare[at]));
    };
  }

  /** @type {(type: Type) => Read} */
  #map(type) {
    const [readKey, readItem] = [this.reader(type.key), this.reader(type.item)];
    return (bare) => {
      const pairs = isPlain(bare) ? Object.entries(bare).map(([key, item]) => [bareKey(key, type.key), item]) : bare;
      if (!Array.isArray(pairs) || !pairs.every((pair) => Array.isArray(pair) && pair.length === 2)) {
        throw new Misfit(`want ${type.want}`);
      }
      return new Map(pairs.map(([key, item]) => [readKey(key), readItem(item)]));
    };
  }

  /** @type {(type: Pick<Type, "want" | "fields" | "isOpen" | "item">) => Read} */
  #shape({ want, fields = new Map(), isOpen, item }) {
    const names = [...fields.keys()];
    const parts = [...fields.values()];
    const readers = parts.map(({ type }) => this.reader(type));
    const holders = parts.map(({ type }) => (type?.kind === "value" ? type.holds : () => false));
    const readOther = isOpen || this.isOpen ? this.reader(item) : undefined;
    return (bare) => {
      if (typeof bare !== "object" || bare === null || Array.isArray(bare)) throw new Misfit(`want ${want}`);
      let others = Object.keys(bare).length;
      for (let at = 0; at < names.length; at++) {
        const name = names[at];
        if (holders[at](bare[name])) others--;
        else if (Object.hasOwn(bare, name)) {
          bare[name] = readMember(name, readers[at], bare[name]);
          others--;
        } else if (!parts[at].isOptional) {
          // Read the missing member too, because its schema may supply a default.
          const value = readMember(name, readers[at], undefined);
          if (value !== undefined) define(bare, name, value);
        }
      }
      if (others === 0) return bare;
      for (const name of Object.keys(bare).filter((name) => !fields.has(name))) {
        if (!readOther) throw new Misfit(`${name}: unknown field, want ${want}`, true);
        bare[name] = readMember(name, readOther, bare[name]);
      }
      return bare;
    };
  }

  /** @type {(Class: Function) => Read} */
  #class(Class) {
    const known = this.#classes;
    if (!known.has(Class)) {
      // Register a forwarding reader first, because the class may be recursive.
      known.set(Class, (bare) => known.get(Class)?.(bare));
      known.set(Class, this.classes.isHooked(Class) ? this.#hooked(Class) : this.#instance(Class));
    }
    return /** @type {Read} */ (known.get(Class));
  }

  /** @type {(Class: Function) => Read} */
  #hooked(Class) {
    const hook = this.classes.hooks.get(Class.prototype);
    const read = this.reader(undefined);
    return (bare) => {
      if (bare === undefined) throw new Misfit(`want a ${Class.name}`);
      read(bare);
      try {
        return hook?.load(bare);
      } catch (error) {
        throw new Misfit(`want a ${Class.name}: ${/** @type {Error} */ (error)?.message}`);
      }
    };
  }

  /**
   * Returns a reader for a class. A client can set only the fields in `fieldTypes`, and no constructor runs.
   * @type {(Class: Function) => Read}
   */
  #instance(Class) {
    const layout = this.classes.layout(Class);
    const { types, expected, privates } = layout;
    const left = expected.filter((name) => !layout.methods.has(name));
    const untyped = left.filter((name) => !types.has(name) && !layout.firstValue(name));
    const obstacle = layout.obstacle ?? (untyped.length > 0 && `\`static fieldTypes\` lacks ${untyped.join(", ")}`);
    if (obstacle && !this.isExact) {
      this.classes.faults.push(`${this.where} cannot construct a ${layout.name}: ${obstacle}`);
    }

    const names = [...types.keys()].filter((name) => name !== OTHERS);
    /** @type {(name: string) => boolean} */
    const isOptional = (name) => layout.optional.has(name) || (!!layout.fields.get(name) && !!layout.firstValue(name));
    const fields = new Map(names.map((name) => [name, { type: types.get(name), isOptional: isOptional(name) }]));
    const read = this.#shape({ want: `{${names.join(", ")}}`, fields });
    const all = [...new Set([...left, ...names])];
    return (bare) => {
      const given = /** @type {any} */ (read(bare));
      const object = layout.blank();
      for (const name of all) {
        const value = fields.has(name) && Object.hasOwn(given, name) ? given[name] : layout.firstValue(name)?.(object);
        if (privates.has(name)) privates.get(name)?.set(object, value);
        else define(object, name, value);
      }
      return object;
    };
  }
}
