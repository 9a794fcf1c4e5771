// A machine with tables whose methods run whatever a test gives them.

import { Harness } from "../coracle/testing.js";
import { Tables } from "../coracle/tables/tables.js";
import { hosted } from "./wire.js";

const works = [];

function machineOf(fields, statics) {
  class Machine {
    static commands = { change: {} };
    static queries = { look: {} };

    constructor() {
      for (const [name, value] of Object.entries(fields(this))) {
        Reflect.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
      }
    }

    change() {
      return works.shift()(this);
    }

    look() {
      return works.shift()(this);
    }
  }
  return Object.assign(Machine, statics);
}

export function tabled(fields, statics, from) {
  const harness = new Harness(machineOf(fields, statics), { from });
  const method = (name) => (work) => {
    works.splice(0, Infinity, work);
    return harness.call(name);
  };
  return { harness, change: method("change"), look: method("look"), upgrade: (next = fields, more) => tabled(next, more, harness) };
}

/** The same behind the host's frames. */
export function wired(fields, store) {
  const wire = hosted(machineOf(fields), {}, new Tables(store));
  const batch = (...all) => {
    works.splice(0, Infinity, ...all);
    return wire.apply(...all.map(() => "change"));
  };
  const look = (work) => {
    works.splice(0, Infinity, work);
    return JSON.parse(wire.query("look"));
  };
  return { ...wire, batch, look };
}
