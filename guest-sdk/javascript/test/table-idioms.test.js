// Tables used as a JavaScript programmer uses a Map.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, Table, emit } from "../coracle.js";
import { tabled } from "./tabled.js";

const entries = () => [[1, { age: 30 }], [2, { age: 40 }], [3, { age: 30 }]];

function filled() {
  const machine = tabled(() => ({ t: new Table(Integer, { age: Integer }, { indexes: ["age"] }) }));
  machine.change(({ t }) => entries().forEach(([key, row]) => t.set(key, row)));
  return machine;
}

for (const idiom of [
  (map) => [...map.entries()],
  (map) => [Object.fromEntries(map), [...new Map(map)], Array.from(map.keys()), Object.keys(map)],
  (map) => map.forEach((row, key, whole) => (row.age += key + whole.size)),
  (map) => [map.get(1), map.set(1, { age: 0 }).get(1)],
  (map) => map.values().filter((row) => row.age < 35).map((row) => row.age++).toArray(),
  (map) => [map.keys().drop(1).take(1).toArray(), map.keys().reduce((sum, key) => sum + key)],
  (map) => map.keys().forEach((key) => key > 1 && map.delete(key)),
]) {
  test(`a table gives the results of a Map: ${idiom}`, () => {
    const [machine, map] = [filled(), new Map(entries())];
    machine.change(({ t }) => assert.deepEqual(idiom(t), idiom(map)));
    machine.look(({ t }) => assert.deepEqual([...t], [...map]));
  });
}

test("an index lookup has a size, and its length is an error", () => {
  assert.deepEqual(filled().look(({ t }) => [t.by("age", 30).size, t.by("age", 1).size]), [2, 0]);
  assert.throws(() => filled().look(({ t }) => t.by("age", 30).length > 0), /use `size`/);
});

test("an iterator in a result is a list", () => {
  for (const call of [filled().look, filled().change]) {
    assert.deepEqual(call(({ t }) => t.values({ limit: 1 })), [{ age: 30 }]);
    assert.deepEqual(call(({ t }) => ({ page: t.keys().take(2), next: null })), { page: [1, 2], next: null });
  }
});

test("the iterator helpers give the results of an array's methods", () => {
  const isSecond = (key, position) => key === 2 && position === 1;
  filled().look(({ t }) => {
    const keys = [...t.keys()];
    for (const name of ["find", "some", "every"]) assert.equal(t.keys()[name](isSecond), keys[name](isSecond));
    for (const name of ["map", "filter"]) assert.deepEqual([...t.keys()[name](isSecond)], keys[name](isSecond));
    assert.deepEqual(t.keys().flatMap((key) => [key, -key]).drop(1).take(2).toArray(), [-1, 2]);
    assert.deepEqual([t.keys().reduce(Math.max), t.keys().reduce((sum, key) => sum + key, 10)], [3, 16]);
  });
});

test("an iterator in a result can emit events", () => {
  const { harness, change } = filled();
  const announce = (key) => {
    emit("seen", { key });
    return key;
  };
  const result = change(({ t }) => ({ seen: t.keys().map(announce), all: t.keys(), next: null }));
  assert.deepEqual(result, { seen: [1, 2, 3], all: [1, 2, 3], next: null });
  assert.deepEqual(harness.takeEvents().map(({ data }) => data.key), [1, 2, 3]);
});
