// What only the harness for JavaScript has. tests/languages/kits has the cases that all of them share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { Integer, Refusal, after, caller, config, emit, index } from "../coracle.js";
import { BadCall, Harness, Trap } from "../coracle/testing.js";

class Purse {
  #coins = [1];
  #inner;
  constructor(inner) {
    this.#inner = inner;
  }
  spend() {
    this.#coins.pop();
    this.#inner?.spend();
    this.#inner = undefined;
  }
  [inspect.custom]() {
    return { coins: this.#coins, inner: this.#inner };
  }
}

// Indented as no build prints it.
class Line {
	static fieldTypes = { sku: String, count: Integer };
	sku;
	count = 1;
}

class Shop {
  static commands = { wreck: {}, tick: { takes: { every: Number } }, echo: { takes: { line: Line, id: BigInt, day: Date } }, slow: {} };
  static queries = { peek: {}, clocks: {}, state: {} };
  static timers = { later: {} };

  ticks = 0;
  things = { map: new Map([["a", { n: 1 }], ["b", 2]]), set: new Set([1, 2]), day: new Date(5), bytes: Uint8Array.of(1), list: [1, 2] };
  purse = new Purse(new Purse());

  wreck() {
    this.peek();
    throw new Refusal("no");
  }

  peek() {
    const { map, set, day, bytes, list } = this.things;
    map.get("a").n++;
    map.delete("a");
    set.delete(1);
    day.setTime(9);
    bytes[0]++;
    list.length = 0;
    delete this.things.map;
    this.things.self = this;
    this.purse.spend();
  }

  tick({ every }) {
    this.ticks++;
    after(every, "tick", { every });
  }

  echo(args) {
    return args;
  }

  async slow() {
    await null;
    emit("slow", Date.now());
    after(1, "later");
    return ++this.ticks;
  }

  async later() {
    await null;
    this.ticks++;
    throw new RangeError("late");
  }

  clocks() {
    return [Date.now(), new Date(), new Date().getHours(), new Date() instanceof Date, new Date(7).getTime()];
  }

  state() {
    return "open";
  }
}

test("without a harness, methods run and their effects are dropped", async () => {
  assert.equal(await new Shop().slow(), 1);
  assert.deepEqual([index(), config("a"), caller()], [0, undefined, undefined]);
});

test("a refusal and a query leave every kind of value as it was, in its place", () => {
  const shop = new Harness(Shop);
  const [before, { map }] = [inspect(shop.state, { depth: 9 }), shop.state.things];
  assert.throws(() => shop.wreck(), Refusal);
  shop.peek();
  assert.equal(inspect(shop.state, { depth: 9 }), before);
  assert.equal(shop.state.things.map, map);
});

test("arguments and results go through JSON", () => {
  const shop = new Harness(Shop);
  const [id, day] = [2n ** 60n + 1n, new Date(0)];
  assert.deepEqual(shop.echo({ line: { sku: "oar" }, id, day }), { line: { sku: "oar", count: 1 }, id, day: day.toJSON() });
  assert.throws(() => shop.echo({ line: {}, id, day }), BadCall);
  assert.equal(shop.call("state"), "open");
});

test("the machine has the harness's time in UTC, and the test keeps its own", () => {
  process.env.TZ = "Asia/Tokyo";
  const [shop, Usual] = [new Harness(Shop, { now: new Date("2030-01-01T03:00:00Z") }), Date];
  shop.advance(0.25);
  assert.deepEqual(shop.clocks(), [shop.now.getTime(), "2030-01-01T03:00:00.250Z", 3, true, 7]);
  assert.deepEqual([Date, shop.now.getHours()], [Usual, 12]);
  assert.throws(() => shop.advance(-1), RangeError);
});

test("async methods and timers give promises, and take turns", async () => {
  const [shop, other] = [new Harness(Shop, { now: 5 }), new Harness(Shop, { now: 6 })];
  assert.deepEqual(await Promise.all([shop.slow(), other.slow(), shop.slow()]), [1, 1, 2]);
  assert.deepEqual(other.takeEvents(), [{ topic: "slow", data: 6 }]);
  await assert.rejects(shop.advance(5), (trap) => trap instanceof Trap && trap.cause.message === "late");
  const later = { method: "later", arguments: {}, due: new Date(1005), dormant: true };
  assert.deepEqual(shop.timers, [later, later]);
  assert.deepEqual([shop.state.ticks, shop.call("state")], [2, "open"]);
});

test("a timer that sets itself for at once lets time pass", () => {
  const shop = new Harness(Shop);
  shop.tick({ every: 0 });
  shop.advance(2);
  assert.equal(shop.state.ticks, 301);
});

test("with one apply, a bug and a refusal are undone", () => {
  class Sum {
    static command = Integer;
    total = 0;
    apply(add) {
      this.total += add;
      if (add === 13) emit("unlucky");
      throw new Refusal("no");
    }
  }
  const sum = new Harness(Sum);
  assert.throws(() => sum.apply(1), Refusal);
  assert.throws(() => sum.apply(13), Trap);
  assert.equal(sum.state.total, 0);
});

test("a schema that is async is refused, and its method gets no empty argument", () => {
  const name = { "~standard": { version: 1, validate: async (value) => ({ value }) } };
  class Greeter {
    static commands = { greet: { takes: { name } } };
    greet({ name }) {
      return `hello ${name}`;
    }
  }
  assert.throws(() => new Harness(Greeter).greet({ name: "you" }), /cannot wait for a schema/);
});
