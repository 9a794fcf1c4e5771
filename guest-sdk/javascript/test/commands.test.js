// Commands, answers, and what is async.

import assert from "node:assert/strict";
import { test } from "node:test";
import { answerWriter } from "../coracle/answers.js";
import { Eventual, settled, takeOver } from "../coracle/promise.js";
import { Integer, MapOf, SetOf } from "../coracle/types.js";
import { classesOf, command } from "./native.js";

takeOver();

const LARGE = "1234567890123456789";

const schema = (validate) => ({ "~standard": { version: 1, validate } });

class Money {
  constructor(text) {
    if (typeof text !== "string") throw new Error("no amount");
    this.text = () => text;
  }
}
const stateClasses = { Money: { class: Money, save: (money) => money.text(), load: (text) => new Money(text) } };

test("a whole number is exact, or malformed", () => {
  for (const type of [undefined, Object, { id: Number }, { id: Integer }, Map, () => true]) {
    assert.match(command(type, `{"id":${LARGE}}`), /^malformed/);
  }
  assert.match(command(undefined, LARGE), /^malformed/);
  assert.match(command(Number, "1e999"), /^malformed/);
  assert.match(command(schema((value) => ({ value: Number(value) })), LARGE), /^malformed/);
  assert.deepEqual(command([BigInt], `[${LARGE},"${LARGE}",1]`), [BigInt(LARGE), BigInt(LARGE), 1n]);
  assert.deepEqual(command(undefined, `["${LARGE}",1e300]`), [LARGE, 1e300]);
  assert.equal(command(String, LARGE), LARGE);
});

test("an unknown field is malformed, unless it is allowed", () => {
  const type = { lock: String, "seconds?": Integer };
  assert.match(command([type], '[{"lock":"a","second":60}]'), /^malformed: second: unknown field/);
  assert.equal(command(type, '{"lock":"a","second":60}', { allowUnknownFields: true }).lock, "a");
  assert.deepEqual(command({ "...": BigInt }, '{"a":1}'), { a: 1n });
  assert.deepEqual(command({ "constructor?": String }, "{}"), {});
});

test("declared types read bare forms, and tags are data", () => {
  const type = { at: Date, data: Uint8Array, keys: MapOf(Integer, SetOf(String)), any: Object };
  const expected = { at: new Date(0), data: new Uint8Array([1]), keys: new Map([[1, new Set("a")]]), any: { "~#ref": 0 } };
  assert.deepEqual(command(type, '{"at":"1970-01-01T01:00:00+01:00","data":"AQ==","keys":{"1":["a"]},"any":{"~#ref":0}}'), expected);
  for (const text of ["2026-02-30T00:00:00Z", "2026-01-01T00:00:00"]) {
    assert.match(command(Date, text), /^malformed/);
  }
  assert.deepEqual(command(Date, "2026-01-01T00:00:00.0019Z"), new Date("2026-01-01T00:00:00.001Z"));
  assert.equal(command(Money, '"1.50"', { stateClasses }).text(), "1.50");
});

test("a class takes only the fields that it declares", () => {
  class Order {
    static fieldTypes = { id: Integer, "next?": Order };
    isPaid = false;
    next;
  }
  assert.deepEqual(command(Order, '{"id":1}'), Object.assign(new Order(), { id: 1 }));
  assert.ok(command(Order, '{"id":1,"next":{"id":2}}').next instanceof Order);
  assert.match(command(Order, '{"id":1,"isPaid":true}'), /^malformed: isPaid/);
});

test("a schema gives its output, and may not drop a field unseen", () => {
  const named = (output) => schema((it) => (typeof it.name === "string" ? { value: output(it) } : { issues: [{ message: "no", path: ["name"] }] }));
  const [stripping, renaming] = [named(({ name }) => ({ name })), named(({ name, note }) => [name, note])];
  assert.equal(command(stripping, "{}"), "malformed: name: no");
  assert.equal(command(stripping, '{"name":"a","nmae":1}'), "malformed: nmae: unknown field");
  assert.deepEqual(command(stripping, '{"name":"a","nmae":1}', { allowUnknownFields: true }), { name: "a" });
  assert.deepEqual(command(renaming, '{"name":"a","note":1}'), ["a", 1]);
  assert.equal(command(renaming, '{"name":"a","nmae":1}'), "malformed: nmae: unknown field");
  assert.equal(command(schema((value) => Eventual.resolve().then(() => ({ value }))), "5"), 5);
});

test("an answer has the bare form of each value", () => {
  const values = [BigInt(LARGE), new Date(0), new Uint8Array([1]), new Map([[1, NaN]]), new Map([[{}, new Set([1])]]), null];
  const text = `[${LARGE},"1970-01-01T00:00:00.000Z","AQ==",{"1":"NaN"},[[{},[1]]],null]`;
  assert.equal(answerWriter(classesOf(class {}))(values), text);
  assert.equal(answerWriter(classesOf(Object.assign(class {}, { stateClasses })))([new Money("1.50")]), '["1.50"]');
  assert.equal(JSON.stringify(new Uint8Array([1])), '{"0":1}');
});

test("what is async has ended when the call does", () => {
  const steps = [];
  const sum = Eventual.run(null, [1], function* (first) {
    Eventual.resolve().then(() => steps.push("aside"));
    const [second] = yield Eventual.all([Eventual.reject(2).catch((it) => it).finally(() => steps.push("finally"))]);
    return first + second;
  });
  assert.equal(settled(sum), 3);
  assert.deepEqual(steps, ["aside", "finally"]);
  assert.throws(() => settled(new Eventual(() => {})), /cannot wait/);
  assert.throws(() => settled(void Eventual.reject(new Error("unheard"))), /unheard/);
});

test("a schema neither drops a field nor rounds within a set or a map", () => {
  const wanting = (Class, make) => schema((value) => (value instanceof Class ? { value: make([...value]) } : { issues: [{ expected: Class.name }] }));
  const numbers = wanting(Set, (items) => new Set(items.map(Number)));
  const records = wanting(Map, (pairs) => new Map(pairs.map(([key, { a }]) => [key, { a }])));
  assert.deepEqual(command(records, '{"k":{"a":1}}'), new Map([["k", { a: 1 }]]));
  assert.match(command(records, '{"k":{"a":1,"b":2}}'), /b: unknown field/);
  assert.match(command(numbers, `[${LARGE}]`), /beyond 2\^53/);
});

test("the items of sets and the keys of maps are converted for issues in the form of valibot", () => {
  const date = (value, path) => (value instanceof Date ? [] : [{ expected: "Date", message: "want a Date", path }]);
  const collection = (Class, issuesOf) => (input, path) => {
    if (!(input instanceof Class)) return [{ expected: Class.name, path }];
    const step = (key, value, origin) => [...path, { type: Class.name.toLowerCase(), origin, input, key, value }];
    return [...input.entries()].flatMap(([key, value]) => issuesOf(key, value, step));
  };
  const set = (item) => collection(Set, (_, value, step) => item(value, step(null, value, "value")));
  const map = collection(Map, (key, value, step) => [
    ...date(key, step(key, value, "key")),
    ...date(value, step(key, value, "value")),
  ]);
  const read = (issuesOf, json) => {
    const validate = (value) => (issuesOf(value, []).length > 0 ? { issues: issuesOf(value, []) } : { value });
    return command({ "~standard": { validate } }, JSON.stringify(json));
  };
  const [early, late] = [new Date(0), new Date(1)];
  assert.deepEqual([...read(set(date), [late, early])], [late, early]);
  assert.deepEqual(read(set(map), [{ [early.toJSON()]: late }]), new Set([new Map([[early, late]])]));
  assert.equal(read(set(date), [early, "soon"]), "malformed: want a Date");
});
