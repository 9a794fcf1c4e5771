// Mistakes and conversions that only JavaScript allows. tests/languages/values has the cases that all SDKs share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Integer, MapOf, Refusal, SetOf, Wait, after, at, cancel, emit } from "../coracle.js";
import { number } from "../coracle/bytes.js";
import { running } from "../coracle/effects.js";
import { Harness } from "../coracle/testing.js";
import { timerKey } from "../coracle/testing/timer_keys.js";

function started() {
  let action;
  class Machine {
    static commands = { act: {}, mass: { gives: Number } };
    static timers = {
      ring: { takes: { "ids?": SetOf(Integer), "due?": Date, "big?": BigInt, "days?": MapOf(Date, Integer) } },
    };

    act() {
      return action();
    }

    mass() {
      return 6.02e23;
    }

    ring() {}
  }
  const harness = new Harness(Machine);
  function act(next) {
    action = next;
    return harness.act();
  }
  return { harness, act };
}

test("a result or event does not silently lose its contents", () => {
  const { harness, act } = started();
  assert.deepEqual(act(() => new Set([1, null]).values()), [1, null]);
  assert.equal(harness.mass(), 6.02e23);
  assert.throws(() => act(() => new Refusal("no")), /throw it/);
  assert.throws(() => act(() => new Wait("later")), /throw it/);
  assert.throws(() => act(() => emit("done", { total: Promise.resolve(1) })), /`total` is a promise/);
  assert.throws(() => act(() => ({ due: new Date("soon") })), /`due` is an invalid Date/);
});

test("a timer is named by the declared types", () => {
  const { harness, act } = started();
  const days = [[new Date(2), 1], [new Date(1), 2]];
  act(() => after(9, "ring", { ids: [10, 2], due: "1970-01-01T01:00:00+01:00", big: "7", days }));
  act(() => cancel("ring", { ids: new Set([2, 10]), due: new Date(0), big: 7n, days: new Map(days.toReversed()) }));
  assert.deepEqual(harness.timers, []);
});

test("a timer of an earlier SDK is cancelled, but not replaced", () => {
  const { harness, act } = started();
  const args = { ids: new Set([10, 2]) };
  for (const [action, left] of [[() => cancel("ring", args), 0], [() => after(9, "ring", args), 2]]) {
    act(() => {
      const command = 'ring {"ids":[10,2]}';
      running.reply.push(`\x04${number(1)}${number(0)}`, number(command.length), command);
      running.effects++;
    });
    assert.equal(harness.timers.length, 1);
    act(action);
    assert.equal(harness.timers.length, left);
  }
});

test("at() rejects seconds", () => {
  assert.throws(() => started().act(() => at(Date.now() / 1000 + 60, "ring")), /looks like seconds/);
  assert.throws(() => started().act(() => at(Date.UTC(2137, 0) / 1000, "ring")), /looks like seconds/);
});

test("a mistyped field of a result or event is named", () => {
  const Order = { lines: [{ count: Integer }] };
  class Shop {
    static commands = { give: { takes: { json: String }, gives: Order }, tell: { takes: { json: String } } };
    static events = { "order/": Order };

    give({ json }) {
      return JSON.parse(json);
    }

    tell({ json }) {
      emit("other");
      emit("order/1", JSON.parse(json));
    }
  }
  const shop = new Harness(Shop);
  for (const line of [{ count: "1" }, { count: 1.5 }, { count: null }, {}]) {
    const json = JSON.stringify({ lines: [line] });
    assert.throws(() => shop.give({ json }), /result\.lines\[0\]\.count is/);
    assert.throws(() => shop.tell({ json }), /event order\/1\.lines\[0\]\.count is/);
  }
  assert.deepEqual(shop.takeEvents(), []);
});

test("only a string that is declared as a time names a timer by its instant", () => {
  for (const [format, count] of [["date-time", 1], [undefined, 2]]) {
    const method = { params: [{ name: "due", type: { type: "string", format } }] };
    const times = ["2027-01-05T08:30:00.5Z", "2027-01-05T09:30:00.50+01:00"];
    assert.equal(new Set(times.map((due) => timerKey(method, JSON.stringify({ due })))).size, count);
  }
});
