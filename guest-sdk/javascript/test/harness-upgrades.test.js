// The rules for upgrades that the machine of the shared cases in tests/languages/kits cannot show.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Answer, Integer, Table, after, cancel, emit, index, send } from "../coracle.js";
import { Harness, Network, Trap, answer } from "../coracle/testing.js";

class Gate {
  static commands = { ask: {}, plan: {}, notify: {}, store: {} };
  static timers = { told: { takes: { answer: Answer } } };
  isOpen = false;
  rows = new Table(Integer, Integer);

  ask() {
    send("out", "ask", {}, { then: "told" });
  }
  plan() {
    after(0.001, "ask");
  }
  notify() {
    send("out", "notify");
  }
  store() {
    this.rows.set(1, 1);
  }
  told({ answer }) {
    assert(this.isOpen);
    emit(answer.outcome);
  }
}

class PlainGate {
  isOpen = false;
  apply() {}
  query() {}
}

test("rows, timers and messages need methods", () => {
  const from = new Harness(Gate);
  const network = new Network({ from, plain: new Harness(PlainGate, { from }) });
  assert.throws(() => network.link("from", "out", "plain"), /"plain" cannot be linked/);
  for (const [method, reason] of [["store", /table rows/], ["plan", /timer ask/], ["notify", /link out/]]) {
    from.call(method);
    assert.throws(() => new Harness(PlainGate, { from }), reason);
  }
});

test("a dormant answer precedes a new answer after an upgrade", () => {
  const from = new Harness(Gate);
  from.ask();
  from.ask();
  assert.throws(() => answer(from, "out", "unknown"), Trap);
  from.state.isOpen = true;
  const gate = new Harness(Gate, { from });
  answer(gate, "out");
  assert.deepEqual(gate.takeEvents().map((event) => event.topic), ["unknown", "ok"]);
});

test("advance reports a bug in onStart once", () => {
  class BrokenGate extends Gate {
    onStart() {
      throw new RangeError("start");
    }
  }
  const gate = new Harness(BrokenGate, { from: new Harness(Gate) });
  assert.throws(() => gate.advance(0), /on_start has a bug/);
  gate.advance(0);
});

class Alarm {
  static commands = { stop: {} };
  static timers = { ring: { takes: { n: Integer, "why?": String } } };
  stop() {
    cancel("ring", { n: 1, why: "late" });
  }
  ring({ n, why = "late" }) {
    emit(why, n);
  }
  onStart() {
    after(10, "ring", { n: 1 });
    after(11, "ring", { n: 1 });
    cancel("ring", { n: 2 });
    after(12, "ring", { n: 2 });
  }
}

test("onStart keeps equal timers unless it cancels them", () => {
  const from = new Harness(Alarm);
  from.advance(5);
  const alarm = new Harness(Alarm, { from });
  alarm.advance(7);
  assert.deepEqual(alarm.takeEvents().map((event) => event.data), [1, 1]);
  assert.equal(alarm.timers.length, 1);
});

test("an omitted argument equals its default", () => {
  const alarm = new Harness(Alarm);
  alarm.stop();
  assert.equal(alarm.timers.length, 1);
});

test("an upgrade keeps fractions of a millisecond", () => {
  const from = new Harness(Gate);
  from.plan();
  from.advance(0.0005);
  const gate = new Harness(Gate, { from });
  gate.advance(0.0005);
  assert.deepEqual(gate.timers, []);
});

test("an async snapshot is rejected instead of being read as empty", () => {
  class AsyncGate extends PlainGate {
    async snapshot() {
      return ["saved"];
    }
    restore() {}
  }
  assert.throws(() => new Harness(AsyncGate, { from: new Harness(AsyncGate) }), /remove its `async`/);
});

const MINUTE = 60;
const TONES = { soft: "soft" };

test("an omitted argument of a timer equals a default that uses constants", () => {
  class Snooze {
    static commands = { set: {}, stop: {} };
    static timers = { ring: { takes: { id: Number, "seconds?": Number, "tone?": String } } };
    rings = [];
    set() {
      after(10, "ring", { id: 1 });
      after(20, "ring", { id: 1, tone: "loud" });
    }
    stop() {
      cancel("ring", { id: 1, seconds: 300, tone: "soft" });
    }
    ring({ seconds = 5 * MINUTE, tone = TONES.soft }) {
      this.rings.push(`${tone} ${seconds}`);
    }
  }
  const snooze = new Harness(Snooze);
  snooze.set();
  snooze.stop();
  snooze.advance(30);
  assert.deepEqual(snooze.state.rings, ["loud 300"]);
});

test("consecutive commands share an index, like a batch", () => {
  class Indexes {
    static commands = { written: { gives: Number } };
    static queries = { read: { gives: Number } };
    written() {
      return index();
    }
    read() {
      return index();
    }
  }
  const machine = new Harness(Indexes);
  assert.deepEqual([machine.written(), machine.written(), machine.read(), machine.written()], [1, 1, 1, 2]);
  machine.advance(1);
  assert.equal(machine.written(), 3);
});
