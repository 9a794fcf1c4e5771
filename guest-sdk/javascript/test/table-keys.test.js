// Text prefixes, and times and enums as keys.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Integer, Table, nullable, oneOf, tuple } from "../coracle.js";
import { encodedPart, toHex } from "../coracle/tables/keys.js";
import { HostTable, Store } from "../coracle/tables/store.js";
import { MemoryStore } from "../coracle/testing/store.js";
import { tabled, wired } from "./tabled.js";

const linesOf = (path) => readFileSync(new URL(path, import.meta.url), "utf8").trim().split("\n");
const keyedBy = (type) => () => ({ t: new Table(type, Integer) });
const Status = oneOf("sent", "paid", "paid late");

function withKeys(type, keys) {
  const machine = tabled(keyedBy(type));
  machine.change(({ t }) => keys.toReversed().forEach((key) => t.set(key, 0)));
  return machine;
}

const finds = (machine, range, keys) => machine.look(({ t }) => assert.deepEqual([...t.keys(range)], keys));

function dump(memory) {
  const store = new Store(memory);
  return [".catalog", ...memory.names()].flatMap((name) =>
    Array.from(new HostTable(store, name).scan({}), ({ key, layout, value }) =>
      `${name} ${toHex(key)} ${layout} ${Buffer.from(value).toString("hex")}`.trim()));
}

test("a prefix matches the start of a string or bytes key", () => {
  const names = ["", "a", "a\0", "a\0b", "a\x01", "user", "user:", "user:1", "user:\xff", "user;", "\xff", "\xff\xff"];
  for (const [type, key] of [[String, String], [Uint8Array, (text) => new Uint8Array(Buffer.from(text, "latin1"))]]) {
    const machine = withKeys(type, names.map(key));
    for (const prefix of [...names, "us", "z"]) {
      finds(machine, { prefix: key(prefix) }, names.filter((name) => name.startsWith(prefix)).map(key));
    }
    finds(machine, { prefix: key("user:"), after: key("user:"), limit: 1 }, [key("user:1")]);
    finds(machine, { prefix: key("user:"), after: key("user:1"), reverse: true }, [key("user:")]);
  }
});

test("tuples, enums and indexes match whole parts", () => {
  finds(withKeys(tuple(String, Integer), [["a", 1], ["ab", 1]]), { prefix: "a" }, [["a", 1]]);
  finds(withKeys(String, ["a", "ab"]), { prefix: ["a"] }, ["a"]);
  finds(withKeys(Status, ["paid", "paid late"]), { prefix: "paid" }, ["paid"]);
  tabled(() => ({ t: new Table(String, { name: String }, { indexes: ["name"] }) })).change(({ t }) => {
    t.set("1", { name: "a" }).set("2", { name: "ab" });
    assert.deepEqual([...t.by("name", "a").keys(), ...t.by("name").keys({ prefix: "a" })], ["1", "1"]);
  });
});

test("a Date key has the encoding of all SDKs", () => {
  const cases = linesOf("../../typed-keys.txt").map((line) => line.split(" ")).filter(([type]) => type === "instant");
  const store = new MemoryStore();
  wired(keyedBy(Date), store).batch(({ t }) => cases.forEach(([, text]) => t.set(new Date(text), 0)));
  const [catalog, ...rows] = dump(store).map((line) => line.split(" "));
  assert.deepEqual(JSON.parse(Buffer.from(catalog[3], "hex")).key, ["instant"]);
  assert.deepEqual(rows.map(([, key]) => key), cases.map(([, , stored]) => toHex(encodedPart(stored))));
  const finer = Buffer.from(encodedPart("2024-01-01T00:00:00.000001000Z"), "latin1");
  store.put(Buffer.from("t"), finer, 1, Buffer.from("0"));
  const wider = () => ({ t: new Table(Date, Number) });
  assert.throws(() => wired(wider, store), /has the key "2024-01-01T00:00:00.000001000Z"/);
});

test("dates and enums sort naturally, also in tuples and when a Map becomes a table", () => {
  const dates = [-8.64e15, -1e14, -1, 0, 500, 1e15, 8.64e15].map((time) => new Date(time));
  const pairs = [["paid", new Date(1)], ["sent", new Date(0)]];
  const cases = [[Date, dates], [Status, ["paid", "sent"]], [oneOf(10, 2), [2, 10]], [tuple(Status, Date), pairs]];
  for (const [type, keys] of cases) {
    const machine = withKeys(type, keys).upgrade();
    finds(machine, {}, keys);
    finds(machine, { after: keys[0] }, keys.slice(1));
    assert.ok(machine.look(({ t }) => keys.every((key) => t.has(key))));
    const map = tabled(() => ({ t: new Map() }));
    map.change(({ t }) => keys.forEach((key) => t.set(key, 0)));
    finds(map.upgrade(keyedBy(type)), {}, keys);
  }
});

test("a key outside its type is an error", () => {
  for (const [type, key] of [[Date, 0], [Date, "2026-01-01"], [Date, new Date(NaN)], [Status, "lost"]]) {
    assert.throws(() => withKeys(type, [key]), /a key of the table t has .*: expected/);
  }
  for (const type of [oneOf("a", 1), oneOf(0.5)]) assert.throws(() => withKeys(type, []), /the key of the table t/);
  assert.throws(() => withKeys(String, ["lost"]).upgrade(keyedBy(Status)), /has the key "lost"/);
});

const Invoice = { due: nullable(Date), status: Status, priority: oneOf(2, 10) };
const billing = () => ({
  t: new Table(tuple(String, Integer), Invoice, { indexes: [["status", "priority"]], unique: ["due"] }),
});
const addInvoices = ({ t }) => {
  for (const number of [1, 2]) t.set(["ann", number], { due: new Date(500 * number), status: "paid", priority: 10 });
};

test("tables of 0.3.0 keep their bytes, except for the decimals of indexed dates", () => {
  const [lines, store] = [linesOf("../../tables-0.3.0/javascript.txt"), new MemoryStore()];
  for (const [name, key, layout, value = ""] of lines.map((line) => line.split(" "))) {
    store.put(Buffer.from(name), Buffer.from(key, "hex"), Number(layout), Buffer.from(value, "hex"));
  }
  const entry = JSON.parse(Buffer.from(lines[0].split(" ")[3], "hex"));
  store.put(Buffer.from(".catalog"), Buffer.from("t"), 0, Buffer.from(JSON.stringify({ ...entry, current: 1 })));
  const { batch, schema } = wired(billing, store);
  assert.deepEqual(schema.tables.declared[0].type, entry.layouts[1].type);
  const withDecimals = (line) => line.replace(toHex("Z\0\x01"), toHex("000000Z\0\x01"));
  const expected = lines.slice(1).map((line) => withDecimals(line).replace(" 1 ", " 2 "));
  assert.deepEqual(dump(store).slice(1), expected);
  assert.deepEqual(batch(({ t }) => [...t.by("due", new Date(500)).keys()]), [[0, '[["ann",1]]']]);
  batch(({ t }) => t.clear(), addInvoices);
  assert.deepEqual(dump(store).slice(1), expected);
});
