// An index agrees with a filter over the rows as they are read back.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, Table, nullable } from "../coracle.js";
import { tabled } from "./tabled.js";

test("a declared field that is not enumerable is refused", () => {
  const hidden = (row) => Object.defineProperty(row, "mail", { value: "a", enumerable: false });
  for (const [Row, row] of [
    [{ mail: String }, {}],
    [{ "mail?": String }, {}],
    [{ "mail?": String, "note?": String }, { note: undefined }],
  ]) {
    const it = tabled(() => ({ t: new Table(Integer, Row, { indexes: ["mail"] }) }));
    assert.throws(() => it.change(({ t }) => void t.set(1, hidden(row))), /mail.*not enumerable/s);
    it.change(({ t }) => void t.set(1, { mail: "a" }));
    assert.throws(() => it.change(({ t }) => void hidden(t.get(1))), /mail.*not enumerable/s);
  }
  const it = tabled(() => ({ t: new Table(Integer, { n: Integer }) }));
  it.change(({ t }) => void t.set(1, hidden({ n: 1 })));
  assert.deepEqual(it.look(({ t }) => t.get(1)), { n: 1 });
});

test("an index orders bytes by their values", () => {
  const ascending = [[], [0], [0, 1], [0xd0], [0xff]].map((bytes) => Uint8Array.from(bytes));
  const it = tabled(() => ({ t: new Table(Integer, { at: nullable(Uint8Array) }, { unique: ["at"] }) }));
  it.change(({ t }) => ascending.forEach((at, key) => t.set(key, { at })));
  it.look(({ t }) => {
    assert.deepEqual([...t.by("at").keys({ start: ascending[1], end: ascending[4] })], [1, 2, 3]);
    for (const value of [ascending[4], "/w=="]) assert.deepEqual([...t.by("at", value).keys()], [4]);
    assert.deepEqual([...t.by("at", "?").keys()], []);
  });
  assert.throws(() => it.change(({ t }) => void t.set(9, { at: Uint8Array.of(0) })), /unique/);
});

test("an untyped index finds bytes, but refuses a range of them", () => {
  const [low, high] = [Uint8Array.of(4), Uint8Array.of(0xd0)];
  const it = tabled(() => ({ t: new Table(Integer, { at: Object }, { indexes: ["at"] }) }));
  it.change(({ t }) => [low, high].forEach((at, key) => t.set(key, { at })));
  it.look(({ t }) => {
    assert.deepEqual([...t.by("at", high).keys()], [1]);
    assert.deepEqual([...t.by("at").keys({ after: [high, 1] })], [0]);
    for (const range of [{ start: low }, { end: high }]) {
      assert.throws(() => [...t.by("at").keys(range)], /declared as Uint8Array/);
    }
  });
});
