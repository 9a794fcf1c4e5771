// Random states come back equal.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { load } from "../coracle/load.js";
import { save } from "../coracle/save.js";
import { Integer, MapOf, SetOf } from "../coracle/types.js";
import { begun, built } from "./native.js";

const SEEDS = Number(process.env.SEEDS ?? 500);

const source = readFileSync(new URL("../../../tests/languages/state/javascript/rich/random.js", import.meta.url), "utf8");
const { Job, Shape, described, hook, scramble } = await built(source);

class Everything {
  static stateClasses = { Sealed: hook };
  static fieldTypes = { jobs: MapOf(Integer, Job), lists: SetOf([Object]), sealed: hook.class, byText: MapOf(String, Set) };
  any = null;
  map = new Map();
  set = new Set();
  jobs = new Map();
  lists = new Set();
  byText = new Map();
  big = 0n;
  time = new Date(0);
  bytes = new Uint8Array();
  shape = new Shape(0);
  sealed;
}

class Plain {
  list = [];
  object = {};
}

/** Shows only where two long texts begin to differ. */
function assertSame(actual, expected, seed) {
  if (actual === expected) return;
  const from = Math.max(actual.split("").findIndex((letter, at) => letter !== expected[at]) - 200, 0);
  assert.fail(`seed ${seed}:\n${actual.slice(from, from + 400)}\ninstead of\n${expected.slice(from, from + 400)}`);
}

test("a random state comes back equal, and is saved as the same text", () => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const [before, after] = [begun(Everything), begun(Everything)];
    scramble(before.machine, seed);
    const text = save(before).join("");
    const made = Shape.made;
    assert.doesNotThrow(() => load(after, text), `seed ${seed}`);
    assert.equal(Shape.made, made, "no constructor runs");
    assertSame(described(after.machine), described(before.machine), seed);
    assertSame(save(after).join(""), text, seed);
  }
});

test("plain data is the JSON that it is", () => {
  for (let seed = 0; seed < SEEDS; seed += 4) {
    const [before, after] = [begun(Plain), begun(Plain)];
    scramble(before.machine, seed);
    const text = save(before).join("");
    assert.equal(text, JSON.stringify(before.machine));
    load(after, text);
    assert.deepEqual(after.machine, before.machine);
  }
});
