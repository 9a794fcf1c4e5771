// Reflection on the author's classes: their names in snapshots, their fields, and instantiation without constructors.

import { BASES, CONTENTS } from "./bases.js";
import { OTHERS, guessed, isClass, typeOf } from "./types.js";

/** @import { Type } from "./types.js" */
/** @typedef {{ class: Function, save(value: any): unknown, load(saved: any): unknown }} Hook */
/** @typedef {{ get(object: any): unknown, set(object: any, value: unknown): void }} Accessor */

/** @type {{ name: string, file: string, value: any }[]} */
const found = [];

/** @type {Map<Function, Record<string, Accessor>>} */
const revealed = new Map();

/** Returns the accessors of a class's own private fields, if the class is instrumented. @param {Function} Class */
export const privateAccessorsOf = (Class) => revealed.get(Class);

/** @type {WeakMap<object, string>} The names of top-level objects such as `const Job = { id: Integer }`. */
export const titles = new WeakMap();

/** @type {(() => unknown[])[]} Functions that return the current values of the author's top-level variables. */
export const authorsVariables = [];

/** The runtime support for the code that rewrite.js injects. */
const build = {
  /** While true, the constructors and field initializers of instrumented classes do nothing. */
  isBlank: false,

  /** @param {string} file @param {Record<string, unknown>} values The file's top-level declarations. */
  found(file, values) {
    for (const [name, value] of Object.entries(values)) {
      if (typeof value === "function" || typeof value === "symbol") found.push({ name, file, value });
      if (/^[A-Z]/.test(name) && typeof value === "object" && value !== null) {
        titles.set(/** @type {object} */ (value), name);
      }
    }
  },

  /** @param {() => unknown[]} read */
  variables(read) {
    authorsVariables.push(read);
  },

  /** @param {Function} Class @param {Record<string, Accessor>} privates */
  reveal(Class, privates) {
    revealed.set(Class, privates);
  },

  /** @param {Function} Class @param {string} bundled @param {string} original */
  rename(Class, bundled, original) {
    // The class may have a static method or getter called `name`.
    if (Object.getOwnPropertyDescriptor(Class, "name")?.value !== bundled) return;
    Object.defineProperty(Class, "name", { value: original });
  },
};
if ("coracleBuild" in globalThis) {
  throw new TypeError(
    "two copies of the SDK are loaded: use an alias to share one copy, see docs/authors/unit-tests.md",
  );
}
Object.defineProperty(globalThis, "coracleBuild", { value: build });

/** The registry of the classes, functions and constants that a snapshot can refer to by name. */
export class Classes {
  /** @type {Map<string, any>} */
  byName = new Map();
  /**
   * The names of classes, functions, symbols, and instances that are static fields of their class.
   * @type {Map<unknown, string>}
   */
  names = new Map();
  /** @type {Map<unknown, Hook>} The custom save and load functions, by prototype. */
  hooks = new Map();
  /** @type {Map<unknown, Layout>} The class layouts, by prototype. */
  layouts = new Map();

  /** @param {any} Machine @param {string[]} faults Collects declaration errors. */
  constructor(Machine, faults) {
    this.faults = faults;
    const listed = Object.entries(Machine.stateClasses ?? {});
    for (const { name, file, value } of found) {
      const isListed = listed.some(([other, entry]) => other === name && entry === value);
      const namesakes = [
        ...found.filter((entry) => entry.name === name).map((entry) => entry.value),
        Machine.stateClasses?.[name],
      ];
      this.byName.set(`${file}:${name}`, value);
      this.add(isListed || namesakes.every((other) => !other || other === value) ? name : `${file}:${name}`, value);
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
    /** The prototypes that have a layout in every instance of the plugin. */
    this.initial = new Set(this.layouts.keys());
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

  /** Returns the layout for a prototype, or undefined if its class is not registered. @param {any} prototype */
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
/** The prefix that rewrite.js adds to each field initializer of an instrumented class. */
const GUARD = "coracleBuild.isBlank ? void 0 : ";

/** @type {(spelled: string) => string} */
const unescaped = (spelled) => (spelled.includes("\\") ? JSON.parse(`"${spelled}"`) : spelled);

/** @type {(code: string) => unknown} */
const evaluated = (code) => new Function(`return ${code}`)();

/** A base class that returns an existing object, so that a derived class adds its private fields to that object. */
class Stamp {
  /** @type {object | undefined} */
  static target;

  constructor() {
    return /** @type {object} */ (Stamp.target);
  }
}

/**
 * The fields of a class and its ancestors. JavaScript reveals fields only by running a constructor, so they are parsed
 * from the source, which esbuild prints with one member per line.
 */
export class Layout {
  /** @type {Map<string, string | undefined>} The fields of every instance, with the source of their initializers. */
  fields = new Map();
  /** @type {Set<string>} The names that the class accesses as `this.name`. */
  mentioned = new Set();
  /** @type {Map<string, Accessor>} */
  privates = new Map();
  /** @type {Map<string, Type | undefined>} The types declared in `fieldTypes`. */
  types = new Map();
  /** @type {Set<string>} The fields that `fieldTypes` marks as optional. */
  optional = new Set();
  /** @type {Map<string, Type | undefined>} */
  guesses = new Map();
  /** @type {Map<string, string | null | Function>} */
  former = new Map();
  /** @type {Map<string, Function>} */
  added = new Map();
  /** @type {any[]} The inheritance chain, base class first. */
  chain = [];
  /** True if the class creates fields with computed names. */
  isOpen = false;
  /** True if the class passes `this` to other code, which may add fields. */
  escapes = false;
  /** @type {string | undefined} The reason why instances cannot be saved, if any. */
  obstacle;
  /** @type {Map<string, string> | undefined} */
  #methods;

  /** @param {any} Class @param {Classes} classes */
  constructor(Class, classes) {
    this.Class = Class;
    this.name = classes.names.get(Class) ?? Class.name;
    for (let at = Class.prototype; at && at !== Object.prototype; at = Object.getPrototypeOf(at)) {
      this.chain.unshift(at.constructor);
    }
    const context = { faults: classes.faults, isHooked: classes.isHooked.bind(classes), isState: true };
    /** The nearest ancestor that is built in. */
    this.Base = this.chain.findLast((Part) => Part !== Class && BASES.has(Part));
    this.base = BASES.get(this.Base);
    if (this.base) this.privates.set(CONTENTS, this.base);
    for (const [depth, Part] of this.chain.entries()) {
      if (this.base && BASES.has(Part)) continue;
      this.#read(Part);
      for (const [name, accessor] of Object.entries(revealed.get(Part) ?? {})) {
        const isHidden = this.chain.slice(depth + 1).some((Subclass) => revealed.get(Subclass)?.[name]);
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
    /** The fields that a saved instance must contain, unless they have a default. */
    this.expected = [...new Set([...this.fields.keys(), ...this.added.keys()])];
    for (const [name, first] of this.fields) {
      const Made = /^new (Map|Set|Date|Uint8Array)\(/.exec(first ?? "")?.[1];
      const type = guessed(
        Made ? evaluated(`new ${Made}(${Made === "Date" ? 0 : ""})`) : /^-?\d+n$/.test(first ?? "") && 0n,
      );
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
    let constructorSource = source;
    if (isClass(Part)) {
      for (const [, name, first] of source.matchAll(new RegExp(`^${indent}  (${NAME})(?:;| = (.*?);?)$`, "gm"))) {
        this.fields.set(unescaped(name), first?.replace(GUARD, ""));
      }
      constructorSource =
        new RegExp(`^${indent}  constructor\\([^]*?^${indent}  \\}[^{]*?$`, "m").exec(source)?.[0] ?? "";
    }
    const inside = indent + (isClass(Part) ? "    " : "  ");
    for (const [, name, first] of constructorSource.matchAll(
      new RegExp(`^${inside}this\\.(${NAME}) = (.*?);?$`, "gm"),
    )) {
      if (this.fields.get(unescaped(name)) === undefined) this.fields.set(unescaped(name), first);
    }
    for (const [, name] of code.matchAll(new RegExp(`\\bthis\\??\\.(${NAME})`, "g"))) {
      this.mentioned.add(unescaped(name));
    }
    this.isOpen ||= /\bthis\[.*\] (?:\?\?|\|\|)?= |\b(?:assign|defineProperty|Reflect\.set)\(\s*this,/.test(code);
    this.escapes ||= /(?<!\.bind|\.reveal|coracleBuild\.rename)[(,=]\s*this\s*[,);]/.test(code);
  }

  /** Returns whether the class has a field with this name in the current build. @param {string} name */
  takes(name) {
    if (this.fields.has(name) || this.types.has(name) || this.types.has(OTHERS) || this.privates.has(name)) return true;
    return this.mentioned.has(name) && !(name in this.Class.prototype);
  }

  /** @param {string} name */
  typeOf(name) {
    return this.types.has(name) ? this.types.get(name) : (this.guesses.get(name) ?? this.types.get(OTHERS));
  }

  /**
   * Returns a function that creates a missing field's default, or undefined if that requires the constructor.
   * @param {string} name
   * @returns {Function | undefined}
   */
  firstValue(name) {
    const code = this.fields.get(name) ?? "void 0";
    if (!this.added.has(name) && LITERAL.test(code)) this.added.set(name, new Function(`return ${code}`));
    return this.added.get(name);
  }

  /** The source of each field that holds an arrow function. `blank` recreates these fields. */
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

  /** Creates an instance without initializing its data fields. */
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

/** The root of the state: a machine, and a record of the fields that its constructor creates. */
export class Root {
  /** @param {any} machine A newly constructed machine. @param {Classes} classes */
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
    return accessor
      ? { value: accessor.get(this.machine), enumerable: true }
      : Object.getOwnPropertyDescriptor(this.machine, name);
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
