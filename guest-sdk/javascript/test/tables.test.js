// Tables and indexes within one build.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Integer, MapOf, Refusal, SetOf, Table, nullable, oneOf, tuple } from "../coracle.js";
import { decodedParts, encodedPart, toHex } from "../coracle/tables/keys.js";
import { Harness, respond, sent } from "../coracle/testing.js";
import { MemoryStore } from "../coracle/testing/store.js";
import { built } from "./native.js";
import { tabled, wired } from "./tabled.js";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8").trim();
const users = () => ({ t: new Table(Integer, { "name?": String, age: Integer }, { indexes: ["age"], unique: ["name"] }), kept: null });
const upTo = (length) => Array.from({ length }, (_, at) => at);
const refuse = () => {
  throw new Refusal("no");
};

test("keys are those of all SDKs", () => {
  const readers = { "i:": BigInt, "b:": (hex) => new Uint8Array(Buffer.from(hex, "hex")), "s:": (hex) => Buffer.from(hex, "hex").toString() };
  for (const line of read("../../keys.txt").split("\n").filter((it) => it[0] !== "#")) {
    const [hex, ...words] = line.split(" ");
    const parts = words.map((it) => readers[it.slice(0, 2)]?.(it.slice(2)) ?? JSON.parse(it));
    assert.equal(toHex(parts.map(encodedPart).join("")), hex);
    assert.deepEqual(decodedParts(Buffer.from(hex, "hex").toString("latin1")), parts);
  }
});

test("a table and its indexes equal a map, whatever is refused", () => {
  let seed = 51;
  const below = (n) => (seed = (seed * 48271) % 0x7fffffff) % n;
  const maybe = () => (below(3) ? undefined : below(80) - 40);
  const name = () => (below(3) ? `n${below(200)}` : undefined);
  let [it, model, duplicates] = [tabled(users), new Map(), 0];
  const compare = (rows, all, range = {}) => {
    const { start = -99, end = 99, after, reverse, limit } = range;
    const sign = reverse ? -1 : 1;
    const wanted = all.filter(([key]) => key >= start && key < end && !(sign * key <= sign * after)).sort(([a], [b]) => sign * (a - b));
    const flat = ([key, row]) => [key, row.name, row.age];
    assert.deepEqual([...rows.scan(range)].map(flat), wanted.slice(0, limit).map(flat));
  };
  for (let round = 0; round < 200; round++) {
    const next = structuredClone(model);
    let isRefused = below(5) === 0;
    const work = ({ t }) => {
      for (let step = 0; step < 25; step++) {
        const [key, row, kind] = [below(80) - 40, { name: name(), age: below(3) }, below(7)];
        const range = { start: maybe(), end: maybe(), after: maybe(), reverse: !below(2), limit: below(2) ? below(30) : undefined };
        if (below(900) === 0) for (const map of [t, next]) map.clear();
        if (kind === 0) for (const map of [t, next]) map.set(key, { ...row });
        if (kind === 1 && below(2)) assert.equal(t.delete(key), next.delete(key));
        if (kind === 2) for (const map of [t, next]) Object.assign(map.get(key) ?? {}, row);
        if (kind === 3) compare(t, [...next], range);
        if (kind === 4) compare(t.by("name", row.name), [...next].filter(([, { name }]) => name === row.name), range);
        if (kind > 4) compare(t.by("age", row.age), [...next].filter(([, { age }]) => age === row.age), range);
        assert.deepEqual([t.size, t.has(key)], [next.size, next.has(key)]);
      }
      if (isRefused) refuse();
      const names = [...next.values()].flatMap((row) => row.name ?? []);
      isRefused = new Set(names).size < names.length;
      duplicates += isRefused;
    };
    try {
      it.change(work);
      assert.ok(!isRefused);
      model = next;
    } catch (error) {
      if (!(error instanceof Refusal && isRefused)) throw error;
    }
    if (below(20) === 0) it = it.upgrade();
    it.look(({ t }) => compare(t, [...model]));
  }
  assert.ok(duplicates > 10);
});

test("unique values can be swapped, and leave no entries behind", () => {
  const store = new MemoryStore();
  const outcomes = wired(users, store).batch(
    ({ t }) => void t.set(1, { name: "a", age: 0 }).set(2, { name: "b", age: 0 }).set(3, { age: 0 }).set(4, { age: 0 }),
    ({ t }) => void ([t.get(1).name, t.get(2).name] = ["b", "a"]),
    ({ t }) => [t.delete(4), ...t.by("name").keys(), store.count(Buffer.from("t.name"))],
    ({ t }) => void (t.get(3).name = "a"),
  );
  assert.deepEqual(outcomes.slice(2), [[0, "[true,3,2,1,3]"], [129, 't.name must be unique, and two rows have "a"']]);
});

test("a refusal in a batch asks for the undo", () => {
  const outcomes = wired(users, new MemoryStore()).batch(
    ({ t }) => void t.set(1, { age: 1 }),
    ({ t }) => refuse(t.get(1).age++),
    () => "not reached",
  );
  assert.deepEqual(outcomes, [[0, "null"], [129, "no"]]);
});

test("tuples and indexes of several fields have prefixes and pages", () => {
  const it = tabled(() => ({ t: new Table(tuple(String, Integer), { who: String, day: Date }, { indexes: [["who", "day"]] }) }));
  it.change(({ t }) => {
    [["a", 2], ["a", 10], ["ab", 1], ["b", 1]].forEach((key, at) => t.set(key, { who: "x", day: new Date(at % 2) }));
  });
  it.look(({ t }) => {
    assert.deepEqual([...t.keys({ prefix: ["a"], reverse: true })], [["a", 10], ["a", 2]]);
    assert.deepEqual([...t.keys({ after: "a", end: "b" })], [["ab", 1]]);
    const ofX = t.by(["who", "day"], "x");
    assert.deepEqual([...ofX.keys({ start: new Date(1) })], [["a", 10], ["b", 1]]);
    assert.deepEqual([...ofX.keys({ after: [new Date(0), ["a", 2]], limit: 2 })], [["ab", 1], ["a", 10]]);
  });
});

const loans = () => ({ t: new Table(Integer, { member: Integer, due: nullable(Date) }, { indexes: ["due", ["member", "due"]] }) });
const [FIRST, LAST] = [new Date(-8.64e15), new Date(8.64e15)];

function lent(...dues) {
  const it = tabled(loans);
  it.change(({ t }) => dues.forEach((due, id) => t.set(id, { member: 1, due: due && new Date(due) })));
  return { ...it, due: (range, ...values) => it.look(({ t }) => [...t.by("due", ...values).keys(range)]) };
}

test("a value or bound of another type than its index is a bug", () => {
  const Row = { n: Integer, big: BigInt, "name?": String, size: oneOf("s", "m"), paid: Boolean, due: Date, any: Object };
  const it = tabled(() => ({ t: new Table(Integer, Row, { indexes: ["big", "name", "size", "paid", "due", "any", ["n", "due"]] }) }));
  it.change(({ t }) => void t.set(7, { n: 1, big: 2n, size: "s", paid: true, due: new Date(0), any: 3 }));
  const found = (index, values, range) => it.look(({ t }) => [...t.by(index, ...values).keys(range)]);
  for (const [index, wrong] of [["n,due", "1"], ["big", "2"], ["name", 1], ["size", 1], ["paid", 1], ["due", 0], ["due", "soon"], ["due", new Date(NaN)]]) {
    assert.throws(() => found(index, [wrong]), /TypeError: the index t.* does not accept .*: expected/);
    for (const bound of ["start", "end", "after", "prefix"]) assert.throws(() => found(index, [], { [bound]: wrong }), /does not accept .*: expected/);
  }
  assert.throws(() => found("n,due", [1], { after: 7 }), /the index t.n,due does not accept 7 for due: expected a Date/);
  for (const [index, value] of [["n,due", 1n], ["big", 2], ["name", undefined], ["size", "s"], ["any", 3]]) assert.deepEqual(found(index, [value]), [7]);
  assert.deepEqual([found("size", [], { start: "n" }), found("any", ["3"])], [[7], []]);
});

test("a text stands for its time in an index of dates", () => {
  const { due } = lent("2026-01-01T00:00:00Z", "2026-01-01T00:00:00.500Z", "2026-01-01T00:00:01Z", "2026-02-01");
  assert.deepEqual(due({ end: "2026-01-01T00:00:01Z" }), [0, 1]);
  assert.deepEqual(due({}, "2026-01-01T01:00:00.5+01:00"), [1]);
  assert.deepEqual(due({ start: "2026-01", end: "2026-01-31" }), [0, 1, 2]);
  assert.deepEqual(due({ end: "2026-01~" }), [0, 1, 2]);
  assert.throws(() => due({}, "2026-02-01"), /expected a Date/);
  assert.throws(() => due({ end: "2026-01-01T01:00+01:00" }), /expected a Date/);
});

test("any date is a bound, and all years sort chronologically", () => {
  const { due, change } = lent(null, "0000-01-01", "9999-12-31T23:59:59.999Z");
  for (const far of [LAST, new Date("+010000-01-01"), "9999-12-31T23:59:59-05:00"]) {
    assert.deepEqual([due({ start: FIRST, end: far }), due({ start: far }), due({ after: far })], [[1, 2], [], []]);
    assert.deepEqual(due({ after: [far, 0], reverse: true }), [2, 1, 0]);
  }
  change(({ t }) => void t.set(3, { member: 1, due: FIRST }).set(4, { member: 1, due: LAST }));
  assert.deepEqual([due({}, FIRST), due({}, LAST), due({ start: FIRST, end: new Date(0) })], [[3], [4], [3, 1]]);
  change(({ t }) => void t.set(5, { member: 1, due: new Date("-000001-01-01") }));
  assert.deepEqual([due({}), due({ start: new Date(0) }), due({ start: LAST })], [[0, 3, 5, 1, 2, 4], [2, 4], [4]]);
  assert.deepEqual([due({}, LAST.toJSON()), due({ after: "9999-12-31T23:59:59.999Z" })], [[4], [4]]);
  assert.deepEqual(change(({ t }) => [t.delete(4), ...t.by("due").keys({ start: new Date(0) })]), [true, 2]);
});

test("an untyped index sorts dates chronologically", () => {
  tabled(() => ({ t: new Table(Integer, { due: Object }, { indexes: ["due"] }) })).change(({ t }) => {
    [LAST, new Date(0), FIRST].forEach((due, id) => t.set(id, { due }));
    assert.deepEqual([[...t.by("due").keys()], [...t.by("due", new Date(0).toJSON()).keys()]], [[2, 1, 0], [1]]);
  });
});

test("a loop may change what it walks", () => {
  for (const select of [(t) => t, (t) => t.by("age")]) {
    const it = tabled(users);
    it.change(({ t }) => upTo(100).forEach((id) => t.set(id, { age: 0 })));
    const walk = (step) => it.change(({ t }) => Array.from(select(t), ([id, row]) => (step(t, id, row), id)));
    assert.deepEqual(walk((t, id, row) => t.set(id, { age: row.age + 1 }).delete(id + 1)), upTo(50).map((id) => id * 2));
    assert.deepEqual(walk((t, _, row) => t.clear(row.age++)), [0]);
    assert.equal(it.harness.state.t.size, 0);
  }
});

test("a loop of lookups does not compare all rows each time", () => {
  const it = tabled(users);
  let reads = 0;
  const counting = { get: (...given) => (reads++, Reflect.get(...given)) };
  it.change(({ t }) => {
    const rows = upTo(300).map((age) => new Proxy({ age }, counting));
    rows.forEach((row, id) => t.set(id, row));
    rows.forEach((row, id) => {
      row.name = `n${id}`;
      assert.equal([...t.by("name", row.name).values()][0], row);
    });
  });
  assert.ok(reads < 300 * 100, `${reads} reads`);
});

test("an index notices changes that are no assignments", () => {
  tabled(() => ({ t: new Table(Integer, { "name?": String, day: Date }, { indexes: ["name", "day"] }) })).change(({ t }) => {
    const days = upTo(40).map((id) => t.set(id, { name: "a", day: new Date(0) }).get(id).day);
    assert.deepEqual([...t.by("name", null)], []);
    delete t.get(3).name;
    assert.deepEqual([...t.by("name", null).keys()], [3]);
    days[4].setTime(9);
    assert.deepEqual([...t.by("day", new Date(9)).keys()], [4]);
  });
});

test("a change that cannot count is an error", () => {
  const it = tabled(users);
  let scan;
  it.change((machine) => void (scan = machine.t.set(1, (machine.kept = { age: 1 })).scan()));
  assert.throws(() => it.change(({ kept }) => kept.age++), /read only/);
  assert.throws(() => it.change(() => [...scan]), /cannot continue in a later call/);
  assert.throws(() => it.change((machine) => (machine.t = new Map())), /cannot be replaced/);
  assert.throws(() => it.change(() => new Table(String, String).size), /first value of a public field/);
  assert.throws(() => tabled(() => ({ nested: [users().t] })).upgrade(), /nested\[0\]: a Table must be/);
  assert.throws(() => it.change(({ t }) => (t.get(1).age = "2")), /row.age is "2": expected Integer/);
  assert.throws(() => it.look(({ t }) => t.get("1")), /has "1": expected Integer/);
  for (const write of [(t) => t.get(1).age++, (t) => t.set(2, { age: 1 }), (t) => t.delete(1), (t) => t.clear()]) {
    assert.throws(() => it.look(({ t }) => write(t)), /only a command can change the table t/);
  }
  assert.equal(it.change(({ t, kept }) => ++t.set(2, kept).get(2).age), 2);
});

test("a part of a fetched row can be kept and read, and not changed", () => {
  const Row = { tags: SetOf(String), counts: Map, day: Date, any: Object };
  const fields = () => ({ t: new Table(Integer, Row), kept: null, own: new Set() });
  const row = () => ({ tags: new Set(["a"]), counts: new Map([[[1], 1]]), day: new Date(5), any: Object.create(null) });
  for (const [part, change] of [
    [({ tags }) => tags, (tags) => tags.add("b")],
    [({ counts }) => counts, (counts) => counts.clear()],
    [({ counts }) => [...counts.keys()][0], (key) => key.push(2)],
    [({ day }) => day, (day) => day.setUTCFullYear(2000)],
    [({ any }) => any, (any) => (any.n = 1)],
  ]) {
    const it = tabled(fields);
    it.change(({ t }) => void t.set(1, row()));
    it.change((machine) => void (machine.kept = part(machine.t.set(1, { ...machine.t.get(1) }).get(1))));
    assert.throws(() => it.change(({ kept }) => change(kept)), /fetch the row again|not extensible/);
    assert.throws(() => it.upgrade().change(({ kept }) => change(kept)), /fetch the row again|not extensible/);
    assert.deepEqual(it.upgrade().harness.state.kept, part(row()));
    it.change(({ t, kept }) => void t.set(2, { ...row(), any: kept }));
    it.change(({ kept }) => void change(structuredClone(kept)));
  }
  const it = tabled(fields);
  it.change(({ t, own }) => void t.set(1, { ...row(), tags: own }));
  it.change((machine) => void ([machine.kept, machine.t.get(1).day] = [machine.t.get(1).day, new Date(6)]));
  assert.deepEqual(it.change(({ own, kept }) => [own.add("b"), kept.setTime(7)]), [["b"], 7]);
});

test("a change to a kept part that cannot be frozen is logged", (context) => {
  class Tags extends Set {}
  class Money {
    cents = 0;
  }
  const stateClasses = { Money: { class: Money, save: ({ cents }) => cents, load: () => new Money() } };
  const warn = context.mock.method(console, "warn", () => {}).mock;
  for (const [part, change] of [
    [Uint8Array.of(1), (bytes) => bytes[0]++],
    [new Tags(), (tags) => tags.add(1)],
    [new Money(), (money) => money.cents++],
  ]) {
    warn.resetCalls();
    const shop = tabled(() => ({ t: new Table(Integer, { part: part.constructor }), kept: null }), { stateClasses });
    shop.change(({ t }) => void t.set(1, { part }));
    shop.change((machine) => void change((machine.kept = machine.t.get(1).part)));
    shop.change(() => {});
    assert.equal(warn.callCount(), 0);
    shop.change(({ kept }) => void (kept instanceof Tags ? kept.clear() : change(kept)));
    assert.match(warn.calls[0].arguments[0], /does not change t/);
  }
});

test("what is too long is refused and undone, and never found", () => {
  const it = tabled(() => ({ t: new Table(String, { text: String }, { indexes: ["text"] }), calls: 0 }));
  const long = "é".repeat(511);
  for (const [key, text, message] of [[long, "", /1025 bytes/], ["\ud800", "", /surrogate/], ["", long, /index t.text/], ["", "x".repeat(1 << 20), /1048576/]]) {
    const isRefusal = (error) => error instanceof Refusal && message.test(error.message);
    assert.throws(() => it.change((machine) => (machine.calls++, machine.t.set(key, { text }))), isRefusal);
    assert.deepEqual(it.change(({ t, calls }) => [calls, t.get(key), t.has(key), t.delete(key), ...t.by("text", long)]), [0, null, false, false]);
  }
});

test("rows keep the types of a state", () => {
  class Job {
    static fieldTypes = { due: nullable(Date) };
    due = null;
    seen = new Set();
  }
  const Row = { job: Job, size: oneOf("s", "m"), pair: tuple(BigInt, Uint8Array), tags: MapOf(Integer, SetOf(String)), any: Object };
  const row = () => ({ job: new Job(), size: "s", pair: [2n ** 70n, Uint8Array.of(0)], tags: new Map([[2, new Set(["é"])]]), any: { "~#odd": NaN } });
  const it = tabled(() => ({ t: new Table(Uint8Array, Row) }));
  it.change(({ t }) => void t.set(Uint8Array.of(), row()));
  it.change(({ t }) => void t.get(Uint8Array.of()).job.seen.add(1));
  const wanted = row();
  wanted.job.seen.add(1);
  assert.deepEqual([...it.upgrade().harness.state.t.values()], [wanted]);
});

test("a client's JSON that looks like a tag stays as it is", () => {
  const it = tabled(() => ({ t: new Table(Integer, Object) }));
  it.change(({ t }) => void t.set(1, { "~#int": "1" }));
  assert.deepEqual(it.harness.state.t.get(1), { "~#int": "1" });
});

test("wrong declarations are named", () => {
  const refused = (key, options, message) => assert.throws(() => tabled(() => ({ t: new Table(key, { n: Number }, options) })), message);
  refused(Number, {}, /the key of the table t must be/);
  refused(String, { index: ["n"] }, /has `index`/);
  refused(String, { indexes: ["m"] }, /by m, which the type of its rows lacks/);
  refused(String, { indexes: ["n"] }, /cannot have an index by n/);
  refused(String, { version: 0 }, /the version 0/);
});

test("the template shop follows its script", async () => {
  const { default: Shop } = await built(read("../templates/shop.js").replace("./coracle.js", new URL("../coracle.js", import.meta.url)));
  let shop = new Harness(Shop);
  for (const step of read("../../scripts/shop.txt").split(/\n(?! )/)) {
    const [line, ...expected] = step.split("\n  ");
    const [verb, name, ...words] = line.split(" ");
    const args = Object.fromEntries(words.map((it) => it.split("=")).map(([key, text]) => [key, isNaN(text) ? text : Number(text)]));
    if (verb === "restore") shop = new Harness(Shop, { from: shop });
    if (verb === "answer") respond(shop, name, Number(words[0]), words.slice(1).join(" "));
    if (verb === "wait") shop.advance(parseInt(name));
    if (expected[0]?.[0] === "!") assert.throws(() => shop.call(name, args), { message: expected.shift().slice(2) });
    else if (verb === "call") assert.deepEqual(shop.call(name, args), JSON.parse(expected.shift().slice(2)), line);
    const sends = sent(shop).map((it) => `> ${it.link} ${it.method} ${JSON.stringify(it.arguments)}`);
    if (expected[0]?.[0] === ">") assert.deepEqual(sends, [expected.shift()], line);
    assert.deepEqual(shop.takeEvents().map(({ topic, data }) => `~ ${topic} ${data}`), expected, line);
  }
});
