// An upgrade must not read the base64 of saved bytes as text, nor saved text as base64.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, MapOf, SetOf, Table } from "../coracle.js";
import { snapshotOf } from "../coracle/testing/upgrade.js";
import { begun, loaded } from "./native.js";
import { tabled } from "./tabled.js";

const ABC = new TextEncoder().encode("abc");

function machineOf(declared, statics) {
  class Machine {
    static fieldTypes = { value: declared };
    value = null;
    other = null;
  }
  return Object.assign(Machine, statics);
}

function exported(Machine, value) {
  const root = begun(Machine);
  root.machine.value = value;
  return Buffer.concat(snapshotOf(root)).toString();
}

/** Upgrades a machine without bytes in its other field, and one with bytes. */
const upgrades = (before, value, after, statics) =>
  [undefined, Uint8Array].map((other) => {
    const saved = exported(machineOf(before, { fieldTypes: { value: before, other } }), value);
    return () => loaded(machineOf(after, statics), saved);
  });

test("text is not read as bytes", () => {
  const shared = ["paid"];
  for (const change of [
    [undefined, "paid", Uint8Array],
    [String, "paid", Uint8Array],
    [undefined, [{ key: "paid" }], [{ key: Uint8Array }]],
    [undefined, [shared, shared], [[Uint8Array]]],
    [Set, new Set(["paid"]), SetOf(Uint8Array)],
    [Map, new Map([["paid", 1]]), MapOf(Uint8Array, Integer)],
    [
      { a: Uint8Array, b: String },
      { a: ABC, b: "paid" },
      { "...": Uint8Array, b: Uint8Array },
    ],
  ]) {
    for (const upgrade of upgrades(...change)) assert.throws(upgrade, /this\.value.*saved as text.*formerFields/);
  }
  class Inferred {
    value = new Uint8Array();
    other = null;
  }
  assert.throws(() => loaded(Inferred, exported(machineOf(), "paid")), /saved as text/);
});

test("bytes are not read as text", () => {
  for (const change of [
    [Uint8Array, ABC, undefined],
    [Uint8Array, ABC, String],
    [[{ key: Uint8Array }], [Object.freeze({ key: ABC })], undefined],
    [
      { a: Uint8Array, b: Uint8Array },
      { a: ABC, b: ABC.slice() },
      { a: Uint8Array, "...": Object },
    ],
    [MapOf(String, Uint8Array), new Map([["a", ABC]]), Map],
    [MapOf(Uint8Array, Integer), new Map([[ABC, 1]]), Map],
  ]) {
    for (const upgrade of upgrades(...change)) assert.throws(upgrade, /this\.value.*saved as bytes.*formerFields/);
  }
});

test("a change that keeps the value is accepted", () => {
  for (const [before, value, after] of [
    [Uint8Array, ABC, Uint8Array],
    [undefined, [ABC], [Uint8Array]],
    [Uint8Array, "paid", undefined],
    [Uint8Array, null, String],
    [[Uint8Array], [], undefined],
    [undefined, [], [Uint8Array]],
    [{ a: Uint8Array }, { a: ABC }, { "...": Uint8Array }],
    [{ "...": Uint8Array }, { a: ABC }, { a: Uint8Array }],
    [
      { a: Uint8Array, b: String },
      { a: ABC, b: "paid" },
      { a: Uint8Array, "...": Object },
    ],
    [{ "...": Uint8Array, b: String }, { b: "paid" }, undefined],
  ]) {
    for (const upgrade of upgrades(before, value, after)) assert.deepEqual(upgrade().value, value);
  }
  assert.deepEqual(loaded(machineOf(Uint8Array), '{"value":"YWJj"}\n').value, ABC);
});

test("the fields of an instance are checked wherever it is", () => {
  const build = (key, isDeclared) => {
    class User {
      static fieldTypes = { key };
      key = null;
    }
    const Machine = machineOf(isDeclared ? [User] : undefined, { stateClasses: { User } });
    return { Machine, saved: (value) => exported(Machine, [Object.assign(new User(), { key: value })]) };
  };
  for (const isDeclared of [false, true]) {
    const [text, bytes] = [build(undefined, isDeclared), build(Uint8Array, isDeclared)];
    assert.throws(() => loaded(bytes.Machine, text.saved("paid")), /value\[0\]\.key.*saved as text/);
    assert.throws(() => loaded(text.Machine, bytes.saved(ABC)), /value\[0\]\.key.*saved as bytes/);
  }
  const asShape = loaded(machineOf([{ key: Uint8Array }]), build(Uint8Array, true).saved(ABC));
  assert.deepEqual(asShape.value, [{ key: ABC }]);
});

test("formerFields converts or drops the value", () => {
  const encode = (value) => ({ value: typeof value === "string" ? new TextEncoder().encode(value) : value });
  for (const upgrade of upgrades(undefined, "paid", Uint8Array, { formerFields: { value: encode } })) {
    assert.deepEqual(upgrade().value, new TextEncoder().encode("paid"));
  }
  const saved = exported(machineOf(Uint8Array), ABC);
  class Decoded {
    static formerFields = { value: (base64) => ({ text: atob(base64) }), other: null };
    text = "";
  }
  assert.equal(loaded(Decoded, saved).text, "abc");
  assert.equal(loaded(machineOf(undefined, { formerFields: { value: null } }), saved).value, null);
  const renamed = machineOf(undefined, { formerFields: { value: "other", other: null } });
  assert.throws(() => loaded(renamed, saved), /saved as bytes/);
});

test("a map that becomes a table is checked", () => {
  const old = tabled(() => ({ keys: new Map([["a", "paid"]]) }));
  assert.throws(() => old.upgrade(() => ({ keys: new Table(String, Uint8Array) })), /saved as text/);
  old.upgrade(() => ({ keys: new Table(String, String) }));
});

test("the base64 that a Rust machine writes itself is decoded", () => {
  const mark = "\t\t\t \t\t   \t \t \t\t\t   \t  \t\t\t\t\t\t   \t\r";
  assert.deepEqual(loaded(machineOf(Uint8Array), `{"value":"YWJj"}${mark}`).value, ABC);
});

test("the marks are those of the other SDKs", () => {
  const bits = (Machine) => exported(Machine, null).replaceAll(" ", "0").replaceAll("\t", "1");
  assert.equal(bits(machineOf()), '{"value":null,"other":null}11000011111011111011001111000010\r');
  assert.match(bits(machineOf(Uint8Array)), /11011000000101001101110100000111\r/);
});
