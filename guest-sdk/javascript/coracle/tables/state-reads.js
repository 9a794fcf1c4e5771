// Tells the host which fields of the state a conversion reads, so that the host repeats it if they change.

import { toBytes } from "../bytes.js";

/** @import { Root } from "../classes.js" */
/** @import { Store } from "./store.js" */

/** The table that stands for the state (docs/reference/contract-tables.md). */
const STATE = ".state";
const MAX_TABLE_NAME_BYTES = 128;

/** Matches the source of a function that may reach a private field without using a property of the machine. */
const MAY_READ_PRIVATES = /#|\[native code\]|\bthis\b(?!\.)/;

export class StateReads {
  /** @type {[name: string, plain: PropertyDescriptor, watched: PropertyDescriptor][]} */
  #fields = [];
  /** @type {Set<string>} The host remembers a read for as long as this instance exists. */
  #reported = new Set();

  /** @param {Root} root @param {Store} store */
  constructor({ machine, layout }, store) {
    this.machine = machine;
    this.store = store;
    this.privates = [...layout.privates.keys()];
    this.hasOwnFormat = Boolean(machine.snapshot);
    this.prototype = Object.getPrototypeOf(machine);
    // The prototype sees the use of methods, and of fields that a command has yet to add.
    this.watchedPrototype = new Proxy(Object.create(this.prototype), {
      get: (prototype, name, receiver) => {
        if (name in prototype) this.#reportPrivates();
        else this.#report(String(name));
        return Reflect.get(prototype, name, receiver);
      },
    });
    for (const [name, plain] of Object.entries(Object.getOwnPropertyDescriptors(machine))) {
      // Tables are accessors, and the host sees their reads.
      if (!("value" in plain)) continue;
      const get = () => {
        if (typeof plain.value === "function") this.#reportPrivates();
        else this.#report(name);
        return plain.value;
      };
      this.#fields.push([name, plain, { get, set: (value) => void (plain.value = value) }]);
    }
  }

  /**
   * Watches the machine during a conversion. A snapshot needs the plain fields, so they are put back afterwards.
   * @template T @param {() => T} convert
   */
  watch(convert) {
    const { machine } = this;
    for (const [name, , watched] of this.#fields) {
      if (!Reflect.defineProperty(machine, name, watched)) this.#report(name);
    }
    if (!Reflect.setPrototypeOf(machine, this.watchedPrototype)) this.#reportPrivates();
    try {
      return convert();
    } finally {
      Reflect.setPrototypeOf(machine, this.prototype);
      for (const [name, plain] of this.#fields) if (plain.configurable) Reflect.defineProperty(machine, name, plain);
    }
  }

  /** Reports the private fields if a migration that is about to run may read them. @param {Function} migrate */
  beforeMigration(migrate) {
    if (this.privates.length > 0 && MAY_READ_PRIVATES.test(String(migrate))) this.#reportPrivates();
  }

  /** JavaScript cannot intercept a private field, so code that could read one counts as reading all of them. */
  #reportPrivates() {
    for (const name of this.privates) this.#report(name);
  }

  /** @param {string} field */
  #report(field) {
    if (this.#reported.has(field)) return;
    this.#reported.add(field);
    const table = toBytes(`${STATE}.${field}`);
    this.store.imports.count(this.hasOwnFormat || table.length > MAX_TABLE_NAME_BYTES ? toBytes(STATE) : table);
  }
}
