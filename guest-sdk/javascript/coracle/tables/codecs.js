// Generates a reader and a writer for each row type, because QuickJS is many times slower at interpreting a type.
//
// Both handle only ordinary values, and return undefined for all others. The caller then uses load.js or save.js,
// which define the format and report the errors.

import { hasUnsafe, toBigInt, toDate } from "../bare.js";
import { TESTS, accessOf, compile } from "../generated.js";
import { tuples } from "../narrow.js";
import { RUN } from "../runs.js";
import { hasOnlyData, isIrregularArray } from "../survey.js";
import { Integer } from "../types.js";
import { EngineDate } from "../web/date-class.js";
import { isJson } from "./json.js";

/** @import { Classes } from "../classes.js" */
/** @import { Type } from "../types.js" */
/** @import { Fields } from "./values.js" */
/** @typedef {(parsed: any) => unknown} Read Converts parsed JSON in place. */
/** @typedef {(value: any) => string | undefined} Write */

/** The first line of a row that has tags. */
export const MARK = '{"~#state":1}\n';

const ISO_LENGTH = "2026-01-01T00:00:00.000Z".length;

const { getPrototypeOf, setPrototypeOf } = Object;
const quote = JSON.stringify;

/** @type {Read} */
function readDate(parsed) {
  const text = parsed?.["~#time"];
  if (typeof text !== "string") return undefined;
  return text.length === ISO_LENGTH ? new EngineDate(text) : toDate(text);
}

/**
 * Makes a function that writes members in the order of an object's `names`, from texts in the declared order.
 * @type {(declared: string[]) => (names: string[], texts: unknown[]) => string | undefined}
 */
function membersJoiner(declared) {
  const fields = new Map(declared.map((name, position) => [name, { position, key: `${quote(name)}:` }]));
  return (names, texts) => {
    const members = [];
    for (let at = 0; at < names.length; at++) {
      const field = fields.get(names[at]);
      if (!field || texts[field.position] === undefined) return undefined;
      members.push(field.key + texts[field.position]);
    }
    return `{${members.join()}}`;
  };
}

export class RowCodec {
  /** True if the type has non-JSON parts. For such rows, save.js preserves shared objects and rejects getters. */
  hasConversions = false;
  /** @type {Set<object>} The objects of the row that is being written. */
  #written = new Set();
  #hasTags = false;

  /** @param {Type | undefined} type @param {Classes} classes @param {(type: Type) => Fields | undefined} fieldsOf */
  constructor(type, classes, fieldsOf) {
    this.classes = classes;
    this.fieldsOf = fieldsOf;
    this.readParsed = this.#reader(type, []);
    const write = this.#writer(type, []);
    /** @type {Write} */
    this.write = this.hasConversions ? (row) => this.#writeMarked(write, row) : write;
  }

  /** Reads a row that was validated against this type when it was stored. @param {string} text */
  read(text) {
    try {
      return this.readParsed(JSON.parse(text));
    } catch {
      return undefined;
    }
  }

  /** @param {Write} write @param {unknown} row */
  #writeMarked(write, row) {
    this.#hasTags = false;
    try {
      const text = write(row);
      if (text === undefined || text.length > RUN) return undefined;
      return this.#hasTags ? MARK + text : text;
    } finally {
      this.#written.clear();
    }
  }

  /**
   * Returns the fields of a shape, or of a class whose instances consist of public fields alone.
   * @param {Type} type
   * @param {unknown[]} outer The declarations that contain the type.
   */
  #recordFields(type, outer) {
    const fields = type.isOpen || outer.includes(type.declared) ? undefined : this.fieldsOf(type);
    if (!fields || [...fields.keys()].some((name) => name[0] === "~" || name in Object.prototype)) return undefined;
    const layout = type.kind === "class" ? this.classes.layout(type.declared) : undefined;
    if (layout) {
      if (layout.obstacle || layout.former.size > 0 || layout.isRevealed || layout.base) return undefined;
      const isDeclared = (/** @type {string} */ name) => layout.types.has(name) || !layout.typeOf(name);
      if (![...fields.keys()].every((name) => layout.takes(name) && isDeclared(name))) return undefined;
    }
    return Array.from(fields, ([name, field]) => ({
      name,
      access: accessOf(name),
      type: field.type,
      isOptional: field.isOptional && !layout?.expected.includes(name),
    }));
  }

  /** @type {(type: Type | undefined, outer: unknown[]) => Read} */
  #reader(type, outer) {
    if (type?.kind === "nullable") {
      const read = this.#reader(type.parts?.[0], outer);
      return (parsed) => (parsed === null ? null : read(parsed));
    }
    if (type?.kind === "list") {
      const read = this.#reader(type.item, outer);
      return (parsed) => {
        if (!Array.isArray(parsed)) return undefined;
        for (let at = 0; at < parsed.length; at++) if ((parsed[at] = read(parsed[at])) === undefined) return undefined;
        return parsed;
      };
    }
    const convert = type && this.#conversion(type);
    if (convert) this.hasConversions = true;
    const read = convert ?? (type && this.#recordReader(type, outer));
    if (read) return read;
    const test = TESTS.get(type?.declared);
    if (test) return compile(`item = value; if (${test}) return item;`);
    if (type?.values) return (parsed) => (type.holds(parsed) ? parsed : undefined);
    return (parsed) => (isJson(parsed, type, 0) && !hasUnsafe(parsed) ? parsed : undefined);
  }

  /** @type {(type: Type) => Read | undefined} */
  #conversion({ kind, declared }) {
    if (declared === BigInt) return (parsed) => toBigInt(parsed["~#int"]);
    if (declared?.prototype === Date.prototype) return readDate;
    const hook = kind === "class" ? this.classes.hooks.get(declared.prototype) : undefined;
    if (!hook) return undefined;
    return (parsed) => {
      const value = typeof parsed === "string" || Number.isSafeInteger(parsed) ? hook.load(parsed) : undefined;
      return value instanceof declared ? value : undefined;
    };
  }

  /** @type {(type: Type, outer: unknown[]) => Read | undefined} */
  #recordReader(type, outer) {
    const fields = this.#recordFields(type, outer);
    if (!fields) return undefined;
    const isClass = type.kind === "class";
    this.hasConversions ||= isClass;
    const readers = fields.map((field) => this.#reader(field.type, [...outer, type.declared]));
    const steps = fields.map(({ access, type, isOptional }, at) => {
      const test = TESTS.get(type?.declared) ?? `(${access} = readers[${at}](item)) !== undefined`;
      return `item = ${access}; ${isOptional ? "if (item === undefined) count--; else" : ""} if (!(${test})) return;`;
    });
    // An instance may have undeclared fields, and a tag would pass for a record whose fields are all optional.
    const mustCount = isClass || fields.every((field) => field.isOptional);
    const source = `
      var count = ${fields.length};
      ${steps.join("\n")}
      ${mustCount ? "if (keys(value).length !== count) return;" : ""}
      return ${isClass ? "setPrototypeOf(value, prototype)" : "value"};`;
    return compile(source, { readers, setPrototypeOf, prototype: type.declared.prototype });
  }

  /** False if the object needs a reference or a name. @param {object} object */
  #isInline(object) {
    const written = this.#written;
    return written.size < written.add(object).size && !this.classes.names.has(object);
  }

  /** @param {string} word @param {unknown} bare */
  #tag(word, bare) {
    this.#hasTags = true;
    return `{"~#${word}":"${bare}"}`;
  }

  /** @type {(type: Type | undefined, outer: unknown[]) => Write} */
  #writer(type, outer) {
    if (type?.kind === "nullable") {
      const write = this.#writer(type.parts?.[0], outer);
      return (value) => (value === null ? "null" : write(value));
    }
    if (type?.kind === "list") return this.#listWriter(type, outer);
    const write = type && (this.#conversionWriter(type) ?? this.#recordWriter(type, outer));
    if (write) return write;
    return (value) => {
      if (this.hasConversions && typeof value === "object" && value !== null) return undefined;
      return isJson(value, type, 0) ? quote(value) : undefined;
    };
  }

  /** @type {(type: Type) => Write | undefined} */
  #conversionWriter({ kind, declared, holds }) {
    if (declared === BigInt) return (value) => (holds(value) ? this.#tag("int", value) : undefined);
    const hook = this.classes.hooks.get(declared?.prototype);
    if (hook && kind === "class") {
      return (value) => {
        if (!value || getPrototypeOf(value) !== declared.prototype || !this.#isInline(value)) return undefined;
        const saved = hook.save(value);
        return typeof saved === "string" || (Integer(saved) && !Object.is(saved, -0)) ? quote(saved) : undefined;
      };
    }
    if (hook || declared?.prototype !== Date.prototype) return undefined;
    return (value) => {
      if (!holds(value) || Reflect.ownKeys(value).length > 0 || !this.#isInline(value)) return undefined;
      const year = value.getUTCFullYear();
      return year >= 1 && year <= 9999 ? this.#tag("time", value.toISOString()) : undefined;
    };
  }

  /** @type {(type: Type, outer: unknown[]) => Write} */
  #listWriter({ holds, item }, outer) {
    const write = this.#writer(item, outer);
    const test = TESTS.get(item?.declared);
    const isPrimitive = test && compile(`item = value; return ${test};`);
    return (list) => {
      if (!holds(list) || isIrregularArray(list)) return undefined;
      if (this.hasConversions && (!this.#isInline(list) || tuples?.has(list))) return undefined;
      if (isPrimitive) return list.every(isPrimitive) ? quote(list) : undefined;
      const texts = [];
      for (let at = 0; at < list.length; at++) if ((texts[at] = write(list[at])) === undefined) return undefined;
      return `[${texts.join()}]`;
    };
  }

  /** @type {(type: Type, outer: unknown[]) => Write | undefined} */
  #recordWriter(type, outer) {
    const fields = this.#recordFields(type, outer);
    if (!fields) return undefined;
    const writers = fields.map((field) => this.#writer(field.type, [...outer, type.declared]));
    const steps = fields.map(({ access, type, isOptional }, at) => {
      const test = TESTS.get(type?.declared) ?? `(item = writers[${at}](item)) !== undefined`;
      return `item = ${access};
        ${isOptional ? "if (item === undefined) count--; else" : ""}
        if (${test}) var text${at} = ${type?.declared === String ? "quote(item)" : "item"}; else return;`;
    });
    const isInOrder = fields.map(({ name }, at) => ` && names[${at}] === ${quote(name)}`).join("");
    const members = fields.map(({ name }, at) => `${quote(`${at > 0 ? "," : ""}${quote(name)}:`)}, text${at}, `);
    const source = `
      if (!value || getPrototypeOf(value) !== prototype) return;
      var names = keys(value), count = ${fields.length};
      ${this.hasConversions ? "if (!hasOnlyData(value, names) || !isInline(value)) return;" : ""}
      ${steps.join("\n")}
      if (count !== names.length) return;
      if (count === ${fields.length}${isInOrder}) return "{".concat(${members.join("")}"}");
      return join(names, [${fields.map((_, at) => `text${at}`)}]);`;
    const join = membersJoiner(fields.map(({ name }) => name));
    const { prototype } = type.kind === "class" ? type.declared : Object;
    const isInline = this.#isInline.bind(this);
    return compile(source, { writers, quote, join, prototype, hasOnlyData, isInline });
  }
}
