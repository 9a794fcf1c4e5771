// A schema's fallback replaces only invalid arguments, even if JSON lacks their type.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { Harness } from "./coracle/testing.js";

const TEXT = "2030-01-31T00:00:00.000Z";
const [TIME, EPOCH] = [new Date(TEXT), new Date(0)];

/** Returns the argument that a method receives. @type {(type: object, value: unknown) => unknown} */
function received(type, value) {
  let argument;
  class Machine {
    static commands = { set: { takes: { value: type } } };

    set({ value }) {
      argument = value;
    }
  }
  new Harness(Machine).set({ value });
  return argument;
}

for (const [name, t, fallback] of [
  ["zod", z, (schema, value) => schema.catch(value)],
  ["valibot", v, v.fallback],
]) {
  test(`${name} uses a fallback only for an invalid value`, () => {
    const time = fallback(t.date(), EPOCH);
    const chain = () => t.object({ at: time, next: t.optional(t.lazy(chain)) });
    for (const [type, sent, expected] of [
      [time, TEXT, TIME],
      [time, "soon", EPOCH],
      [fallback(t.bigint(), 0n), 5, 5n],
      [fallback(t.set(t.date()), new Set()), [TEXT], new Set([TIME])],
      [fallback(t.map(t.string(), t.number()), new Map()), { a: 1 }, new Map([["a", 1]])],
      [fallback(t.object({ at: t.date() }), null), { at: TEXT }, { at: TIME }],
      [t.array(t.nullable(time)), [null, TEXT], [null, TIME]],
      [t.tuple([t.date(), time]), [TEXT, TEXT], [TIME, TIME]],
      [t.record(t.string(), time), { a: TEXT }, { a: TIME }],
      [t.union([t.number(), t.object({ at: time })]), { at: TEXT }, { at: TIME }],
      [t.union([t.date(), fallback(t.string(), "")]), TEXT, TEXT],
      [t.lazy(chain), { at: TEXT, next: { at: TEXT } }, { at: TIME, next: { at: TIME } }],
    ]) {
      assert.deepEqual(received(type, sent), expected);
    }
  });
}
