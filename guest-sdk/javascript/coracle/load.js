// Restores a machine or a row from the JSON state format that all SDKs share.

import { Foreign, Misfit, define, fromBase64, isPlain, parseExact, toBigInt, toDate, tooLarge } from "./bare.js";
import { CONTENTS } from "./bases.js";
import { LOCKS, NARROW_BY_NAME, ROW_PART, VIEWS, keepTuple, lockContents } from "./narrow.js";
import { keysOf, parse } from "./parse.js";
import { Faults, StateError } from "./places.js";
import { SAVED_AS_BYTES, SavedKinds, stringMarks } from "./string_kinds.js";
import { MAP, SET, bareKey, valueOf } from "./types.js";

/** @import { Classes, Layout, Root } from "./classes.js" */
/** @import { Place } from "./places.js" */
/** @import { Type } from "./types.js" */
/** @import { MapOrder } from "./tables/map-order.js" */
/**
 * @typedef {object} RowOptions
 * @property {boolean} [dropsUnknown] Ignores the fields that the types lack.
 * @property {MapOrder} [order] Set if the row is read without its type, for a migration.
 */

const ESCAPE = "~#:";

/** The placeholder for a field that was deleted. */
const ABSENT = Symbol("absent");

/** The placeholder for a shared object that a `load` hook has not returned yet. */
const UNFINISHED = Symbol("unfinished");

/** The tags whose value is a string, which a String or a class with a `load` hook can accept. */
const TEXTS = ["time", "decimal", "date", "duration", "uuid"];

/** The number of collection items that are read before their children. This bounds the memory of deferred work. */
const SLICE = 256;

/**
 * Restores the state of a new machine. Throws a StateError that lists the incompatible values.
 * @param {Root} root
 * @param {string | Iterable<string>} text The snapshot, whole or in chunks.
 */
export function load(root, text) {
  const { state, mark, isExact, spaces } = parse(typeof text === "string" ? [text] : text);
  if (mark && mark["~#state"] !== 1) {
    throw new StateError(`the state has format ${mark["~#state"]}, but this SDK supports only format 1`);
  }
  if (!isPlain(state)) throw new StateError("the snapshot is in an unrecognized format: expected a JSON object");
  const haveKindsChanged = spaces.includes("\r") && spaces !== stringMarks(root);
  new Reader(root, mark, isExact).machine(state, haveKindsChanged ? new SavedKinds(spaces, Boolean(mark)) : undefined);
}

/**
 * Decodes a table row, or throws a StateError. Tags apply even without the header, which other SDKs may omit.
 * @type {(text: string, type: Type | undefined, table: string, classes: Classes, options: RowOptions) => unknown}
 */
export function loadRow(text, type, table, classes, options) {
  const { state, mark, isExact } = parse([text]);
  if (mark && mark["~#state"] !== 1) {
    throw new StateError(`the row has format ${mark["~#state"]}, but this SDK supports only format 1`);
  }
  return new Reader(/** @type {Root} */ ({ classes }), mark ?? {}, isExact).row(state, type, { key: table }, options);
}

/** @type {(bare: unknown) => [string, any]} */
function named(bare) {
  if (!Array.isArray(bare) || bare.length !== 2 || typeof bare[0] !== "string") {
    throw new Misfit("want [name, value]", true);
  }
  return [bare[0], bare[1]];
}

/** @type {(bare: unknown) => number} */
function toFloat(bare) {
  if (typeof bare === "string" && /^(NaN|-?Infinity|-?\d+(\.\d*)?(e[-+]?\d+)?)$/i.test(bare)) return Number(bare);
  throw new Misfit("expected a float encoded as a string", true);
}

/** Decodes UTF-8 that may contain lone surrogates. Other invalid text becomes a Foreign value. @param {string} bare */
function toText(bare) {
  const parts = Array.from(fromBase64(bare), (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
  /** @type {(all: string, high: string, low: string) => string} */
  const surrogate = (_, high, low) =>
    String.fromCharCode(0xd000 | ((parseInt(high, 16) & 63) << 6) | (parseInt(low, 16) & 63));
  try {
    // Adjacent high and low surrogates would merge into one character.
    if (!/%ed%a.%..%ed%b/.test(parts)) return decodeURIComponent(parts.replace(/%ed%([ab].)%([89ab].)/g, surrogate));
  } catch {
    // The bytes are preserved as a Foreign value below.
  }
  return new Foreign("text", bare);
}

/**
 * Builds values from parsed JSON. Objects are created empty and filled later, which supports cycles and keeps the stack
 * shallow.
 */
class Reader {
  faults = new Faults();
  /** @type {(() => void)[]} */
  #fills = [];
  /**
   * Tasks that need fully populated objects. They run in reverse order, so children precede their parents.
   * @type {(() => void)[]}
   */
  #finishes = [];
  /** @type {Map<number, unknown>} */
  #shared = new Map();
  /** While true, a value that does not match its type is kept unconverted. */
  #isLenient = false;
  /** The number of references resolved to objects that may not be populated yet. */
  #repeats = 0;
  /** @type {RowOptions} */
  #options = {};
  /** @type {SavedKinds | undefined} */
  #kinds;

  /** @param {Root} root @param {any} mark @param {boolean} isExact True if the input contains integers beyond 2^53. */
  constructor(root, mark, isExact) {
    this.root = root;
    this.classes = root.classes;
    this.mark = mark;
    this.isPlain = !mark && !isExact;
  }

  /** @param {any} state @param {SavedKinds} [kinds] */
  machine(state, kinds) {
    this.#kinds = kinds;
    const { root } = this;
    const saved = [...root.first].filter(
      ([name, first]) => !first.code && !first.isUndefined && !root.unsaved.has(name),
    );
    this.#fields(root.machine, state, root, root.layout, {}, () => saved.map(([name]) => name));
    this.#settle(0, 0);
    this.faults.throwIfAny("the state does not fit this build:");
  }

  /** @type {(raw: unknown, type: Type | undefined, place: Place, options: RowOptions) => unknown} */
  row(raw, type, place, options) {
    this.#options = options;
    const row = this.#at(raw, type, place);
    this.#settle(0, 0);
    this.faults.throwIfAny("within");
    return row;
  }

  /**
   * Runs deferred tasks until `#fills` and `#finishes` have shrunk to the given lengths.
   * @param {number} fills
   * @param {number} finishes
   */
  #settle(fills, finishes) {
    while (this.#fills.length > fills) this.#fills.pop()?.();
    while (this.#finishes.length > finishes) this.#finishes.pop()?.();
  }

  /**
   * @template T
   * @param {T} object
   * @param {Place} place
   * @param {() => void} fill
   */
  #defer(object, place, fill) {
    const isLenient = this.#isLenient;
    this.#fills.push(() => {
      this.#isLenient = isLenient;
      this.#guarded(place, fill);
    });
    return object;
  }

  /**
   * Schedules a collection to be read in slices.
   * @template T
   * @param {T} object
   * @param {Place} place
   * @param {number} count
   * @param {(at: number) => unknown} read
   * @param {() => void} [end] Called after the last item.
   * @param {number} from
   * @returns {T}
   */
  #bySlices(object, place, count, read, end, from = 0) {
    return this.#defer(object, place, () => {
      const to = Math.min(from + SLICE, count);
      if (to < count) {
        const [finishes, repeats] = [this.#finishes.length, this.#repeats];
        this.#bySlices(object, place, count, read, end, to);
        // This step runs when the parts of the slice are filled.
        this.#fills.push(() => this.#repeats === repeats && this.#settle(Infinity, finishes));
      }
      for (let at = from; at < to; at++) read(at);
      if (to === count) end?.();
    });
  }

  /** @param {Place} place @param {() => unknown} work May run the author's code. Errors are recorded as faults. */
  #guarded(place, work) {
    try {
      return work();
    } catch (error) {
      return this.faults.add(place, error instanceof Misfit ? error.reason : String(error));
    }
  }

  /** Reads a value and all its children immediately. @param {unknown} raw @param {Place} place */
  #readEagerly(raw, place) {
    const [fills, finishes, isLenient] = [this.#fills.length, this.#finishes.length, this.#isLenient];
    const value = this.#at(raw, undefined, place);
    this.#settle(fills, finishes);
    this.#isLenient = isLenient;
    return value;
  }

  /** @type {(raw: any, type: Type | undefined, up: Place, key: string | number) => any} */
  #read(raw, type, up, key) {
    if (!type && (this.isPlain || (typeof raw !== "object" && typeof raw !== "bigint"))) return raw;
    return this.#at(raw, type, { up, key });
  }

  /** @type {(raw: any, type: Type | undefined, place: Place) => any} */
  #at(raw, type, place) {
    if (raw === null) return null;
    try {
      if (this.mark && isPlain(raw)) {
        for (const key in raw) {
          if (!key.startsWith("~#") || key.startsWith(ESCAPE)) break;
          if (Object.keys(raw).length > 1) throw new Misfit(`the tag ${key} must be the only member of its object`);
          return this.#tagged(key.slice(2), raw[key], type, place);
        }
      }
      return this.#bare(raw, type, place);
    } catch (error) {
      return this.faults.add(place, error instanceof Misfit ? error.reason : String(error));
    }
  }

  /** @type {(raw: any, type: Type | undefined, place: Place) => any} */
  #bare(raw, type, place) {
    if (type) {
      try {
        return this.#typed(raw, type, place);
      } catch (error) {
        const isSoft = this.#isLenient || (type.isGuess && !(/** @type {Misfit} */ (error).isFinal));
        if (!(error instanceof Misfit && isSoft)) throw error;
      }
    }
    if (typeof raw === "bigint" && this.#options.order) return raw;
    if (typeof raw === "bigint") throw new Misfit(`${tooLarge(raw).reason} in \`static fieldTypes\``);
    if (typeof raw !== "object" || raw === null || this.isPlain) return raw;
    return Array.isArray(raw) ? this.#list(raw, undefined, place) : this.#record(raw, undefined, place);
  }

  /** @type {(raw: any, type: Type, place: Place) => any} */
  #typed(raw, type, place) {
    if (type.kind === "value") return valueOf(type, raw);
    if (type.kind === "class") return this.#instance(raw, type.declared, place);
    if (Array.isArray(raw)) {
      if (type.kind === "list") return this.#list(raw, type.item, place);
      if (type.kind === "set") return this.#set(raw, type.item, place);
      if (type.kind === "map" && !type.isGuess) return this.#pairs(raw, type, place);
    } else if (isPlain(raw)) {
      if (type.kind === "map") return this.#map(raw, type, place);
      if (type.kind === "shape") return this.#record(raw, type, place);
    }
    throw new Misfit(`expected ${type.want}. \`static formerFields\` can convert it`);
  }

  /** @type {(word: string, bare: any, type: Type | undefined, place: Place) => any} */
  #tagged(word, bare, type, place) {
    const declared = type?.isGuess ? undefined : type;
    if (TEXTS.includes(word) && (declared?.declared === String || this.classes.isHooked(declared?.declared))) {
      return this.#bare(bare, declared, place);
    }
    switch (word) {
      case "undefined":
        return undefined;
      case "as":
        return this.#narrow(...named(bare), type, place);
      case "class":
        return this.#class(...named(bare), type, place);
      case "ref":
        return this.#checkType(this.#reference(bare, type, place), declared);
      case "set":
      case "tuple":
      case "map": {
        if (!Array.isArray(bare)) throw new Misfit("expected a list");
        const kinds = word === "map" ? ["map"] : ["list", "set"];
        if (word === "tuple" && declared?.kind !== "set") keepTuple(bare);
        if (declared && kinds.includes(declared.kind)) return this.#typed(bare, declared, place);
        return this.#checkType(this.#bare(bare, { map: MAP, set: SET, tuple: undefined }[word], place), declared);
      }
      case "float":
        return this.#checkType(toFloat(bare), declared);
      case "int":
        return this.#checkType(toBigInt(bare), declared);
      case "bytes":
        return this.#checkType(fromBase64(bare), declared);
      case "text":
        return this.#checkType(toText(bare), declared);
      case "time":
        // A Date cannot represent a named time zone or a time without an offset.
        return this.#checkType(
          declared || /(Z|[+-]\d\d:\d\d)$/i.test(bare) ? toDate(bare) : new Foreign(word, bare),
          declared,
        );
      default:
        if (word !== "some" && !TEXTS.includes(word)) throw new Misfit(`this SDK does not know the tag ~#${word}`);
        return this.#checkType(new Foreign(word, bare), declared);
    }
  }

  /** @type {(value: unknown, type: Type | undefined) => unknown} */
  #checkType(value, type) {
    // The fields of a shape are not populated yet, so they cannot be checked.
    if (!type || type.isGuess || this.#isLenient || (type.kind === "shape" ? isPlain(value) : type.holds(value))) {
      return value;
    }
    if (type.kind === "value" && typeof value !== "object") return valueOf(type, value);
    throw new Misfit(`expected ${type.want}. \`static formerFields\` can convert it`);
  }

  /** @type {(index: any, type: Type | undefined, place: Place) => unknown} */
  #reference(index, type, place) {
    if (index === "root" || this.#shared.has(index)) this.#repeats++;
    if (index === "root") return this.root.machine;
    if (!Number.isInteger(index) || !(index in (this.mark.shared ?? []))) {
      throw new Misfit(`dangling reference to object ${index} of the saved state`);
    }
    if (!this.#shared.has(index)) {
      this.#shared.set(index, UNFINISHED);
      const fills = this.#fills.length;
      this.#shared.set(index, this.#at(takeMember(this.mark.shared, index), type, place));
      this.#once(index, fills);
    } else if (this.#waiting.has(index)) this.#fills.push(...(this.#waiting.get(index) ?? []));
    if (this.#shared.get(index) === UNFINISHED) {
      throw new Misfit("the result of a `save` hook must not contain the object being saved");
    }
    return this.#shared.get(index);
  }

  /**
   * The pending tasks of each shared object. They run early if a `load` hook needs the object.
   * @type {Map<number, (() => void)[]>}
   */
  #waiting = new Map();

  /** @param {number} index @param {number} from */
  #once(index, from) {
    const fills = this.#fills.splice(from);
    const fill = () => this.#waiting.delete(index) && fills.forEach((task) => task());
    this.#waiting.set(index, [fill]);
    this.#fills.push(fill);
  }

  /** @type {(name: string, raw: any, type: Type | undefined, place: Place) => any} */
  #narrow(name, raw, type, place) {
    const narrow = NARROW_BY_NAME.get(name);
    if (narrow) return this.#checkType(narrow.load(this.#readEagerly(raw, place)), type);
    const lock = name === ROW_PART ? lockContents : LOCKS.find(([lockName]) => lockName === name)?.[2];
    if (lock) {
      /** @type {any} */
      let object = undefined;
      this.#finishes.push(() => object && lock(object));
      return (object = this.#at(raw, type, place));
    }
    switch (name) {
      case "absent":
        return ABSENT;
      case "any":
        return this.#at(raw, undefined, place);
      case "symbol":
        return Symbol.for(raw);
      case "constant":
        return this.#constant(raw);
      case "static": {
        const [constant, { "~#class": saved }] = named(raw);
        const object = this.#constant(constant);
        const layout = this.classes.layout(object.constructor);
        return this.#defer(object, place, () => this.#fill(object, saved[1], layout, place));
      }
      case "view": {
        const [view, ...range] = this.#readEagerly(raw, place);
        return new (VIEWS.get(view))(...range);
      }
      case "null-prototype":
      case "sparse": {
        const object = name === "sparse" ? [] : Object.create(null);
        return this.#defer(object, place, () => {
          for (const key of Object.keys(raw)) {
            const item = this.#read(raw[key], undefined, place, key);
            if (name === "sparse" && key === "length") object.length = item;
            else define(object, this.#key(key), item);
          }
        });
      }
      default:
        return this.#at(raw, type, place);
    }
  }

  /** @param {string} name */
  #constant(name) {
    if (!this.classes.byName.has(name)) throw new Misfit(`this build does not declare ${name}`);
    return this.classes.byName.get(name);
  }

  /** @type {(name: string, raw: any, type: Type | undefined, place: Place) => any} */
  #class(name, raw, type, place) {
    const Class = this.classes.byName.get(name);
    if (typeof Class === "function" && (!type || type.isGuess || type.kind === "class")) {
      return this.#checkType(this.#instance(raw, Class, place), type);
    }
    if (type && (!type.isGuess || type.kind === "class")) return this.#at(raw, { ...type, isGuess: false }, place);
    throw new Misfit(
      `this build has no class ${name}. If it has another name now, add \`static stateClasses = { ${name}: NewName }\``,
    );
  }

  /** @type {(raw: any, Class: any, place: Place) => any} */
  #instance(raw, Class, place) {
    const hook = this.classes.hooks.get(Class.prototype);
    if (hook) return hook.load(this.#readEagerly(raw, place));
    const layout = this.classes.layout(Class);
    if (!isPlain(raw)) throw new Misfit(`expected the fields of a ${layout.name}`);
    if (layout.obstacle) throw new Misfit(`a ${layout.name} cannot be restored: ${layout.obstacle}`, true);
    const object = layout.blank();
    return this.#defer(object, place, () => this.#fill(object, raw, layout, place));
  }

  /** @type {(object: any, raw: any, layout: Layout, place: Place) => void} */
  #fill(object, raw, layout, place) {
    const expected = () => layout.expected.filter((name) => !layout.methods.has(name));
    /** @type {Set<string>} */
    const given = new Set();
    // Defaults are applied after the `formerFields` functions, which may supply the missing fields.
    const complete = () => {
      for (const name of layout.expected) {
        if (given.has(name) || layout.methods.has(name)) continue;
        const make = layout.firstValue(name);
        if (make) this.#guarded({ up: place, key: name }, () => assign(object, layout, name, make(object)));
        else {
          this.faults.add(
            { up: place, key: name },
            `saved instances lack it. Add \`static addedFields = { ${name}: () => VALUE }\` to ${layout.name}`,
          );
        }
      }
    };
    const at = this.#finishes.push(complete);
    this.#fields(object, raw, layout, layout, place, expected, given);
    if (this.#finishes.length === at && layout.expected.every((name) => given.has(name))) this.#finishes.pop();
  }

  /**
   * Sets the fields of the machine, or of an instance.
   * @param {any} object
   * @param {any} raw
   * @param {Root | Layout} owner
   * @param {Layout} layout
   * @param {Place} place
   * @param {() => string[]} expected The fields that a state of this build has.
   * @param {Set<string>} given Collects the names of the fields that were set.
   */
  #fields(object, raw, owner, layout, place, expected, given = new Set()) {
    const unknown = [];
    const kinds = this.#kinds;
    const ownerName = owner === layout ? layout.name : "";
    for (const key of Object.keys(raw)) {
      const old = this.#key(key);
      const name = layout.former.has(old) ? layout.former.get(old) : old;
      if (this.#options.dropsUnknown && key === old && !mayUseField(layout, object, old)) continue;
      const here = { up: place, key };
      if (typeof name === "function") {
        const type = kinds ? kinds.guarded(ownerName, old, owner.typeOf(old)) : owner.typeOf(old);
        this.#converted(raw[key], type, here, (value) => {
          for (const [field, item] of Object.entries(name(value, object) ?? {})) {
            if (!owner.takes(field) && !owner.isOpen) {
              throw new Misfit(`\`formerFields\` produces ${field}, which is not a field`);
            }
            assign(object, layout, field, item);
            given.add(field);
          }
        });
      } else if (typeof name === "string" && !(owner === this.root && this.root.unsaved.has(name))) {
        if (given.has(name)) this.faults.add(here, `the state has two fields that would become ${name}`);
        given.add(name);
        const type = kinds ? kinds.guarded(ownerName, old, owner.typeOf(name)) : owner.typeOf(name);
        if (kinds?.losesBytes(ownerName, old, type, raw[key]) && !this.#isLenient) {
          if (owner.takes(name) || owner.isOpen) this.faults.add(here, SAVED_AS_BYTES);
        }
        const value = this.#read(raw[key], type, place, key);
        // The contents of a built-in base are copied, so they must be fully populated first.
        if (name === CONTENTS && layout.base) {
          this.#finishes.push(() => this.#guarded(here, () => assign(object, layout, name, value)));
        } else if (owner.takes(name) || key !== old || layout.former.get(old) === old) {
          assign(object, layout, name, value);
        } else if (object.__lookupSetter__(name) && name !== "__proto__") {
          this.#finishes.push(() => (object[name] = value));
        } else if (value !== ABSENT) unknown.push({ name, value, here });
      }
    }
    // A class with dynamic fields accepts unknown fields, unless a missing field suggests a rename.
    const isOpen = unknown.length > 0 && owner.isOpen && expected().every((name) => given.has(name));
    for (const { name, value, here } of unknown) {
      const key = /^[\w$]+$/.test(name) ? name : JSON.stringify(name);
      const example = `static formerFields = { ${key}: "newName" }`;
      const remedy = `To rename it, add \`${example}\`; null in place of the name drops it`;
      if (isOpen && !(name in Object.getPrototypeOf(object))) assign(object, layout, name, value);
      else if (value !== undefined && !this.#options.dropsUnknown) {
        this.faults.addUnknown(here, `${layout.name} has no such field. ${remedy}`);
      }
    }
  }

  /** @type {(raw: unknown, type: Type | undefined, place: Place, convert: (value: unknown) => void) => void} */
  #converted(raw, type, place, convert) {
    /** @type {unknown} */
    let value = undefined;
    this.#finishes.push(() => value === ABSENT || this.#guarded(place, () => convert(value)));
    const isLenient = this.#isLenient;
    this.#isLenient = true;
    value = this.#at(raw, type, place);
    this.#isLenient = isLenient;
  }

  /** Decodes an object key. An escaped key can be any JSON value, and other keys are strings. @param {string} key */
  #key(key) {
    return this.mark && key.startsWith(ESCAPE) ? parseExact(key.slice(ESCAPE.length)) : key;
  }

  /** @type {(raw: any[], type: Type | undefined, place: Place) => unknown[]} */
  #list(raw, type, place) {
    return this.#bySlices(raw, place, raw.length, (at) => (raw[at] = this.#read(raw[at], type, place, at)));
  }

  /** @type {(raw: any[], type: Type | undefined, place: Place) => Set<unknown>} */
  #set(raw, type, place) {
    const set = new Set();
    /** @type {(at: number) => unknown} */
    const read = (at) => set.add(this.#read(takeMember(raw, at), type, place, at));
    return this.#bySlices(set, place, raw.length, read, () => {
      if (set.size < raw.length) throw new Misfit("the saved Set has a duplicate item");
    });
  }

  /** @type {(raw: any[], type: Type, place: Place) => Map<unknown, unknown>} */
  #pairs(raw, type, place) {
    if (!raw.every((pair) => Array.isArray(pair) && pair.length === 2)) throw new Misfit(`want ${type.want}`);
    return this.#entries(place, raw.length, (map, at) => {
      const [pair, here] = [takeMember(raw, at), { up: place, key: at }];
      map.set(this.#at(pair[0], type.key, here), this.#at(pair[1], type.item, here));
    });
  }

  /** @type {(raw: any, type: Type, place: Place) => Map<unknown, unknown>} */
  #map(raw, type, place) {
    const keys = keysOf(raw);
    if (this.isPlain && !type.key && !type.item) {
      return this.#entries(place, keys.length, (map, at) => map.set(keys[at], raw[keys[at]]));
    }
    return this.#entries(place, keys.length, (map, at) => {
      const key = keys[at];
      const bare = this.mark && key.startsWith(ESCAPE) ? this.#key(key) : bareKey(key, type.key);
      map.set(this.#read(bare, type.key, place, key), this.#read(takeMember(raw, key), type.item, place, key));
    });
  }

  /**
   * @type {(place: Place, count: number, read: (map: Map<unknown, unknown>, at: number) => unknown) =>
   *   Map<unknown, unknown>}
   */
  #entries(place, count, read) {
    const map = new Map();
    return this.#bySlices(map, place, count, read.bind(undefined, map), () => {
      if (map.size < count) throw new Misfit("the saved Map has a duplicate key");
    });
  }

  /** @type {(raw: any, type: Type | undefined, place: Place) => object} */
  #record(raw, type, place) {
    const keys = Object.keys(raw);
    const hasEscapes = this.mark && keys.some((key) => key.startsWith(ESCAPE));
    if (hasEscapes && keys.some((key) => typeof this.#key(key) !== "string")) return this.#map(raw, MAP, place);
    const object = hasEscapes ? {} : raw;
    const { dropsUnknown, order } = this.#options;
    const ordered =
      order?.wrap(
        object,
        keysOf(raw).map((key) => this.#key(key)),
      ) ?? object;
    /** @type {(at: number) => void} */
    const read = (at) => {
      const key = keys[at];
      const name = hasEscapes ? this.#key(key) : key;
      const field = type?.fields?.get(name);
      const isDropped = dropsUnknown && type && !type.isOpen && !field;
      const value = isDropped ? ABSENT : this.#read(raw[key], field ? field.type : type?.item, place, key);
      if (value === ABSENT) delete object[name];
      else if (hasEscapes) define(object, name, value);
      else object[name] = value;
    };
    return this.#bySlices(ordered, place, keys.length, read, () => {
      if (type && !this.#isLenient && !type.holds(object)) {
        throw new Misfit(
          `expected ${type.want}, not {${Object.keys(object).join(", ")}}. \`static formerFields\` can convert it`,
        );
      }
    });
  }
}

/**
 * Returns whether a class may have a use for a saved field.
 * @type {(layout: Layout, object: any, name: string) => boolean}
 */
function mayUseField(layout, object, name) {
  return layout.takes(name) || layout.isOpen || layout.former.has(name) || Boolean(object.__lookupSetter__(name));
}

/**
 * Removes and returns a member of parsed JSON, so that its memory is freed after conversion.
 * @type {(raw: any, key: string | number) => any}
 */
function takeMember(raw, key) {
  const part = raw[key];
  raw[key] = null;
  return part;
}

/** @type {(object: any, layout: Layout, name: string, value: unknown) => void} */
function assign(object, layout, name, value) {
  const accessor = layout.privates.get(name);
  if (accessor) accessor.set(object, value === ABSENT ? undefined : value);
  else if (value === ABSENT) delete object[name];
  else if (Object.hasOwn(object, name) || !(name in object)) object[name] = value;
  else define(object, name, value);
}
