// Runs under Jest, which gives each test file its own globals and a copy of `process`.

import { expect, test } from "@jest/globals";
import { Refusal } from "./coracle.js";
import { Harness } from "./coracle/testing.js";

class Purse {
  #coins = 0;

  add() {
    return ++this.#coins;
  }
}

class Till {
  static commands = { pay: { takes: { refuses: Boolean } }, keep: {} };
  static queries = { hour: {} };

  purse = new Purse();
  kept = {};

  pay({ refuses }) {
    const coins = this.purse.add();
    if (refuses) throw new Refusal("closed");
    return coins;
  }

  keep() {
    this.kept = structuredClone({ days: new Map([[1, new Date(0)]]) });
    return this.kept.days instanceof Map;
  }

  hour() {
    return new Date(0).getHours();
  }
}

test("a refusal undoes a change of a private field", () => {
  const till = new Harness(Till);
  expect(() => till.pay({ refuses: true })).toThrow(Refusal);
  expect(till.pay({ refuses: false })).toBe(1);
});

test("local time is UTC", () => {
  expect(new Harness(Till).hour()).toBe(0);
});

test("a clone has the test's own classes", () => {
  expect(new Harness(Till).keep()).toBe(true);
});
