// What only JavaScript has, on the fsm `probe`. See tests/habits.rs.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { after, test } from "node:test";
import { inspect } from "node:util";

import { BadCall, Client } from "coracle-client";

const [token] = process.argv.slice(2);
const options = { timeoutMs: 60_000, bigInts: true };
const client = new Client(options);
const probe = client.fsm("probe");
after(() => client.close());

test("integers beyond 2^53 keep their digits", async () => {
  const data = [2n ** 64n - 1n, -(2n ** 53n) - 1n, 2 ** 53 - 1, 0.1234567890123456, '"9007199254740993\\', null];
  const watch = await probe.watch({ topics: ["large"] }).start();
  await probe.command("emit", { topic: "large", data });
  for await (const event of watch) {
    assert.deepEqual(event.data, data);
    break;
  }
  const total = await probe.command<number>("add", { n: 0 });
  assert.equal(await probe.command("add", { n: 2n ** 60n + 1n }), 2n ** 60n + 1n + BigInt(total));
  assert.equal(await probe.command("add", { n: -(2n ** 60n) - 1n }), total);
});

test("a number that JSON lacks does not become null", async () => {
  await assert.rejects(probe.command("emit", { topic: "large", data: [NaN] }), BadCall);
});

test("many calls share a signal, and leave no listener on it", async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const many = (call: () => Promise<unknown>) => Array.from({ length: 50 }, call);
  const queries = many(() => probe.query("state", {}, { signal }));
  const commands = many(() => probe.command("put", { key: "k", value: "v" }, { signal }));
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await Promise.all([...queries, ...commands]);
  assert.equal(getEventListeners(signal, "abort").length, 0);

  const waiting = many(() => probe.command("wait_for", { total: 99 }, { signal, waitMs: Infinity }));
  await probe.command("add", { n: 0 });
  controller.abort("enough");
  for (const outcome of await Promise.allSettled(waiting)) {
    assert.deepEqual(outcome, { status: "rejected", reason: "enough" });
  }
});

test("what is logged has no token", () => {
  assert.ok(!inspect([client, probe, probe.watch()], { depth: null, showHidden: true }).includes(token));
});
