// An index agrees with a filter over the rows as they are read back.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, Table, nullable } from "../coracle.js";
import { tabled } from "./tabled.js";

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
