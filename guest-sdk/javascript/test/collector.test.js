// The collector against a model of the engine and of the host, with the costs that were measured in QuickJS.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Collector } from "../coracle/collector.js";

/** The default of the limit `command_fuel`, and the fuel that the host lends to a collection per byte of memory. */
const [COMMAND_FUEL, LENT_PER_BYTE] = [4e9, 190];

/** An fsm whose commands make objects that stay, and cycles. A call that runs out of fuel is undone. */
class Fsm {
  heap = { objects: 1000, cycles: 0 };
  /** The fuel that the current call has used, and the part of it that the host has lent. */
  fuel = 0;
  lent = 0;
  index = 0;
  /** Commands that have failed, the most cycles at any time, and all fuel of the collector. */
  failed = 0;
  peak = 0;
  spent = 0;
  rebuilds = 0;
  memory = 256 << 20;

  constructor(limit = COMMAND_FUEL) {
    this.limit = limit;
    this.history = [];
    this.#rebuild();
  }

  get #bytes() {
    return this.heap.objects * 124 + this.heap.cycles * 131;
  }

  #rebuild() {
    const heap = { objects: 1000, cycles: 0 };
    const getMemoryUsage = () => {
      this.fuel += (heap.objects + heap.cycles) * 340;
      const { objects, cycles } = heap;
      return { mallocSize: objects * 124 + cycles * 131, mallocCount: objects * 3 + cycles * 4, memoryUsedSize: objects * 96 + cycles * 56 };
    };
    const runGc = () => {
      this.fuel += heap.objects * 590 + heap.cycles * 1900;
      heap.cycles = 0;
    };
    let [own, loan] = [0, 0];
    const beginCollection = () => ([own, loan] = [this.fuel, this.#bytes * LENT_PER_BYTE]);
    const endCollection = () => (this.lent += Math.min(this.fuel - own, loan));
    this.heap = heap;
    this.collector = new Collector({ getMemoryUsage, runGc }, { beginCollection, endCollection });
    this.collector.look();
    assert.ok(++this.rebuilds < 12, `calls keep failing, at ${this.index}`);
    for (const call of this.history) this.#run(call);
  }

  #run({ commands, objects, cycles, index }) {
    this.fuel = commands * (20_000 + (objects + cycles) * 3_500);
    this.lent = 0;
    const own = this.fuel;
    this.collector.before(index);
    this.heap.objects += commands * objects;
    this.heap.cycles += commands * cycles;
    if (this.#bytes > this.memory) return (this.fuel = Infinity);
    this.collector.after(commands, commands * 8, index);
    return this.fuel - own;
  }

  #call(call) {
    const isHeavy = call.commands * (call.objects + call.cycles) * 3_500 > this.limit * 4;
    if (isHeavy) return false;
    this.spent += this.#run(call);
    if (this.fuel - this.lent > this.limit * Math.min(call.commands, 4)) return void this.#rebuild();
    this.history.push(call);
    this.peak = Math.max(this.peak, this.heap.cycles);
    return true;
  }

  /** `gap`: with more than 1, other entries come between, such as refusals that are undone. */
  apply(entries, commands, { objects = 0, cycles = 0, gap = 1 }) {
    for (; entries > 0; entries--) {
      const call = { commands, objects, cycles, index: (this.index += typeof gap === "function" ? gap() : gap) };
      if (this.#call(call)) continue;
      for (let left = commands; left > 0; left--) this.failed += Number(commands === 1 || !this.#call({ ...call, commands: 1 }));
    }
    return this;
  }
}

test("cycles are collected, however commands come", () => {
  for (const [entries, commands, cycles] of [[20_000, 1, 1], [20_000, 2, 1], [4000, 256, 1], [300, 1, 3000], [100, 256, 300]]) {
    const fsm = new Fsm().apply(entries, commands, { cycles });
    assert.deepEqual([fsm.failed, fsm.peak < 15_000 + 2 * commands * cycles], [0, true], `${commands} with ${cycles} cycles each: ${fsm.peak}`);
  }
});

/** An fsm that has filled 70 % of its memory. */
const filled = () => new Fsm().apply(1500, 1, { objects: 1000 });

test("cycles beside a large state are collected before the memory is full", () => {
  for (const [entries, commands, gap] of [[200_000, 1, 1], [200_000, 1, 2], [100_000, 2, 1], [2000, 256, 1]]) {
    assert.equal(filled().apply(entries, commands, { cycles: 5, gap }).failed, 0, `${commands} with a gap of ${gap}`);
  }
});

test("garbage that has filled the memory unseen is collected after a few failures", () => {
  const fsm = filled().apply(100_000, 1, {}).apply(2000, 1, { cycles: 2000 });
  assert.ok(fsm.failed > 0 && fsm.failed <= 3, `${fsm.failed}`);
});

test("with the former limit, no command fails", () => {
  for (const [entries, commands] of [[400, 256], [100_000, 1]]) {
    assert.equal(new Fsm(50e6).apply(entries, commands, { objects: 10 }).failed, 0, `${commands}`);
  }
});

test("no command fails for a look at a large state", () => {
  for (const commands of [1, 3, 256]) {
    for (const objects of [1, 50, 4000]) {
      const fsm = new Fsm().apply(200, commands, {});
      fsm.apply(Math.min(Math.ceil(1e6 / objects / commands), 150_000), commands, { objects });
      fsm.apply(2000, 256, { cycles: 1 }).apply(2000, 1, { cycles: 1 });
      assert.equal(fsm.failed, 0, `${commands} with ${objects} objects each`);
    }
  }
});

test("cycles are collected beside a state of any size, whatever the limit", () => {
  const large = Object.assign(new Fsm(), { memory: 2 ** 31 }).apply(12_000, 1, { objects: 1000 }).apply(100_000, 1, { cycles: 100 });
  const small = new Fsm(50e6).apply(600, 1, { objects: 1000 }).apply(100_000, 1, { cycles: 100 });
  assert.deepEqual([large.failed, small.failed], [0, 0]);
});

test("a lowered limit makes no command fail", () => {
  assert.equal(new Fsm(3e6).apply(20_000, 1, { objects: 1 }).failed, 0);
});

test("no pattern of gaps in the log stops the collection", () => {
  let [seed, count] = [1, 0];
  const below = (limit) => (seed = (seed * 48_271) % 2_147_483_647) % limit;
  const patterns = {
    messages: () => 2,
    "messages at first": () => (count++ < 5 ? 2 : 1),
    refusals: () => 1 + below(4),
    bursts: () => (below(20) ? 1 : 1000),
    "powers of two": () => 256,
  };
  for (const [name, gap] of Object.entries(patterns)) {
    for (const commands of [1, 2, 16]) {
      count = 0;
      const fsm = Object.assign(new Fsm(), { memory: 32 << 20 }).apply(5000, commands, { cycles: 4000 / commands, gap });
      assert.equal(fsm.failed, 0, `${name}, ${commands}`);
    }
  }
});

test("a machine without cycles pays little", () => {
  for (const objects of [0, 30_000, 150_000, 1e6]) {
    const fsm = new Fsm().apply(objects / 1000, 1, { objects: 1000 });
    fsm.spent = 0;
    assert.ok(fsm.apply(10_000, 256, {}).spent / 2_560_000 < 10_000, `${objects}: ${fsm.spent}`);
  }
});
