// Serializes a machine or a row in the JSON state format that all SDKs share.

import { Foreign, LOCKED, isPlain, toBase64 } from "./bare.js";
import { LOCKS, NARROW, ROW_PART, VIEWS, tuples } from "./narrow.js";
import { Faults } from "./places.js";
import { Runs } from "./runs.js";
import { Survey, hasOnlyData, isIrregularArray, isIrregularView, isJsonNumber } from "./survey.js";
import { Integer, isClass } from "./types.js";

/** @import { Classes, Layout, Root } from "./classes.js" */
/** @import { Place } from "./places.js" */
/** @import { MapOrder } from "./tables/map-order.js" */
/** @import { Type } from "./types.js" */

/** The maximum nesting depth. Deeper objects move to the `shared` list, which bounds the stack depth. */
const MAX_DEPTH = 100;

/** Collections of up to `FEW` items are searched for nested large collections, down to depth `MAX_WRAPPERS`. */
const [FEW, MAX_WRAPPERS] = [16, 3];

const MAX_KEYS = 1_024;

const UNSAVED = "If the constructor can recreate the value, list the field in `static unsavedFields`";
const HOOK = "Add { class, save, load } for it to `static stateClasses`";

const quoted = JSON.stringify;

/** @type {(this: object, key: string) => unknown} */
const setterOf = Reflect.get(Object.prototype, "__lookupSetter__");

/**
 * Returns a machine's snapshot in chunks. Throws a StateError that lists the values that could not be restored.
 * @param {Root} root
 * @returns {string[]}
 */
export function save(root) {
  const faults = new Faults();
  const fields = fieldsOf(root, faults);
  const survey = new Survey(root);
  const plain = fields.map(({ name, value, type }) => {
    const isBare = type !== undefined && isBareCollection(value, type);
    survey.add(name, value, isBare);
    return !type || isBare;
  });
  survey.finish();
  const runs = new Runs();
  const texts = fields.map(({ name, value }, at) => {
    return plain[at] && !survey.special.has(name) ? runs.expanded(plainText(value, runs, 0)) : undefined;
  });
  const looksLikeTag = texts.map((parts) => parts?.some((part) => part.includes('"~#')));

  // Whether keys have to be escaped is only known when the first tag is written.
  for (let escapes = false; ; escapes = true) {
    const writer = new Writer(root, survey, faults, escapes);
    const parts = fields.flatMap(({ name, value, type, isAbsent }, at) => {
      const key = `${at > 0 ? "," : ""}${writer.key(name, !root.isOpen && !root.takes(name))}:`;
      if (isAbsent) return [key, writer.absent()];
      const ready = escapes && looksLikeTag[at] ? undefined : texts[at];
      return [key, ...(ready ?? writer.runs.expanded(writer.value(value, type, undefined, name, 0)))];
    });
    const shared = writer.shared();
    faults.throwIfAny("the state cannot be saved:");
    if (!writer.isMarked) return ["{", ...parts, "}"];
    if (escapes || !(writer.hasTagLikeKey || looksLikeTag.includes(true))) {
      return [
        ...writer.runs.expanded(shared === "[]" ? '{"~#state":1}\n{' : `{"~#state":1,"shared":${shared}}\n{`),
        ...parts,
        "}",
      ];
    }
  }
}

/**
 * Encodes a table row in the state format, or throws a StateError.
 * @type {(row: unknown, type: Type | undefined, table: string, classes: Classes, order?: MapOrder) => string}
 */
export function saveRow(row, type, table, classes, order) {
  const [root, faults] = [/** @type {Root} */ ({ classes }), new Faults()];
  const survey = new Survey(root);
  survey.add(table, row, false);
  survey.finish();
  const writer = new Writer(root, survey, faults, true);
  writer.keepsLocks = false;
  writer.order = order;
  const text = writer.value(row, type, undefined, table, 0);
  const shared = writer.shared();
  faults.throwIfAny("within");
  const mark =
    writer.isMarked || writer.hasTagLikeKey ? `{"~#state":1${shared === "[]" ? "" : `,"shared":${shared}`}}\n` : "";
  return writer.runs.expanded(mark + text).join("");
}

/** @param {Root} root @param {Faults} faults */
function fieldsOf(root, faults) {
  const fields = [];
  const names = new Set([...Object.keys(Object.fromEntries(root.first)), ...Reflect.ownKeys(root.machine)]);
  for (const key of names) {
    const name = String(key);
    if (root.unsaved.has(name)) continue;
    const first = root.first.get(name);
    const found = root.describe(/** @type {string} */ (key));
    const code = found?.get ?? found?.value;
    // Skip unchanged functions and undefined fields, which the constructor recreates.
    if (first?.code ? code === first.code : first?.isUndefined && found && code === undefined) {
      const variable = first?.code && capturedVariable(first.code);
      if (variable) {
        faults.add({ key: name }, `this function keeps state in the variable \`${variable}\`. Make that a field`);
      }
      continue;
    }
    const obstacle = found && propertyObstacle(key, found);
    if (obstacle) faults.add({ key: name }, `${obstacle}. ${UNSAVED}`);
    else fields.push({ name, value: found?.value, type: root.typeOf(name), isAbsent: !found });
  }
  return fields;
}

/**
 * Returns the name of an outer variable that a function increments or otherwise updates, if any.
 * @param {Function} code
 */
function capturedVariable(code) {
  const source = String(code).replace(
    /"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|\/\*[^]*?\*\/|\/(?! )(?:[^/\\\n]|\\.)+\//g,
    "",
  );
  const changes = /(?:\+\+|--)([A-Za-z_]\w*)(?![\w.[$])|(?<![\w.#$])([A-Za-z_]\w*)(?:\+\+|--| [-+*]= )/g;
  const changed = [...source.matchAll(changes)].map(([, before, after]) => before ?? after);
  /** @type {(name: string) => RegExp} */
  const declares = (name) =>
    new RegExp(`\\b(?:let|var|function)\\b[^;]*\\b${name}\\b|\\b${name}\\b[^()]*\\) (?:=>|\\{)`);
  return changed.find((name) => !declares(name).test(source));
}

/** @type {(key: string | symbol, found: PropertyDescriptor) => string | undefined} */
function propertyObstacle(key, found) {
  if (typeof key === "symbol") return "a key that is a symbol cannot be saved";
  if (!("value" in found)) return "a getter or setter can only be saved as part of a class";
  return found.enumerable ? undefined : "a property that is not enumerable cannot be saved";
}

/** @type {(value: any, type: Type) => boolean} */
function isBareCollection(value, type) {
  if (type.isTagged || type.item || !type.holds(value)) return false;
  return type.kind === "set" || (type.kind === "map" && !type.key && hasPlainKeys(value, type));
}

/** @type {(map: Map<unknown, unknown>, type: Type) => boolean} */
function hasPlainKeys(map, { key }) {
  if (key && key.declared !== String) {
    return [Integer, BigInt].includes(key.declared) && [...map.keys()].every(isWholeKey(key));
  }
  for (const key of map.keys()) if (typeof key !== "string") return false;
  return true;
}

/** @type {(type: Type) => (key: unknown) => boolean} */
const isWholeKey = (type) => (key) => type.holds(key) && !Object.is(key, -0);

/** @type {(value: any, runs: Runs, depth: number) => string} */
function plainText(value, runs, depth) {
  if (typeof value !== "object" || value === null || depth > MAX_WRAPPERS) return quoted(value);
  const isMap = value instanceof Map;
  const isList = Array.isArray(value) || value instanceof Set;
  const all = Array.isArray(value) ? value : isList ? [...value] : isMap ? [...value.keys()] : Object.keys(value);
  /** @type {(item: unknown) => string} */
  const text = all.length > FEW ? quoted : (item) => plainText(item, runs, depth + 1);
  const items = runs.begin(isList ? "[]" : "{}");
  if (!isList) for (const key of all) items.add(`${quoted(key)}:${text(isMap ? value.get(key) : value[key])}`);
  else if (all.length <= FEW) for (const item of all) items.add(text(item));
  else for (let at = 0; at < all.length; at += FEW) items.add(quoted(all.slice(at, at + FEW)).slice(1, -1));
  return items.end();
}

class Writer {
  isMarked = false;
  /** Whether to record that objects are frozen. False for rows, which the SDK itself freezes after a call. */
  keepsLocks = true;
  /** @type {MapOrder | undefined} Set for the result of a migration. */
  order;
  /** True if a key that looks like a type tag was written. */
  hasTagLikeKey = false;
  runs = new Runs();
  /** @type {Map<string, string>} A cache of encoded keys. */
  #keys = new Map();
  /** @type {Map<object, number>} The shared objects, and their numbers. */
  #hoisted = new Map();
  /** @type {Place[]} The path at which each shared object was first found. */
  #places = [];

  /** @param {Root} root @param {Survey} survey @param {Faults} faults @param {boolean} escapes */
  constructor(root, survey, faults, escapes) {
    this.root = root;
    this.classes = root.classes;
    this.survey = survey;
    this.faults = faults;
    this.escapes = escapes;
  }

  /** @param {string} word @param {string} bare */
  tag(word, bare) {
    this.isMarked = true;
    return `{"~#${word}":${bare}}`;
  }

  /** @param {string} name @param {string} text */
  as(name, text) {
    return this.tag("as", `["${name}",${text}]`);
  }

  /** Encodes a deleted field, so that a restore does not apply its default. */
  absent() {
    return this.as("absent", "null");
  }

  /**
   * @param {string} key
   * @param {boolean} isUndeclared Escapes the key, to distinguish an undeclared field from an older build's field.
   */
  key(key, isUndeclared = false) {
    const known = isUndeclared ? undefined : this.#keys.get(key);
    if (known) return known;
    const looksLikeTag = key.startsWith("~#");
    this.hasTagLikeKey ||= looksLikeTag;
    this.isMarked ||= isUndeclared;
    const text = quoted(isUndeclared || (looksLikeTag && this.escapes) ? `~#:${quoted(key)}` : key);
    if (this.#keys.size >= MAX_KEYS) this.#keys.clear();
    if (!isUndeclared) this.#keys.set(key, text);
    return text;
  }

  /** @param {Place} place @param {string} reason */
  refuse(place, reason) {
    this.faults.add(place, reason);
    return "null";
  }

  /** Encodes the objects that `~#ref` tags refer to, directly or indirectly. */
  shared() {
    const items = this.runs.begin("[]");
    for (const [object, number] of this.#hoisted) items.add(this.#locked(object, undefined, this.#places[number], 0));
    return items.end();
  }

  /**
   * @param {any} value
   * @param {Type | undefined} type
   * @param {Place | undefined} up
   * @param {string | number | undefined} key
   * @param {number} depth
   * @returns {string}
   */
  value(value, type, up, key, depth) {
    if (value === null) return "null";
    if (value === undefined) return this.tag("undefined", "null");
    if (type && !type.holds(value)) {
      const text = this.value(value, undefined, up, key, depth);
      return this.#wouldBeMisread(value, type) ? this.as("any", text) : text;
    }
    switch (typeof value) {
      case "string":
      case "boolean":
        return quoted(value);
      case "number":
        return isJsonNumber(value)
          ? String(value)
          : this.tag("float", value === 0 ? '"-0.0"' : `"${value.toExponential()}"`);
      case "bigint":
        return this.tag("int", `"${value}"`);
      case "object":
        break;
      default:
        return this.#named(value, { up, key });
    }
    if (value === this.root.machine) return this.tag("ref", '"root"');
    const place = { up, key };
    if (!this.survey.shared.has(value) && (depth < MAX_DEPTH || value instanceof Foreign)) {
      return this.#locked(value, type, place, depth + 1);
    }
    if (!this.#hoisted.has(value)) this.#hoisted.set(value, this.#places.push(place) - 1);
    const reference = this.tag("ref", String(this.#hoisted.get(value)));
    // A shared object is written without its element types, so it must be read without them.
    return type?.item || type?.key || type?.fields ? this.as("any", reference) : reference;
  }

  /**
   * Returns whether a reader would convert or reject a value that does not match its field's type.
   * @param {unknown} value
   * @param {Type} type
   */
  #wouldBeMisread(value, type) {
    if (!type.isGuess || type.kind === "value" || this.classes.isHooked(type.declared)) return true;
    return typeof value === "object" && !(type.kind === "set" ? isPlain(value) : Array.isArray(value));
  }

  /** @param {Function | symbol} value @param {Place} place */
  #named(value, place) {
    const name = this.classes.names.get(value);
    if (name !== undefined) return this.as("constant", quoted(name));
    const key = typeof value === "symbol" ? Symbol.keyFor(value) : undefined;
    if (key !== undefined) return this.as("symbol", quoted(key));
    return this.refuse(
      place,
      `a ${typeof value} can only be saved if it is declared at the top level of one of your files`,
    );
  }

  /** @type {(object: any, type: Type | undefined, place: Place, depth: number) => string} */
  #locked(object, type, place, depth) {
    if (object instanceof Foreign) return this.tag(object.tag, quoted(object.value));
    const constant = this.classes.names.get(object);
    if (constant !== undefined && Object.isFrozen(object)) return this.as("constant", quoted(constant));
    const text = this.#object(object, constant === undefined && !type?.isTagged ? type : undefined, place, depth);
    if (constant !== undefined) return this.as("static", `[${quoted(constant)},${text}]`);
    if (this.keepsLocks && LOCKED in object) return this.as(ROW_PART, text);
    if (Object.isExtensible(object) || !this.keepsLocks || this.survey.saved.has(object)) return text;
    return this.as(LOCKS.find(([, is]) => is(object))?.[0] ?? "", text);
  }

  /** @type {(object: any, type: Type | undefined, place: Place, depth: number) => string} */
  #object(object, type, place, depth) {
    const prototype = Object.getPrototypeOf(object);
    if (prototype === Object.prototype) return this.#members(object, type, place, depth);
    if (prototype === null) return this.as("null-prototype", this.#members(object, undefined, place, depth));
    if (prototype === Array.prototype) {
      if (isIrregularArray(object)) return this.as("sparse", this.#members(object, undefined, place, depth));
      const text = this.#list(object, type?.item, place, depth);
      return tuples?.has(object) ? this.tag("tuple", text) : text;
    }

    const hook = this.classes.hooks.get(prototype);
    const layout = hook ? undefined : this.classes.layoutOf(prototype);
    if (hook || layout) {
      if (layout?.obstacle) return this.refuse(place, `a ${layout.name} cannot be saved: ${layout.obstacle}. ${HOOK}`);
      const Class = hook?.class ?? layout?.Class;
      const text = layout
        ? this.#instance(object, layout, place, depth)
        : this.value(this.survey.saved.get(object), undefined, place, undefined, depth);
      // A bare null or tag would not reach the hook.
      if (type?.declared === Class && (layout || !/^(null|\{"~#)/.test(text))) return text;
      const name = this.classes.names.get(Class);
      if (name !== undefined) return this.tag("class", `[${quoted(name)},${text}]`);
    }
    return this.#builtIn(object, prototype, type, place, depth);
  }

  /** @type {(object: any, prototype: any, type: Type | undefined, place: Place, depth: number) => string} */
  #builtIn(object, prototype, type, place, depth) {
    const name = prototype.constructor?.name || "nameless class";
    const narrow = NARROW.get(prototype);
    const isView = VIEWS.get(name)?.prototype === prototype;
    if (!narrow && !isView && prototype !== Map.prototype && prototype !== Set.prototype) {
      if (prototype.constructor?.prototype !== prototype) {
        return this.refuse(place, "its prototype belongs to no class");
      }
      if (prototype.constructor.coracleObstacle) return this.refuse(place, prototype.constructor.coracleObstacle);
      const own = `If it is yours, declare it at the top level, or add \`static stateClasses = { ${name} }\``;
      return this.refuse(
        place,
        `a ${name} cannot be saved. ${HOOK}. ${isClass(prototype.constructor) ? own : UNSAVED}`,
      );
    }
    const own =
      object instanceof Error || LOCKED in object
        ? 0
        : object instanceof RegExp
          ? Reflect.ownKeys(object).length - 1
          : undefined;
    if (own ?? (isView && "length" in object ? isIrregularView(object) : Reflect.ownKeys(object).length)) {
      return this.refuse(place, `properties that were added to a ${name} cannot be saved`);
    }

    if (prototype === Map.prototype) return this.#map(object, type, place, depth);
    if (prototype === Set.prototype) {
      const text = this.#list([...object], type?.item, place, depth);
      return type ? text : this.tag("set", text);
    }
    if (isView && this.survey.shared.has(object.buffer)) {
      const view = [name, object.buffer, object.byteOffset, object.length ?? object.byteLength];
      return this.as("view", this.#list(view, undefined, place, depth));
    }
    if (!narrow) return type ? `"${toBase64(object)}"` : this.tag("bytes", `"${toBase64(object)}"`);
    // RFC 3339 has the years from 1 to 9999.
    if (prototype === Date.prototype && /^(?!0000)\d/.test(object.toJSON())) return this.tag("time", quoted(object));
    return this.as(
      name,
      this.value(this.survey.saved.get(object) ?? narrow.save(object), undefined, place, undefined, 0),
    );
  }

  /** @type {(items: unknown[], type: Type | undefined, place: Place, depth: number) => string} */
  #list(items, type, place, depth) {
    const texts = this.runs.begin("[]");
    for (let at = 0; at < items.length; at++) texts.add(this.value(items[at], type, place, at, depth));
    return texts.end();
  }

  /** @type {(map: Map<any, unknown>, type: Type | undefined, place: Place, depth: number) => string} */
  #map(map, type, place, depth) {
    const isObject = type !== undefined && hasPlainKeys(map, type);
    const texts = this.runs.begin(isObject ? "{}" : "[]");
    let count = 0;
    for (const [key, item] of map) {
      /** @type {string | number} */
      const step = Object(key) === key || typeof key === "symbol" ? count : String(key);
      /** @type {string} */
      const keyText = isObject ? this.key(String(key)) : this.value(key, type?.key, place, step, depth);
      const text = this.value(item, type?.item, place, step, depth);
      texts.add(isObject ? `${keyText}:${text}` : `[${keyText},${text}]`);
      count++;
    }
    return isObject ? texts.end() : this.tag("map", texts.end());
  }

  /**
   * Returns the keys of an object's own properties. Those that cannot be saved become faults.
   * @param {any} object
   * @param {Place} place
   * @param {Layout} [layout]
   */
  #names(object, place, layout) {
    const names = Object.keys(object);
    if (!layout?.base && hasOnlyData(object, names) && !names.some(setterOf, object)) return names;
    return Reflect.ownKeys(object).flatMap((key) => {
      if (typeof key === "string" && layout?.base?.holds?.(object, key)) return [];
      const found = /** @type {PropertyDescriptor} */ (Object.getOwnPropertyDescriptor(object, key));
      const obstacle = key === "length" && Array.isArray(object) ? undefined : propertyObstacle(key, found);
      if (obstacle) this.refuse({ up: place, key: String(key) }, obstacle);
      return obstacle ? [] : [String(key)];
    });
  }

  /** @type {(object: any, type: Type | undefined, place: Place, depth: number) => string} */
  #members(object, type, place, depth) {
    const texts = this.runs.begin("{}");
    for (const key of this.#names(this.order?.ordered(object) ?? object, place)) {
      const field = type?.fields?.get(key);
      texts.add(`${this.key(key)}:${this.value(object[key], field ? field.type : type?.item, place, key, depth)}`);
    }
    return texts.end();
  }

  /** @type {(object: any, layout: Layout, place: Place, depth: number) => string} */
  #instance(object, layout, place, depth) {
    const names = this.#names(object, place, layout);
    for (const name of layout.privates.keys()) {
      if (Object.hasOwn(object, name)) {
        this.refuse({ up: place, key: name }, "a public field has the name of a private one");
      }
      names.push(name);
    }
    const texts = [];
    for (const name of names) {
      const accessor = layout.privates.get(name);
      const item = accessor ? accessor.get(object) : object[name];
      if (typeof item === "function" && layout.methods.get(name) === String(item)) continue;
      const key = this.key(name, !layout.isOpen && !layout.takes(name));
      texts.push(`${key}:${this.value(item, layout.typeOf(name), place, name, depth)}`);
    }
    for (const name of layout.expected) {
      if (!layout.privates.has(name) && !Object.hasOwn(object, name)) texts.push(`${this.key(name)}:${this.absent()}`);
    }
    return `{${texts.join()}}`;
  }
}
