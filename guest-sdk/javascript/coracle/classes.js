// The author's classes: their names in a state, their fields, and instances that no constructor has run for.

import { BASES, CONTENTS } from "./bases.js";
import { OTHERS, guessed, isClass, typeOf } from "./types.js";

/** @import { Type } from "./types.js" */
/** @typedef {{ class: Function, save(value: any): unknown, load(saved: any): unknown }} Hook */
/** @typedef {{ get(object: any): unknown, set(object: any, value: unknown): void }} Accessor */

/** @type {{ name: string, file: string, value: any }[]} */
const found = [];

/** @type {Map<Function, Record<string, Accessor>>} */
const revealed = new Map();

/** @type {WeakMap<object, string>} The names of top-level objects such as `const Job = { id: Integer }`. */
export const titles = new WeakMap();

/** What the code calls that `rewrite.js` has added to the author's. */
const build = {
  /** While it is set, constructors and first values of revealed classes do nothing. */
  isBlank: false,

  /** @param {string} file @param {Record<string, unknown>} values What it declares at its top level. */
  found(file, values) {
    for (const [name, value] of Object.entries(values)) {
      if (typeof value === "function" || typeof value === "symbol") found.push({ name, file, value });
      if (/^[A-Z]/.test(name) && typeof value === "object" && value !== null) titles.set(/** @type {object} */ (value), name);
    }
  },

  /** @param {Function} Class @param {Record<string, Accessor>} privates */
  reveal(Class, privates) {
    revealed.set(Class, privates);
  },
};
if ("coracleBuild" in globalThis) {
  throw new TypeError("two copies of the SDK are loaded: use an alias to share one copy, see docs/authors/unit-tests.md");
}
Object.defineProperty(globalThis, "coracleBuild", { value: build });

/** All that a state can name. */
export class Classes {
  /** @type {Map<string, any>} */
  byName = new Map();
  /** @type {Map<unknown, string>} Of classes, functions, symbols, and instances that are static fields of their class. */
  names = new Map();
  /** @type {Map<unknown, Hook>} By prototype. */
  hooks = new Map();
  /** @type {Map<unknown, Layout>} By prototype. */
  layouts = new Map();

  /** @param {any} Machine @param {string[]} faults Gets what is wrong with the declarations. */
  constructor(Machine, faults) {
    this.faults = faults;
    const listed = Object.entries(Machine.stateClasses ?? {});
    for (const { name, file, value } of found) {
      const isListed = listed.some(([other, it]) => other === name && it === value);
      const namesakes = [...found.filter((it) => it.name === name).map((it) => it.value), Machine.stateClasses?.[name]];
      this.byName.set(`${file}:${name}`, value);
      this.add(isListed || namesakes.every((it) => !it || it === value) ? name : `${file}:${name}`, value);
    }
    for (const [name, entry] of listed) {
      const isHook = ["class", "save", "load"].every((part) => typeof entry?.[part] === "function");
      if (isHook) this.hooks.set(entry.class.prototype, entry);
      if (isHook || typeof entry === "function") this.add(name, isHook ? entry.class : entry);
      else faults.push(`${Machine.name}.stateClasses.${name} is neither a class nor { class, save, load }`);
    }
    for (const [Class, name] of [.../** @type {Map<any, string>} */ (this.names)]) {
      if (!isClass(Class) || this.isHooked(Class)) continue;
      for (const [key, { value }] of Object.entries(Object.getOwnPropertyDescriptors(Class))) {
        if (key !== "prototype" && value instanceof Class) this.add(`${name}.${key}`, value);
      }
      this.layout(Class);
    }
    this.layout(Machine);
  }

  /** @param {string} name @param {unknown} value */
  add(name, value) {
    this.byName.set(name, value);
    if (!this.names.has(value)) this.names.set(value, name);
  }

  /** @param {any} Class */
  isHooked(Class) {
    return typeof Class === "function" && this.hooks.has(Class.prototype);
  }

  /** @param {Function} Class */
  layout(Class) {
    const layout = this.layouts.get(Class.prototype) ?? new Layout(Class, this);
    this.layouts.set(Class.prototype, layout);
    return layout;
  }

  /**
   * The layout of an object, if it is an instance of a class that has a name.
   * @param {any} prototype Its prototype.
   */
  layoutOf(prototype) {
    const Class = prototype?.constructor;
    const isNamed = this.names.has(Class) && Class.prototype === prototype;
    return this.layouts.get(prototype) ?? (isNamed ? this.layout(Class) : undefined);
  }
}

const STRING = /"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'/.source;
const STRING_OR_COMMENT = new RegExp(`(${STRING})|(?<=\\s|\\()/\\*[^]*?\\*/ ?|^ *//.*`, "gm");
const LITERAL = new RegExp(`^(?:-?\\d[\\w.]*|${STRING}|true|false|null|void 0|\\[\\]|\\{\\}|new (?:Map|Set)\\(\\))$`);
const NAME = /#?(?:[\w$]|\\u\w{4}|[^\0-\x7f])+/.source;
/** Stands before a first value in a revealed class. */
const GUARD = "coracleBuild.isBlank ? void 0 : ";

/** @type {(spelled: string) => string} */
const unescaped = (spelled) => (spelled.includes("\\") ? JSON.parse(`"${spelled}"`) : spelled);

/** @type {(code: string) => unknown} */
const evaluated = (code) => new Function(`return ${code}`)();

/** Lets a derived class put its private fields on an object that exists. */
class Stamp {
  /** @type {object | undefined} */
  static target;

  constructor() {
    return /** @type {object} */ (Stamp.target);
  }
}

/**
 * The fields of a class and its ancestors. JavaScript tells them only by running a constructor, so they are read from the
 * source, which esbuild has printed with one member on a line.
 */
export class Layout {
  /** @type {Map<string, string | undefined>} What every instance has, and the code of its first value. */
  fields = new Map();
  /** @type {Set<string>} What the class reaches by `this.name`. */
  mentioned = new Set();
  /** @type {Map<string, Accessor>} */
  privates = new Map();
  /** @type {Map<string, Type | undefined>} Those of `fieldTypes`. */
  types = new Map();
  /** @type {Set<string>} Those of them that a command may leave out. */
  optional = new Set();
  /** @type {Map<string, Type | undefined>} */
  guesses = new Map();
  /** @type {Map<string, string | null | Function>} */
  former = new Map();
  /** @type {Map<string, Function>} */
  added = new Map();
  /** @type {any[]} The oldest ancestor first. */
  chain = [];
  /** It makes fields whose names are not in its source. */
  isOpen = false;
  /** It hands `this` to other code. */
  escapes = false;
  /** @type {string | undefined} Why no instance can be saved. */
  obstacle;
  /** @type {Map<string, string> | undefined} */
  #methods;

  /** @param {any} Class @param {Classes} classes */
  constructor(Class, classes) {
    this.Class = Class;
    this.name = classes.names.get(Class) ?? Class.name;
    for (let at = Class.prototype; at && at !== Object.prototype; at = Object.getPrototypeOf(at)) this.chain.unshift(at.constructor);
    const context = { faults: classes.faults, isHooked: classes.isHooked.bind(classes), isState: true };
    /** The nearest ancestor that is built in. */
    this.Base = this.chain.findLast((Part) => Part !== Class && BASES.has(Part));
    this.base = BASES.get(this.Base);
    if (this.base) this.privates.set(CONTENTS, this.base);
    for (const [depth, Part] of this.chain.entries()) {
      if (this.base && BASES.has(Part)) continue;
      this.#read(Part);
      for (const [name, accessor] of Object.entries(revealed.get(Part) ?? {})) {
        const isHidden = this.chain.slice(depth + 1).some((Heir) => revealed.get(Heir)?.[name]);
        this.privates.set(isHidden ? `${classes.names.get(Part) ?? Part.name}${name}` : name, accessor);
      }
      /** @type {(name: string) => [string, any][]} */
      const own = (name) => Object.entries((Object.hasOwn(Part, name) && Part[name]) || {});
      for (const [key, declared] of own("fieldTypes")) {
        const name = key.replace(/\?$/, "");
        this.types.set(name, typeOf(declared, `${Part.name}.fieldTypes.${name}`, context));
        if (name !== key) this.optional.add(name);
      }
      for (const [name, to] of own("formerFields")) {
        if (to === null || typeof to === "string" || typeof to === "function") this.former.set(name, to);
        else classes.faults.push(`${Part.name}.formerFields.${name} must be a new name, null or a function`);
      }
      for (const [name, make] of own("addedFields")) {
        if (typeof make === "function") this.added.set(name, make);
        else classes.faults.push(`${Part.name}.addedFields.${name} is not a function`);
      }
    }
    /** What a saved instance must have, or else gets a first value for. */
    this.expected = [...new Set([...this.fields.keys(), ...this.added.keys()])];
    for (const [name, first] of this.fields) {
      const Made = /^new (Map|Set|Date|Uint8Array)\(/.exec(first ?? "")?.[1];
      const type = guessed(Made ? evaluated(`new ${Made}(${Made === "Date" ? 0 : ""})`) : /^-?\d+n$/.test(first ?? "") && 0n);
      if (type) this.guesses.set(name, { ...type, isTagged: true });
    }
  }

  /** @param {Function} Part */
  #read(Part) {
    const source = Function.prototype.toString.call(Part).replace(STRING_OR_COMMENT, "$1");
    if (/\{\s*\[native code\]\s*\}$/.test(source)) this.obstacle = `it extends ${Part.name}`;
    const indent = /( *)\}$/.exec(source)?.[1] ?? "";
    const code = source.replace(new RegExp(STRING, "g"), '""');
    if (!revealed.has(Part) && new RegExp(`^${indent}  (?:async |get |set |\\*)*#`, "m").test(code)) {
      this.obstacle = "it has private members, and is not declared at the top level of one of your files";
    }
    let maker = source;
    if (isClass(Part)) {
      for (const [, name, first] of source.matchAll(new RegExp(`^${indent}  (${NAME})(?:;| = (.*?);?)$`, "gm"))) {
        this.fields.set(unescaped(name), first?.replace(GUARD, ""));
      }
      maker = new RegExp(`^${indent}  constructor\\([^]*?^${indent}  \\}[^{]*?$`, "m").exec(source)?.[0] ?? "";
    }
    const inside = indent + (isClass(Part) ? "    " : "  ");
    for (const [, name, first] of maker.matchAll(new RegExp(`^${inside}this\\.(${NAME}) = (.*?);?$`, "gm"))) {
      if (this.fields.get(unescaped(name)) === undefined) this.fields.set(unescaped(name), first);
    }
    for (const [, name] of code.matchAll(new RegExp(`\\bthis\\??\\.(${NAME})`, "g"))) this.mentioned.add(unescaped(name));
    this.isOpen ||= /\bthis\[.*\] (?:\?\?|\|\|)?= |\b(?:assign|defineProperty|Reflect\.set)\(\s*this,/.test(code);
    this.escapes ||= /(?<!\.bind|\.reveal)[(,=]\s*this\s*[,);]/.test(code);
  }

  /**
   * Whether this build has a field of the name.
   * @param {string} name
   */
  takes(name) {
    if (this.fields.has(name) || this.types.has(name) || this.types.has(OTHERS) || this.privates.has(name)) return true;
    return this.mentioned.has(name) && !(name in this.Class.prototype);
  }

  /** @param {string} name */
  typeOf(name) {
    return this.types.has(name) ? this.types.get(name) : (this.guesses.get(name) ?? this.types.get(OTHERS));
  }

  /**
   * Makes the first value of a field that a saved instance lacks, if that needs no constructor.
   * @param {string} name
   * @returns {Function | undefined}
   */
  firstValue(name) {
    const code = this.fields.get(name) ?? "void 0";
    if (!this.added.has(name) && LITERAL.test(code)) this.added.set(name, new Function(`return ${code}`));
    return this.added.get(name);
  }

  /** The source of each field that is an arrow function. A blank instance has these. */
  get methods() {
    if (!this.#methods) {
      const blank = this.blank();
      const privates = [...this.privates].map(([name, { get }]) => [name, get(blank)]);
      const all = [...Object.entries(blank), ...privates].filter(([, value]) => typeof value === "function");
      this.#methods = new Map(all.map(([name, value]) => [String(name), String(value)]));
    }
    return this.#methods;
  }

  /** Whether instances have private members or arrow functions, which only a constructor can add. */
  get isRevealed() {
    return this.chain.some((Part) => revealed.has(Part));
  }

  /** An instance without data. */
  blank() {
    let object = this.Base ? Reflect.construct(this.Base, [], this.Class) : Object.create(this.Class.prototype);
    if (!this.isRevealed) return object;
    build.isBlank = true;
    for (const Part of this.chain.filter((Part) => revealed.has(Part))) {
      const Parent = Object.getPrototypeOf(Part);
      Stamp.target = object;
      Object.setPrototypeOf(Part, Stamp);
      object = Reflect.construct(Part, [], this.Class);
      Object.setPrototypeOf(Part, Parent);
    }
    build.isBlank = false;
    Stamp.target = undefined;
    for (const name of Object.keys(object)) if (object[name] === undefined) delete object[name];
    return object;
  }
}

/** A machine, and what its constructor has made, which a restore brings back by itself. */
export class Root {
  /** @param {any} machine A new one. @param {Classes} classes */
  constructor(machine, classes) {
    this.machine = machine;
    this.classes = classes;
    this.layout = classes.layout(machine.constructor);
    /** @type {Set<string>} */
    this.unsaved = new Set(this.layout.chain.flatMap((Part) => Part.unsavedFields ?? []));
    /** @type {Map<string, { type?: Type, code?: Function, isUndefined: boolean }>} */
    this.first = new Map();
    for (const name of [...Object.keys(machine), ...this.layout.privates.keys()]) {
      const { value, get } = this.describe(name) ?? {};
      const code = get ?? (typeof value === "function" ? value : undefined);
      this.first.set(name, { type: guessed(value), code, isUndefined: value === undefined });
    }
    this.isOpen = this.layout.isOpen || this.layout.escapes;
  }

  /** @type {(name: string) => PropertyDescriptor | undefined} */
  describe(name) {
    const accessor = this.layout.privates.get(name);
    return accessor ? { value: accessor.get(this.machine), enumerable: true } : Object.getOwnPropertyDescriptor(this.machine, name);
  }

  /** @param {string} name */
  takes(name) {
    return this.first.has(name) || this.layout.takes(name);
  }

  /** @param {string} name */
  typeOf(name) {
    const { types } = this.layout;
    return types.has(name) ? types.get(name) : (this.first.get(name)?.type ?? types.get(OTHERS));
  }
}
