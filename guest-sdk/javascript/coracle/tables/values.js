// Encodes and decodes rows. Unlike the state, a row must match its declared type, which the catalog guarantees.

import { Foreign, LOCKED, isPlain } from "../bare.js";
import { described } from "../described.js";
import { loadRow } from "../load.js";
import { lockContents } from "../narrow.js";
import { saveRow } from "../save.js";
import { OTHERS, classType, typeOf } from "../types.js";
import { RowCodec } from "./codecs.js";
import { isJson, isJsonType, isPrimitiveType } from "./json.js";
import { KeptParts } from "./kept.js";
import { shown } from "./keys.js";
import { MapOrder } from "./map-order.js";

/** @import { Classes } from "../classes.js" */
/** @import { Type } from "../types.js" */
/** @import { Form } from "./forms.js" */
/** @typedef {Map<string, { type?: Type, isOptional: boolean, hasDefault?: boolean }>} Fields */

/** @type {(declared: unknown, where: string, classes: Classes) => Type | undefined} */
export const typed = (declared, where, classes) =>
  typeOf(declared, where, { faults: classes.faults, isHooked: classes.isHooked.bind(classes) });

/**
 * Reduces a type to the kinds that save.js and load.js support.
 * @type {(type: Type | undefined) => Type | undefined}
 */
function forState(type) {
  if (!type || type.kind === "check" || type.kind === "tuple") return undefined;
  if (type.kind === "nullable") return forState(type.parts?.[0]);
  const fields =
    type.fields &&
    new Map(Array.from(type.fields, ([name, field]) => [name, { ...field, type: forState(field.type) }]));
  return { ...type, key: forState(type.key), item: forState(type.item), fields };
}

/** The row type of one table. */
export class RowType {
  /** @type {Map<Function, Fields>} */
  #ofClasses = new Map();

  /** @param {string} table @param {unknown} declared @param {Classes} classes */
  constructor(table, declared, classes) {
    this.table = table;
    this.kept = new KeptParts(table, (part) => saveRow(part, classType(part.constructor), table, classes));
    this.classes = classes;
    this.type = typed(declared, `a row of ${table}`, classes);
    this.inState = forState(this.type);
    this.form = this.#formOf(this.type, []);
    this.codec = new RowCodec(this.type, classes, (type) => this.fieldsOf(type));
    this.isJson = isJsonType(this.type);
    const fields = [...(this.type?.fields?.values() ?? [{ type: this.type }])];
    /** True if rows contain no nested objects. */
    this.isFlat = this.isJson && fields.every(({ type }) => isPrimitiveType(type));
  }

  /** Reads any stored row of the current layout, without validating it again. @param {string} text */
  load(text) {
    return loadRow(text, this.inState, this.table, this.classes, {});
  }

  /**
   * Encodes any row, or throws if it does not match the type. `codec` is faster for ordinary rows.
   * @param {unknown} row
   */
  encode(row) {
    if (isJson(row, this.type, 0)) return JSON.stringify(row);
    if (row === undefined) throw new TypeError("undefined is not a valid row: use delete()");
    this.#check(row, this.type, "row", new Set());
    return saveRow(row, this.inState, this.table, this.classes);
  }

  /**
   * Decodes and validates a row. Also returns this build's encoding, which may differ from the stored text.
   * @param {string} text
   * @param {boolean} [dropsUnknown] Ignores the fields that the row type lacks.
   * @returns {{ row: unknown, text: string, isJson?: boolean }}
   */
  decode(text, dropsUnknown) {
    if (!text.includes('"~#')) {
      const row = JSON.parse(text);
      const again = isJson(row, this.type, 0) && JSON.stringify(row);
      // An exponent may stand for a long integer that was rounded.
      if (again && (again === text || !again.includes("e+"))) return { row, text: again, isJson: true };
    }
    const row = loadRow(text, this.inState, this.table, this.classes, { dropsUnknown });
    // The reader has no types for the contents of tuples and of shared objects.
    if (dropsUnknown) this.#check(row, this.type, "row", new Set(), true);
    return { row, text: this.encode(row) };
  }

  /**
   * Runs a migration and returns the encoded result. The result is then decoded like a stored row, so a migration may
   * return plain JSON in place of a Date or a class instance.
   * @param {string} text
   * @param {(old: unknown) => unknown} migrate
   */
  migrated(text, migrate) {
    const order = new MapOrder();
    const row = order.migrate(loadRow(text, undefined, this.table, this.classes, { order }), migrate);
    if (row === undefined) throw new TypeError("`migrate` must return the new row");
    const type = this.inState?.kind === "class" && this.inState.holds(row) ? this.inState : undefined;
    // JSON would turn a shared object into separate copies.
    if (text.includes('"~#ref"') || !isJson(row, undefined, 0)) {
      return saveRow(row, type, this.table, this.classes, order);
    }
    return JSON.stringify(row, (_, value) => order.ordered(value));
  }

  /**
   * Returns the objects of a row, without the author's constants and the contents of hooked classes.
   * @param {unknown} row
   */
  partsOf(row) {
    const { names, layouts, hooks } = this.classes;
    /** @type {Set<object>} */
    const parts = new Set();
    for (const open = [row]; open.length > 0;) {
      const value = open.pop();
      if (typeof value !== "object" || value === null || parts.has(value) || names.has(value)) continue;
      const prototype = Object.getPrototypeOf(value);
      parts.add(value);
      if (hooks.has(prototype)) continue;
      const layout = layouts.get(prototype);
      if (prototype === Map.prototype || prototype === Set.prototype) {
        /** @type {Map<unknown, unknown>} */ (value).forEach((item, key) => open.push(item, key));
      } else if (layout || prototype === null || isPlain(value) || Array.isArray(value)) {
        for (const part of Object.values(value)) if (typeof part === "object") open.push(part);
        // The contents of a built-in base would be a copy, whose items are the row's.
        for (const { get } of layout?.privates.values() ?? []) open.push(get(value));
      }
    }
    return parts;
  }

  /**
   * Makes it an error to change a row, as far as JavaScript can.
   * @param {unknown} row
   * @param {Set<object>} [fetched] The objects that the row had when it was read. A Map, a Set or a Date that the
   *   machine added later stays mutable.
   */
  freeze(row, fetched) {
    if (this.isFlat) return void Object.freeze(row);
    this.#freezePlain(row);
    if (!fetched) return;
    for (const part of this.partsOf(row)) {
      if (!fetched.has(part) || LOCKED in part || part instanceof Foreign) continue;
      const prototype = Object.getPrototypeOf(part);
      const isHooked = this.classes.hooks.has(prototype);
      if (!isHooked && Object.isExtensible(part) && lockContents(part)) continue;
      const layout = isHooked ? undefined : this.classes.layouts.get(prototype);
      const canFreeze = layout ? !layout.base : prototype === null || isPlain(part) || prototype === Array.prototype;
      if (canFreeze) Object.freeze(part);
      if (!canFreeze || layout?.privates.size) this.kept.add(part);
    }
  }

  /** @param {unknown} row */
  #freezePlain(row) {
    const { classes } = this;
    /** @type {Set<object> | undefined} */
    let seen;
    for (const open = [row]; open.length > 0;) {
      const value = open.pop();
      if (typeof value !== "object" || value === null) continue;
      const prototype = Object.getPrototypeOf(value);
      if (prototype !== Object.prototype && !Array.isArray(value)) {
        if ((value instanceof Map || value instanceof Set) && !seen?.has(value) && !Object.isFrozen(value)) {
          (seen ??= new Set()).add(value);
          for (const part of value.values()) open.push(part);
        }
        const layout = classes.layouts.get(prototype);
        if (!layout || layout.base || classes.names.has(value)) continue;
      }
      // `isExtensible` is much cheaper than `isFrozen`, and usually decides.
      if (!Object.isExtensible(value) && Object.isFrozen(value)) continue;
      for (const part of Object.values(Object.freeze(value))) if (typeof part === "object") open.push(part);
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
    const [types, added] = ["fieldTypes", "addedFields"].map((name) =>
      Object.assign(Object.create(null), ...layout.chain.map((Part) => Part[name])),
    );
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

  /** @type {(value: any, type: Type | undefined, path: string, seen: Set<object>, drops?: boolean) => void} */
  #check(value, type, path, seen, drops) {
    if (!type) return;
    if (type.kind === "nullable") {
      return value === null ? undefined : this.#check(value, type.parts?.[0], path, seen, drops);
    }
    if (drops && type.kind === "shape" && !type.isOpen && isPlain(value)) {
      for (const name of Object.keys(value)) if (!type.fields?.has(name)) delete value[name];
    }
    if (type.kind === "tuple" ? !Array.isArray(value) || value.length !== type.parts?.length : !type.holds(value)) {
      throw new TypeError(
        `${path} is ${isPlain(value) ? `{${Object.keys(value).join(", ")}}` : shown(value)}: expected ${type.want}`,
      );
    }
    if (type.kind === "value" || type.kind === "check" || seen.has(value)) return;
    if (type.kind === "class") seen.add(value);
    const fields = this.fieldsOf(type);
    for (const [name, field] of fields ?? []) {
      if (field.hasDefault && name[0] !== "#" && !(name in value)) {
        throw new TypeError(`${path}.${name} is missing, and would be read back as its default: assign a value`);
      }
      const isAbsent = value[name] === undefined || (name in Object.prototype && !Object.hasOwn(value, name));
      const isLeftOut = isAbsent && (field.isOptional || name[0] === "#");
      if (!isLeftOut) this.#check(value[name], field.type, `${path}.${name}`, seen, drops);
    }
    if (!type.item && !type.key && !type.parts) return;
    for (const [key, item] of fields ? Object.entries(value) : value.entries()) {
      this.#check(key, type.key, `a key of ${path}`, seen, drops);
      if (!fields?.has(key)) this.#check(item, type.parts?.[key] ?? type.item, `${path}[]`, seen, drops);
    }
  }

  /**
   * Returns the JSON Schema of a row type. Unlike a result's schema, it includes all fields of a class.
   * @type {(type: Type | undefined, outer: unknown[]) => Form}
   */
  #formOf(type, outer) {
    /** @type {(part: Type | undefined) => Form} */
    const inner = (part) => this.#formOf(part, type?.kind === "class" ? [...outer, type.declared] : outer);
    if (type?.kind === "check" && !type.values) return { "x-opaque": true };
    if (type?.kind === "class" && this.classes.isHooked(type.declared)) return { "x-opaque": true };
    switch (type?.kind) {
      case "schema":
        this.classes.faults.push(
          `a row of ${this.table} has a schema, which only a command can have: declare a type or Object`,
        );
        return {};
      case "value":
      case "check":
        // A stored row type has no bounds. With them, an upgrade would count every integer column as narrowed.
        return { ...described(type, "output", this.classes), title: undefined, minimum: undefined, maximum: undefined };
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
      properties: Object.fromEntries(
        all.map(([name, field]) => [name, { ...inner(field.type), "x-optional": field.isOptional || undefined }]),
      ),
      required: all.filter(([, field]) => !field.isOptional && !field.hasDefault).map(([name]) => name),
      additionalProperties: type?.isOpen ? inner(type.item) : undefined,
    };
  }
}
