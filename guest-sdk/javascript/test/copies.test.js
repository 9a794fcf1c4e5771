// A test that imports a machine from another project, which has its own copy of the SDK.

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as own from "../coracle.js";
import { Harness, Network } from "../coracle/testing.js";

const project = mkdtempSync(join(tmpdir(), "other-project-"));
for (const name of ["coracle", "coracle.js", "package.json"]) {
  cpSync(new URL(`../${name}`, import.meta.url), join(project, name), { recursive: true });
}
const other = await import(join(project, "coracle.js")).finally(() => rmSync(project, { recursive: true }));

const TWO_COPIES = { name: "TypeError", message: /two copies of the SDK .* alias/ };

function harnessFor(action, takes = {}) {
  return new Harness(
    class {
      static commands = { run: { takes } };
      run(args) {
        return action(args);
      }
    },
  );
}

test("a table or a type of the other copy is reported at the start", () => {
  class Stock {
    static commands = {};
    items = new other.Table(String, other.Integer);
  }
  assert.throws(() => new Harness(Stock), TWO_COPIES);
  assert.throws(() => harnessFor(() => {}, { size: other.oneOf("small", "large") }), TWO_COPIES);
});

test("effects, settings and refusals of the other copy are reported in the call", () => {
  const actions = [
    () => other.emit("topic"),
    () => other.send("link", "run"),
    () => other.after(1, "run"),
    () => other.at(1, "run"),
    () => other.cancel("run"),
    () => other.config("key"),
    other.caller,
    other.index,
    other.due,
    () => assert.fail(new other.Refusal("no")),
    () => assert.fail(new other.Wait("topic")),
  ];
  for (const action of actions) assert.throws(() => harnessFor(action).run(), TWO_COPIES, String(action));
  assert.equal(other.config("key"), undefined, "the other copy works again after the call");
});

test("a network reports the other copy instead of answering the message as failed", () => {
  const [shop, stock] = [harnessFor(() => own.send("stock", "run")), harnessFor(() => other.emit("topic"))];
  const network = new Network({ shop, stock });
  network.link("shop", "stock", "stock");
  shop.run();
  assert.throws(() => network.deliver(), TWO_COPIES);
});

test("a machine that needs no state of the other copy runs", () => {
  assert.equal(harnessFor(({ count }) => count + 1, { count: other.Integer }).run({ count: 1 }), 2);
});
