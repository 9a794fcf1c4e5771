// The generated code and the untracked queries agree with the general code, on seeded types and values.

import assert from "node:assert/strict";
import { test } from "node:test";
import { classesOf, command } from "./native.js";
import { Integer, SetOf, Table, nullable, oneOf, tuple } from "../coracle.js";
import { canonical } from "../coracle/effects.js";
import { declared } from "../coracle/methods.js";
import { MARK } from "../coracle/tables/codecs.js";
import { RowType } from "../coracle/tables/values.js";
import { MemoryStore } from "../coracle/testing/store.js";
import { wired } from "./tabled.js";

let seed = 73;
const below = (n) => (seed = (seed * 48271) % 0x7fffffff) % n;
const pick = (items) => items[below(items.length)];
const some = (most, make) => Array.from({ length: below(most + 1) }, make);

class Money {
  constructor(amount) {
    this.amount = amount;
  }
}

class Point {
  static fieldTypes = { x: Integer, "seen?": nullable(Date) };
  x = 0;
  label = "a";
}

class Corner extends Point {}

const hook = { class: Money, save: ({ amount }) => amount, load: (amount) => new Money(amount) };
const classes = classesOf(Object.assign(class {}, { stateClasses: { Point, Corner, Money: hook } }));
const [sharedDate, sharedList] = [new Date(7), []];

/** Pairs of a declaration and a function that makes its values. */
const PRIMITIVES = [
  [String, () => pick(["", "a", 'é"\\\n,\n', "\ud800", "~#time", "null", "😀"])],
  [Integer, () => pick([0, 1, -5, 2 ** 40, 2 ** 53 - 1, -0])],
  [Number, () => pick([0, 1.5, -1e-9, 3, 2 ** 60, 1e21, NaN, -0])],
  [Boolean, () => pick([true, false])],
];
const LEAVES = [
  ...PRIMITIVES,
  [oneOf("s", 2), () => pick(["s", 2])],
  [BigInt, () => pick([0n, -(2n ** 70n)])],
  [Date, () => pick([new Date(below(1e9)), sharedDate, new Date(pick([-8e15, -62167219200000, 8e15]))])],
  [Object, () => pick([1, "a", null, sharedList, { "~#int": "1" }, { a: [1] }, 5n])],
  [SetOf(String), () => new Set(["a"])],
  [tuple(Integer, String), () => [1, "a"]],
];
const INSTANCES = [
  [Money, () => new Money(pick(["1.50", 3, -0, null, [1]]))],
  [Point, () => Object.assign(below(5) ? new Point() : new Corner(), pick([{}, { seen: sharedDate }, { label: [] }]))],
];
const NAMES = ["a", "b", "c", "item", "7", 'x"];`${', "é", "toString", "~#odd"];

function shape(names, part) {
  const fields = [...new Set(some(4, () => pick(names)))].map((name) => [name, below(4) ? "" : "?", ...part()]);
  const make = () => {
    const present = fields.filter(([, optional]) => !optional || below(2));
    return Object.fromEntries((below(3) ? present : present.reverse()).map(([name, , , make]) => [name, make()]));
  };
  return [Object.fromEntries(fields.map(([name, optional, type]) => [name + optional, type])), make];
}

function randomType(leaves, depth, alter = (pair) => pair) {
  const inner = () => randomType(leaves, depth - 1, alter);
  const kind = depth === 0 ? 0 : below(6);
  if (kind > 3) return alter(shape(NAMES, inner));
  if (kind < 2) return alter(pick(leaves));
  const [type, make] = inner();
  return alter(kind === 2 ? [[type], () => some(3, make)] : [nullable(type), () => (below(3) ? make() : null)]);
}

/** Makes a few of the values invalid or unusual. */
function sometimesDamaged([type, make]) {
  const damage = (value) => {
    if (Object(value) !== value || value === sharedDate || value === sharedList || below(3) === 0) {
      return pick([undefined, null, "1", 1.5, [], {}]);
    }
    const [name = "extra"] = Object.keys(value);
    const item = value[name];
    pick([
      () => delete value[name],
      () => (value[pick(["extra", Symbol("extra")])] = 1),
      () => Object.defineProperty(value, name, { get: () => item }),
      () => Object.setPrototypeOf(value, null),
    ])();
    return value;
  };
  return [type, () => (below(12) ? make() : damage(make()))];
}

function attempt(work) {
  try {
    return work();
  } catch {
    return undefined;
  }
}

test("a generated codec gives the result of the general codec, or none", () => {
  const counts = { written: 0, tagged: 0, read: 0, invalid: 0, declined: 0 };
  for (let round = 0; round < 1000; round++) {
    const [type, make] = randomType([...LEAVES, ...INSTANCES], 3, sometimesDamaged);
    const rows = new RowType("t", type, classes);
    for (const row of some(20, make)) {
      const [text, written] = [attempt(() => rows.encode(row)), rows.codec.write(row)];
      if (written === undefined) counts[text ? "declined" : "invalid"]++;
      else counts[written.startsWith(MARK) ? "tagged" : "written"]++;
      assert.equal(written ?? text, text);
      if (!text) continue;
      const [expected, read] = [attempt(() => rows.decode(text).row), rows.codec.read(text.replace(MARK, ""))];
      if (read === undefined) continue;
      counts.read++;
      assert.deepEqual(read, expected, text);
    }
  }
  for (const [name, count] of Object.entries(counts)) assert.ok(count > 300, `${count} ${name}`);
});

test("primitive arguments are read and written as all others", () => {
  let plain = 0;
  for (let round = 0; round < 300; round++) {
    const names = ["b", "a", "Z", "_", "toString"];
    const [takes, make] = sometimesDamaged(shape(names, () => sometimesDamaged(pick(PRIMITIVES))));
    class Machine {
      static timers = { run: { takes } };
      run() {}
    }
    const method = declared(Machine, classes, {}).methods.get("run");
    for (const args of some(10, make)) {
      const json = JSON.stringify(args ?? null);
      const general = command(takes, json);
      assert.deepEqual(attempt(() => method.read(json)), typeof general === "string" ? undefined : general);
      if (method.writePlain(args) === undefined) continue;
      plain++;
      assert.deepEqual([method.writePlain(args), typeof general], [canonical(args), "object"]);
    }
  }
  assert.ok(plain > 300);
});

test("a query sees the rows that a command sees, and one object for each key", () => {
  const keyTypes = [
    [Integer, (at) => (at - 5) * 2 ** 28],
    [String, (at) => `é\0%${at}`],
    [tuple(Integer), (at) => [at]],
  ];
  for (let round = 0; round < 60; round++) {
    const [[type, make], [Key, keyOf]] = [randomType(round % 2 ? LEAVES : PRIMITIVES, 2), pick(keyTypes)];
    const fields = () => ({ t: new Table(Key, { group: Integer, data: type }, { indexes: ["group"] }) });
    const { batch, look } = wired(fields, new MemoryStore());
    batch(({ t }) => void some(50, (_, at) => t.set(keyOf(at), { group: below(2), data: structuredClone(make()) })));
    for (const yielded of ["keys", "values", "values", "entries"]) {
      const range = { after: below(2) ? null : keyOf(below(30)), reverse: !below(2), limit: pick([null, below(30)]) };
      const select = pick([(t) => t, (t) => t.by("group", 1)]);
      const seen = [];
      batch(({ t }) => void seen.push(structuredClone([...select(t)[yielded](range)])));
      look(({ t }) => {
        const found = [...select(t)[yielded](range)];
        seen.push(found);
        const rows = yielded === "values" ? found : [...select(t).values(range)];
        [...select(t).keys(range)].forEach((key, at) => assert.equal(t.get(key), rows[at]));
      });
      assert.deepEqual(seen[1], seen[0]);
    }
  }
});

test("a query cannot write, and its changes to a row end with the query", () => {
  const { batch, look } = wired(() => ({ t: new Table(Integer, { n: Integer }) }), new MemoryStore());
  batch(({ t }) => void t.set(1, { n: 1 }));
  for (const write of [(t) => t.set(1, { n: ++t.get(1).n }), (t) => t.delete(1), (t) => t.clear()]) {
    assert.throws(() => look(({ t }) => write(t)), /only a command can change/);
    assert.deepEqual([look(({ t }) => [...t.values()][0].n++), look(({ t }) => t.get(1).n++)], [1, 1]);
  }
  assert.deepEqual(batch(({ t }) => t.get(1).n), [[0, "1"]]);
});
