// Writes and reads rows. Unlike a state, a row must be of its declared type, because the catalog vouches for that.

import { isPlain } from "../bare.js";
import { described } from "../described.js";
import { loadRow } from "../load.js";
import { saveRow } from "../save.js";
import { isJsonNumber } from "../survey.js";
import { OTHERS, typeOf } from "../types.js";
import { partOf } from "./indexes.js";
import { shown } from "./keys.js";

/** @import { Classes } from "../classes.js" */
/** @import { Type } from "../types.js" */
/** @import { Form } from "./forms.js" */
/** @typedef {Map<string, { type?: Type, isOptional: boolean, hasDefault?: boolean }>} Fields */

/** What lies deeper may be a cycle, and is left to the writer of states. */
const MAX_PLAIN_DEPTH = 32;

/** @type {(declared: unknown, where: string, classes: Classes) => Type | undefined} */
export const typed = (declared, where, classes) => typeOf(declared, where, { faults: classes.faults, isHooked: classes.isHooked.bind(classes) });

/** @type {(type: Type | undefined) => Type | undefined} The same with only the kinds that a state knows. */
function forState(type) {
  if (!type || type.kind === "check" || type.kind === "tuple") return undefined;
  if (type.kind === "nullable") return forState(type.parts?.[0]);
  const fields = type.fields && new Map(Array.from(type.fields, ([name, it]) => [name, { ...it, type: forState(it.type) }]));
  return { ...type, key: forState(type.key), item: forState(type.item), fields };
}

/** @type {(value: any, type: Type | undefined, depth: number) => boolean} Whether it fits, and JSON alone keeps it. */
function isJson(value, type, depth) {
  if (type?.kind === "nullable") return value === null || isJson(value, type.parts?.[0], depth);
  if (type && !type.holds(value)) return false;
  const kind = typeof value;
  if (kind === "number") return isJsonNumber(value);
  if (kind === "string" || kind === "boolean" || value === null) return true;
  if (kind !== "object" || depth > MAX_PLAIN_DEPTH) return false;
  if (Object.getPrototypeOf(value) === Array.prototype) {
    for (let at = 0; at < value.length; at++) if (!isJson(value[at], type?.item, depth + 1)) return false;
    return Object.keys(value).length === value.length;
  }
  if (!isPlain(value)) return false;
  for (const name in value) {
    // It may look like a tag.
    if (name[0] === "~") return false;
    const field = type?.fields?.get(name);
    if (!isJson(value[name], field ? field.type : type?.item, depth + 1) && !(field?.isOptional && value[name] === undefined)) return false;
  }
  return true;
}

/** The rows of one table. */
export class RowType {
  /** @type {Map<Function, Fields>} */
  #ofClasses = new Map();

  /** @param {string} table @param {unknown} declared @param {Classes} classes */
  constructor(table, declared, classes) {
    this.table = table;
    this.classes = classes;
    this.type = typed(declared, `a row of ${table}`, classes);
    this.inState = forState(this.type);
    this.form = this.#formOf(this.type, []);
  }

  /** @param {unknown} row */
  encode(row) {
    if (isJson(row, this.type, 0)) return JSON.stringify(row);
    if (row === undefined) throw new TypeError("undefined is no row: use delete()");
    this.#check(row, this.type, "row", new Set());
    return saveRow(row, this.inState, this.table, this.classes);
  }

  /**
   * A row, and the text that it has until it is changed. Another build may have spelled it otherwise.
   * @param {string} text
   * @returns {{ row: unknown, text: string }}
   */
  decode(text) {
    if (!text.includes('"~#')) {
      const row = JSON.parse(text);
      const again = isJson(row, this.type, 0) && JSON.stringify(row);
      // An exponent may stand for a long integer that was rounded.
      if (again && (again === text || !again.includes("e+"))) return { row, text: again };
    }
    const row = loadRow(text, this.inState, this.table, this.classes);
    return { row, text: this.encode(row) };
  }

  /**
   * The result is read like a stored row, so a migration may pass on bare forms, and give a plain object for a class.
   * @param {string} text
   * @param {(old: unknown) => unknown} migrate
   */
  migrated(text, migrate) {
    const row = migrate(loadRow(text, undefined, this.table, this.classes));
    if (row === undefined) throw new TypeError("`migrate` must return the new row");
    const type = this.inState?.kind === "class" && this.inState.holds(row) ? this.inState : undefined;
    return this.decode(isJson(row, undefined, 0) ? JSON.stringify(row) : saveRow(row, type, this.table, this.classes));
  }

  /** Makes it an error to change a row, as far as JavaScript can. @param {unknown} row */
  freeze(row) {
    const { classes } = this;
    /** @type {Set<object> | undefined} */
    let seen;
    for (const open = [row]; open.length > 0; ) {
      const value = open.pop();
      if (typeof value !== "object" || value === null || Object.isFrozen(value) || seen?.has(value)) continue;
      if (value instanceof Map || value instanceof Set) {
        (seen ??= new Set()).add(value);
        for (const part of value.values()) open.push(part);
        continue;
      }
      const layout = classes.names.has(value) ? undefined : classes.layouts.get(Object.getPrototypeOf(value));
      if (!isPlain(value) && !Array.isArray(value) && (!layout || layout.base)) continue;
      for (const part of Object.values(Object.freeze(value))) if (typeof part === "object") open.push(part);
    }
  }

  /** What the catalog says of the value that a row without this field gets. @param {string} field */
  defaultOf(field) {
    const make = this.type?.kind === "class" ? this.classes.layout(this.type.declared).firstValue(field) : undefined;
    try {
      const part = partOf(make?.(undefined));
      return typeof part === "string" ? JSON.stringify(part) : String(part);
    } catch {
      // It is made of the row's other fields.
      return String(make);
    }
  }

  /** @param {Type | undefined} type @returns {Fields | undefined} */
  fieldsOf(type) {
    if (type?.kind !== "class" || this.classes.isHooked(type.declared)) return type?.fields;
    let fields = this.#ofClasses.get(type.declared);
    if (fields) return fields;
    this.#ofClasses.set(type.declared, (fields = new Map()));
    const layout = this.classes.layout(type.declared);
    // The layout's own types have lost `nullable`.
    const [types, added] = ["fieldTypes", "addedFields"].map((name) => Object.assign(Object.create(null), ...layout.chain.map((Part) => Part[name])));
    for (const name of new Set([...layout.expected, ...layout.types.keys()])) {
      if (name === OTHERS || layout.methods.has(name)) continue;
      fields.set(name, {
        type: typed(types[name] ?? types[`${name}?`], `${layout.name}.fieldTypes.${name}`, this.classes),
        isOptional: layout.optional.has(name),
        hasDefault: name in added || Boolean(layout.fields.get(name) && layout.firstValue(name)),
      });
    }
    return fields;
  }

  /** @type {(value: any, type: Type | undefined, path: string, seen: Set<object>) => void} */
  #check(value, type, path, seen) {
    if (!type) return;
    if (type.kind === "nullable") return value === null ? undefined : this.#check(value, type.parts?.[0], path, seen);
    if (type.kind === "tuple" ? !Array.isArray(value) || value.length !== type.parts?.length : !type.holds(value)) {
      throw new TypeError(`${path} is ${isPlain(value) ? `{${Object.keys(value).join(", ")}}` : shown(value)}: want ${type.want}`);
    }
    if (type.kind === "value" || type.kind === "check" || seen.has(value)) return;
    if (type.kind === "class") seen.add(value);
    const fields = this.fieldsOf(type);
    for (const [name, field] of fields ?? []) {
      if (field.hasDefault && name[0] !== "#" && !(name in value)) throw new TypeError(`${path}.${name} is missing, and its default would come back: assign to it`);
      const isLeftOut = value[name] === undefined && (field.isOptional || name[0] === "#");
      if (!isLeftOut) this.#check(value[name], field.type, `${path}.${name}`, seen);
    }
    if (!type.item && !type.key && !type.parts) return;
    for (const [key, item] of fields ? Object.entries(value) : value.entries()) {
      this.#check(key, type.key, `a key of ${path}`, seen);
      if (!fields?.has(key)) this.#check(item, type.parts?.[key] ?? type.item, `${path}[]`, seen);
    }
  }

  /** @type {(type: Type | undefined, outer: unknown[]) => Form} Unlike the type of a result, it has all fields of a class. */
  #formOf(type, outer) {
    /** @type {(part: Type | undefined) => Form} */
    const inner = (part) => this.#formOf(part, type?.kind === "class" ? [...outer, type.declared] : outer);
    switch (type?.kind) {
      case "schema":
        this.classes.faults.push(`a row of ${this.table} has a schema, which only a command can have: name a type, or Object`);
        return {};
      case "value":
      case "check":
        return { ...described(type, "output", this.classes), title: undefined };
      case "nullable":
        return { anyOf: [inner(type.parts?.[0]), { type: "null" }] };
      case "tuple":
        return { type: "array", prefixItems: type.parts?.map(inner) };
      case "list":
      case "set":
        return { type: "array", items: inner(type.item) };
      case "map":
        return { type: "object", propertyNames: inner(type.key), additionalProperties: inner(type.item) };
    }
    const fields = this.fieldsOf(type);
    if (!fields || outer.includes(type?.declared)) return {};
    const all = [...fields];
    return {
      type: "object",
      properties: Object.fromEntries(all.map(([name, it]) => [name, { ...inner(it.type), "x-optional": it.isOptional || undefined }])),
      required: all.filter(([, it]) => !it.isOptional && !it.hasDefault).map(([name]) => name),
      additionalProperties: type?.isOpen ? inner(type.item) : undefined,
    };
  }
}
