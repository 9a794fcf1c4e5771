// The form of a state, what is refused, and migrations.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, MapOf, SetOf } from "../coracle/types.js";
import { built, classesOf, loaded, saved } from "./native.js";

const MARK = '{"~#state":1}\n';

class Box {
  it = null;
}

const boxed = (value) => saved(Box, (box) => (box.it = value));

/** Asserts that a call is refused with a message that has each of the parts. */
function assertRefused(call, ...parts) {
  assert.throws(call, ({ message }) => parts.every((part) => message.includes(part) || assert.fail(message)));
}

test("what JSON does not have is tagged", () => {
  const job = { status: "waiting" };
  assert.equal(boxed([job, job]), '{"~#state":1,"shared":[{"status":"waiting"}]}\n{"it":[{"~#ref":0},{"~#ref":0}]}');
  for (const [value, text] of [
    [NaN, '{"~#float":"NaN"}'],
    [2 ** 60, '{"~#float":"1.152921504606847e+18"}'],
    [-5n, '{"~#int":"-5"}'],
    [new Date(1), '{"~#time":"1970-01-01T00:00:00.001Z"}'],
    [new Uint8Array([255]), '{"~#bytes":"/w=="}'],
    [new Map([[1, new Set()]]), '{"~#map":[[1,{"~#set":[]}]]}'],
    [{ "~#ref": undefined }, '{"~#:\\"~#ref\\"":{"~#undefined":null}}'],
  ]) {
    assert.equal(boxed(value), `${MARK}{"it":${text}}`);
    assert.deepEqual(loaded(Box, boxed(value)).it, value);
  }
});

test("a plain state has no tags, whatever its keys are", () => {
  const text = '{"it":{"~#state":1,"~#ref":0,"~#:1":{"~#int":"5"}}}';
  assert.equal(boxed(loaded(Box, text).it), text);
});

test("a Map and a Set that are first values stay bare, and keep their order", () => {
  class Index {
    map = new Map();
    set = new Set();
  }
  const text = '{"map":{"b":":","10":"\\":","9":{"2":1},"a\\\\":0},"set":[2,1]}';
  assert.deepEqual([...loaded(Index, text).map.keys()], ["b", "10", "9", "a\\"]);
  assert.equal(saved(Index, (index) => Object.assign(index, loaded(Index, text))), text);
});

test("what other languages write is read, and written back", () => {
  const it = '[{"~#decimal":"1.50"},{"~#tuple":[1]},{"~#time":"2026-12-27T08:30:00"},{"~#some":null},{"~#text":"/w=="}]';
  assert.equal(boxed(loaded(Box, `{"it":${it}}\n${MARK}`).it), `${MARK}{"it":${it}}`);
  const other = '[{"~#as":["int32",5]},{"~#text":"Ye2ggA=="},{"~#:[1]":2},{"~#time":"1970-01-01T01:00:00.000000+01:00"}]';
  assert.deepEqual(loaded(Box, `${MARK}{"it":${other}}`).it, [5, "a\ud800", new Map([[[1], 2]]), new Date(0)]);
});

test("a reader neither rounds nor guesses", () => {
  assertRefused(() => loaded(Box, '{"it":[1234567890123456789]}'), "this.it[0]", "BigInt");
  assertRefused(() => loaded(Box, `${MARK}{"it":{"~#time":"2026-12-27T08:30:00.0001Z"}}`), "this.it", "finer");
  assertRefused(() => loaded(Box, `${MARK}{"it":{"~#new":1}}`), "~#new");
  assertRefused(() => loaded(Box, `${MARK}{"it":{"~#class":["Gone",{}]}}`), "no class Gone");
  assertRefused(() => loaded(Box, `${MARK}{"it":{"~#ref":0}}`), "dangling reference");
  assertRefused(() => loaded(Box, '{"~#state":2}\n{}'), "format 2");
  assertRefused(() => loaded(Box, "[1"), "unrecognized format");
});

test("declared types read bare forms at any depth", () => {
  class Item {
    static fieldTypes = { id: BigInt, at: [Date], data: Uint8Array };
    tags = new Set();
  }
  class Store {
    static stateClasses = { Item };
    static fieldTypes = { items: MapOf(Integer, Item), pairs: MapOf([Integer], SetOf(String)) };
    items = new Map();
    pairs = new Map();
    next = 0n;
  }
  const item = '{"tags":["a"],"id":1234567890123456789,"at":["1970-01-01T00:00:00Z"],"data":"AQ=="}';
  const store = loaded(Store, `{"items":{"7":${item},"3":null},"pairs":{"[1,2]":["x"]},"next":3}`);
  const fields = { tags: new Set("a"), id: 1234567890123456789n, at: [new Date(0)], data: new Uint8Array([1]) };
  assert.deepEqual([...store.items], [[7, Object.assign(new Item(), fields)], [3, null]]);
  assert.deepEqual([[...store.pairs], store.next], [[[[1, 2], new Set("x")]], 3n]);
  assertRefused(() => loaded(Store, '{"items":{"x":{"id":1.5,"odd":1}}}'), "want Integer", "items.x.id", "items.x.odd");
});

test("all that cannot be saved is named at once", () => {
  const it = {
    weak: new WeakMap(),
    closure: () => 1,
    symbol: Symbol(),
    getter: { get now() { return 1; } },
    hidden: Object.defineProperty({}, "x", { value: 1 }),
    keyed: { [Symbol("key")]: 1 },
    local: new (class Local {})(),
    heir: Object.create({ x: 1 }),
    date: Object.assign(new Date(), { zone: "UTC" }),
  };
  assertRefused(() => boxed(it), ...Object.keys(it).map((name) => `this.it.${name}`));
});

test("a function in a field of the machine is the constructor's, or it is refused", () => {
  class Sorter {
    static unsavedFields = ["cache"];
    cache = new WeakMap();
    count = (list) => {
      let count = 0;
      for (let at = 0; at < list.length; at++) count += 1;
      return count;
    };
  }
  class Counter {
    next = ((last) => () => ++last)(0);
  }
  assert.equal(saved(Sorter), "{}");
  assertRefused(() => saved(Sorter, (sorter) => (sorter.count = () => 0)), "this.count");
  assertRefused(() => saved(Counter), "this.next", "`last`");
});

test("a field that was deleted or undefined does not get its first value", () => {
  class Pair {
    a = 1;
    b = 2;
    optional;
  }
  assert.equal(saved(Pair), '{"a":1,"b":2}');
  const text = saved(Pair, (pair) => (pair.b = void delete pair.a));
  assert.deepEqual({ ...loaded(Pair, text) }, { b: undefined, optional: undefined });
});

test("a field that the build no longer has is refused, unless it is declared", () => {
  class Inbox {
    entries = [];
    query() {
      return { items: this.entries, text: "this.items", count: this.count() };
    }
    count() {}
  }
  class Migrating {
    static formerFields = { items: "entries", count: null, euros: (euros) => ({ cents: BigInt(euros * 100) }) };
    entries = new Set();
    cents = 0n;
  }
  assertRefused(() => loaded(Inbox, '{"items":[1],"count":1}'), "this.items", "this.count", "formerFields");
  assert.deepEqual({ ...loaded(Migrating, '{"items":[1],"count":1,"euros":2}') }, { entries: new Set([1]), cents: 200n });
  assertRefused(() => loaded(Migrating, '{"items":[1],"entries":[2]}'), "two fields");
});

test("the path of an unknown field is data", () => {
  class Player {
    name = "";
  }
  class Room {
    static stateClasses = { Player };
    players = new Map();
  }
  const player = '{"~#class":["Player",{"name":"a","score":1}]}';
  assert.throws(() => loaded(Room, '{"old":1}'), { unknownField: ["old"] });
  assert.throws(() => loaded(Room, `${MARK}{"players":{"~#map":[[7,${player}]]}}`), { unknownField: ["players", 0, "score"] });
  assert.throws(() => loaded(Room, `${MARK}{"players":{"~#class":["Gone",{}]}}`), { unknownField: [] });
});

test("a machine that makes fields outside of its constructor reads its own states", () => {
  class Late {
    apply() {
      this.last = 1;
    }
  }
  class Open {
    count = 0;
    apply(key) {
      this[key] = 1;
    }
  }
  assert.equal(loaded(Late, '{"last":1}').last, 1);
  assert.equal(saved(Open, (open) => open.apply("x")), '{"count":0,"x":1}');
  assert.equal(loaded(Open, '{"count":0,"x":1}').x, 1);
  assertRefused(() => loaded(Open, '{"total":0}'), "this.total");
  assert.equal(loaded(Box, saved(Box, (box) => (box.stray = 1))).stray, 1);
});

test("instances follow a class that has changed", async () => {
  const { Task, Shelf } = await built(`class Task {
  static formerFields = { tries: "attempts" };
  static addedFields = { title: (task) => task.name.toUpperCase() };
  attempts = 0;
  notes = [];
  constructor(name) {
    this.name = name;
    this.title = name.toUpperCase();
  }
}
class Shelf {
  static stateClasses = { Chore: Task };
  it = null;
}
export { Task, Shelf };`);
  const state = (fields) => `${MARK}{"it":{"~#class":["Chore",${fields}]}}`;
  assert.deepEqual(loaded(Shelf, state('{"tries":2,"name":"a"}')).it, Object.assign(new Task("a"), { attempts: 2 }));
  assertRefused(() => loaded(Shelf, state('{"label":"a","title":"A"}')), "this.it.label", "this.it.name", "addedFields");
});

test("private fields of the machine are saved", async () => {
  const { Vault } = await built(`class Vault {
  #gold = new Map();
  put() {
    return this.#gold.set("a", this.#gold.size).size;
  }
}
export { Vault };`);
  assert.equal(saved(Vault, (vault) => vault.put()), '{"#gold":{"a":0}}');
  assert.equal(loaded(Vault, '{"#gold":{"b":0}}').put(), 2);
});

test("long chains need no deep stack", () => {
  for (const isDouble of [false, true]) {
    let head = null;
    for (let left = 30_000; left > 0; left--) {
      head = { next: head };
      if (isDouble && head.next) head.next.back = head;
    }
    let count = 0;
    for (let at = loaded(Box, boxed(head)).it; at; at = at.next) count += Number(!isDouble || !at.next || at.next.back === at);
    assert.equal(count, 30_000);
  }
});

test("a large state is written and read in runs, in pieces of any size", () => {
  class Item {
    static formerFields = { euros: (euros) => ({ cents: euros * 100 }) };
    cents = 0;
  }
  class Large {
    static stateClasses = { Item };
    static fieldTypes = { ranks: MapOf(Integer, [Integer]) };
    ranks = new Map();
    texts = new Map();
    wrapped = { lists: [] };
    items = [];
  }
  const [large, count] = [new Large(), 700];
  for (let at = count; at > 0; at--) {
    large.ranks.set(at, Array(30).fill(at));
    large.texts.set(at === 5 ? "__proto__" : `${at}`, `0e0${at} \ud83d\0\r\t\r`.repeat(10));
    large.items.push(Object.assign(new Item(), { cents: 2n ** 64n + BigInt(at) }));
  }
  large.wrapped.lists = [[...large.texts.values()], [...large.texts.values()]];
  large.items = [...large.items, ...large.items];
  const text = saved(Large, (it) => Object.assign(it, large));
  assert.ok(text.split("\r\t\r").length > 10);
  assert.equal(JSON.parse(text.split("\n")[1]).wrapped.lists[1].length, count);
  for (const size of [7, 65_536]) {
    const back = loaded(Large, text.match(new RegExp(`[^]{1,${size}}`, "g")));
    assert.deepEqual(back, large);
    assert.deepEqual([[...back.ranks.keys()], [...back.texts.keys()]], [[...large.ranks.keys()], [...large.texts.keys()]]);
    assert.equal(back.items[0], back.items[count]);
  }
  assertRefused(() => loaded(Large, text.slice(0, text.lastIndexOf("\r\t\r"))), "unrecognized format");

  const old = Array.from({ length: count }, (_, euros) => ({ "~#class": ["Item", { euros }] }));
  assert.ok(loaded(Large, MARK + JSON.stringify({ items: old })).items.every(({ cents }, at) => cents === at * 100));
});

test("several faults stand on one line", () => {
  assert.throws(() => loaded(Box, '{"a":1,"b":2}'), { message: /^[^\n]*this\.a[^\n]*this\.b[^\n]*$/ });
});

test("all faults of the declarations are found at once", () => {
  class Wrong {
    static stateClasses = { A: 1 };
    static fieldTypes = { b: "text", c: [() => true] };
    static formerFields = { d: 1 };
  }
  assert.equal(classesOf(Wrong).faults.length, 4);
});
