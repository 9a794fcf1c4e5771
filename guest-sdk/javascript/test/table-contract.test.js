// What a host sees of tables: their declaration and the conversion of a row.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, MapOf, Table, tuple } from "../coracle.js";
import { authorsVariables } from "../coracle/classes.js";
import { load } from "../coracle/load.js";
import { variablesReader } from "../coracle/rewrite.js";
import { Tables } from "../coracle/tables/tables.js";
import { startTables } from "../coracle/testing/catalog.js";
import { MemoryStore } from "../coracle/testing/store.js";
import { begun, built, classesOf } from "./native.js";
import { wired } from "./tabled.js";
import { u32 } from "./wire.js";

const N = { n: Integer };
const KEY = "\x03";
const sized = (text) => u32(text.length).toString("latin1") + text;
const command = (flags, value) => `coracle_convert ${flags}\x01\0\0\0${["t", KEY, value].map(sized).join("")}`;
const converted = (...parts) => [0, [KEY, ...parts].map(sized).join("")];

function plugin(Row, options, store = new MemoryStore()) {
  const wire = wired(() => ({ t: new Table(Boolean, Row, options) }), store);
  const convert = (value, flags = "\0") => wire.fire(Buffer.from(command(flags, value), "latin1"), "latin1")[0];
  return { ...wire, convert };
}

test("the schema declares the tables", () => {
  const { schema } = plugin({ ...N, at: Date }, { indexes: ["at"], unique: ["n"] });
  const properties = { n: { type: "integer" }, at: { type: "string", format: "date-time", "x-fraction-digits": 3 } };
  const type = { type: "object", properties, required: ["n", "at"] };
  const indexes = [
    { name: "at", unique: false, encoding: "javascript-2" },
    { name: "n", unique: true, encoding: "javascript" },
  ];
  const declared = [{ name: "t", key: ["boolean"], version: 1, migrates: false, type, indexes }];
  assert.deepEqual(schema.tables, { sdk: "javascript", dropped: [], declared });
  assert.deepEqual(schema.methods.at(-1), { name: "coracle_convert", kind: "table_conversion" });
});

test("only the host can have a row converted", () => {
  const options = { indexes: ["at"], version: 2, migrate: ({ id }) => ({ id, at: new Date(0) }) };
  const { convert, apply } = plugin({ id: BigInt, at: Date }, options);
  const value = '{"~#state":1}\n{"id":{"~#int":"9007199254740993"},"at":{"~#time":"1970-01-01T00:00:00.000Z"}}';
  const entry = `\x071970-01-01T00:00:00.000000000Z\0\x01${KEY}`;
  assert.deepEqual(convert('{"id":9007199254740993}'), converted(value, entry));
  assert.match(convert('{"id":true}').join(), /^129,.*id: want a whole number/);
  assert.match(apply(command("\0", "{}")).join(), /^3,there is no command "coracle_convert"/);
});

test("a conversion reports the fields of the state that it reads", () => {
  const [store, reported] = [new MemoryStore(), []];
  store.count = (name) => {
    reported.push(Buffer.from(name).toString());
    return 0n;
  };
  const shop = (machine) => ({
    t: new Table(Boolean, N, { version: 2, migrate: () => ({ n: machine.fee + (machine.later ?? 0) }) }),
    fee: 3,
    calls: 0,
  });
  const { fire } = wired(shop, store);
  reported.length = 0;
  assert.deepEqual(fire(Buffer.from(command("\0", "{}"), "latin1"), "latin1")[0], converted('{"n":3}'));
  assert.deepEqual(reported, [".state.fee", ".state.later"]);
});

/** Top-level variables as esbuild prints them. The first is not the author's. */
const VARIABLES = `var sdk = 1;
var fee;
var rates = new Map();
var cache = {};
var shop;
var zero = 0;
var lazy, later;
var { short, sdk: renamed, given = sdk, ...rest } = {};
var {
  // sdk = 2;
  pair: [first, , second = () => {
    var sdk = 3;
    return sdk;
  }],
  "a b": \\u00E9
} = { pair: [] };
var [item] = [];
var floats = new Float64Array(1);
var derived = Object.create({ fee: 0 });
var list = new (class extends Array {})();
async function* declared() {
}
var script = \`
var absent = 1;
function missing() {}\`;
`;

/** Restores a state whose `fee` is passed to `statement` as `value`. Returns what a conversion then reads. */
function restoredWith(statement, fee, declarations = "") {
  authorsVariables.length = 0;
  const source = `${VARIABLES}${declarations}\n`;
  const reader = variablesReader(source, (line) => line > 1);
  const keep = new Function(`${source}${reader} return (value, machine) => void (${statement});`)();
  const machineOf = (version) =>
    class {
      static formerFields = { fee: keep };
      t = new Table(Boolean, N, { version, migrate: (row) => row });
    };
  const [store, inputs] = [new MemoryStore(), []];
  const [old, tables] = [new Tables(store), new Tables(store)];
  startTables(old, store, begun(machineOf(1)));
  old.all[0].host.put(KEY, old.all[0].layout, Buffer.from('{"n":1}'));
  const root = begun(machineOf(2));
  startTables(tables, store, root, () => load(root, `{"fee":${fee}}`));
  const rows = store.copy();
  store.count = (name) => BigInt(inputs.push(Buffer.from(name).toString()));
  tables.convert(tables.all[0], KEY, 1, Buffer.from('{"n":1}'), false);
  return { inputs, count: (name) => rows.count(Buffer.from(name)) };
}

test("a table counts as reading itself if the restore has copied the state to a variable", () => {
  const names = "fee cache.fee lazy later short renamed given rest first second \u00E9 item".split(" ");
  for (const statement of ['rates.set("a", value)', ...names.map((name) => `${name} = value`)]) {
    assert.deepEqual(restoredWith(statement, 3).inputs, ["t"], statement);
  }
  for (const statement of ["shop = machine", "sdk = value"]) {
    assert.deepEqual(restoredWith(statement, 3).inputs, [".copies"], statement);
  }
});

test("a property of the global object counts as a variable", (context) => {
  context.after(() => delete globalThis.copied);
  assert.deepEqual(restoredWith("globalThis.copied = machine", 3).inputs, [".copies"]);
  for (const statement of ["globalThis.copied = { value }", "globalThis.copied.value = value + 1"]) {
    assert.deepEqual(restoredWith(statement, 3).inputs, ["t"], statement);
  }
});

test("a copy is found in a property of any object that the author can declare", (context) => {
  context.after(() => delete globalThis[Symbol.for("fee")]);
  for (const place of ["declared.fee", "floats[0]", "derived.fee", "list.fee", 'globalThis[Symbol.for("fee")]']) {
    assert.deepEqual(restoredWith(`${place} = value`, 3).inputs, ["t"], place);
  }
});

test("a copy is found in an instance of an anonymous class or of a constructor function", () => {
  const anonymous = "var settings = new class {\n  fee = 0;\n}();";
  const named = 'function Settings() {\n}\ncoracleBuild.found("a.js", { Settings });\nvar settings = new Settings();';
  for (const declarations of [anonymous, named]) {
    assert.deepEqual(restoredWith("settings.fee = value", 3, declarations).inputs, ["t"], declarations);
    assert.deepEqual(restoredWith("value", 3, declarations).inputs, [".copies"], declarations);
  }
});

test("a large typed array counts as a copy only if its contents change", () => {
  const declaration = "var table = new Uint32Array(65536);";
  assert.deepEqual(restoredWith("value", 3, declaration).inputs, [".copies"]);
  assert.deepEqual(restoredWith("table[65535] = value", 3, declaration).inputs, ["t"]);
});

test("the private fields of an instrumented class without a layout are inspected", () => {
  const declaration = `var money = new class {
  static { coracleBuild.reveal(this, { "#cents": { get: (object) => object.#cents } }); }
  #cents = 0;
  set(cents) { this.#cents = cents; }
}();`;
  assert.deepEqual(restoredWith("value", 3, declaration).inputs, [".copies"]);
  assert.deepEqual(restoredWith("money.set(value)", 3, declaration).inputs, ["t"]);
});

test("a variable that cannot be inspected counts as a copy", () => {
  for (const declaration of [
    "var large = new Uint8Array(2 ** 21);",
    "var halves = [new Uint8Array(600_000), new ArrayBuffer(600_000)];",
    "var weak = new WeakMap();",
    "var Fees = class {\n  static #fee;\n};",
    "var fees = new class {\n  #fee = 0;\n}();",
    "var Base = class {\n  #fee = 0;\n};\nvar fees = new class extends Base {\n}();",
  ]) {
    assert.deepEqual(restoredWith("value", 3, declaration).inputs, ["t"], declaration);
  }
});

test("an input changes once a copy differs from the initial value of its variable", () => {
  const [equal, different] = [0, 3].map((fee) => restoredWith("zero = value", fee));
  assert.deepEqual([equal.inputs.map(equal.count), equal.inputs.map(different.count)], [[0n], [1n]]);
});

test("only a rollback drops unknown fields, at any depth", () => {
  class Item {
    n = 0;
  }
  for (const [Row, text] of [[N, "@"], [Item, "@"], [tuple(N), "[@]"], [MapOf(String, [Item]), '{"a":[@]}']]) {
    const [{ convert }, stored] = [plugin(Row), text.replace("@", '{"n":1,"added":2}')];
    assert.match(convert(stored).join(), /^129,.*added/);
    assert.deepEqual(convert(stored, "\x01"), converted(text.replace("@", '{"n":1}')));
  }
});

test("a table that differs from the catalog does not start", () => {
  const store = new MemoryStore();
  plugin(N, {}, store);
  for (const [name, table, reason] of [
    ["u", new Table(Boolean, N), /lacks the table u.*config/],
    ["t", new Table(String, N), /another key/],
    ["t", new Table(Boolean, {}), /another row type/],
    ["t", new Table(Boolean, N, { version: 2 }), /another version/],
    ["t", new Table(Boolean, N, { unique: ["n"] }), /other indexes.*config/],
  ]) {
    class Machine {
      [name] = table;
    }
    const [tables, root] = [new Tables(store), begun(Machine)];
    tables.attach(root);
    assert.throws(() => tables.start(root), reason);
  }
});

test("a machine whose constructor needs a setting declares its tables", async () => {
  const { Shop, Varying } = await built(`import { Table, config } from "${new URL("../coracle.js", import.meta.url)}";
class Shop {
  #rate = BigInt(config("rate"));
  orders = new Table(String, BigInt, {
    // Converts the currency.
    migrate: (cents) => {
      return cents * this.#rate;
    }
  });
  constructor() {
    this.carts = new Table(String, String);
  }
}
class Varying {
  orders = new Table(String, String, JSON.parse(config("options")));
}
export { Shop, Varying };`);
  const schemaOf = (Machine) => JSON.parse(new Tables().addedTo('{"methods":[]}', Machine, classesOf(Machine)));
  const declared = schemaOf(Shop).tables.declared.map(({ name, migrates }) => [name, migrates]);
  assert.deepEqual(declared, [["orders", true], ["carts", false]]);
  assert.throws(() => schemaOf(Varying), /without the fsm's settings/);
});
