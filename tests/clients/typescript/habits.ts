// What only JavaScript has, on the fsm `probe`. See tests/habits.rs.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { getEventListeners, once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect, promisify } from "node:util";

import { BadCall, Client, NotYet } from "coracle-client";

const [token, node] = process.argv.slice(2);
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

test("a watch that is not awaited has the events of later commands, however slowly it connects", async () => {
  const slow: typeof fetch = async (url, request) => {
    if (`${url}`.includes("/watch")) await sleep(300);
    return fetch(url, request);
  };
  const [watcher, writer] = [slow, fetch].map((fetch) => new Client({ ...options, endpoints: [node], token, fetch }));
  for (const idempotencyKey of [undefined, "early"]) {
    const watch = watcher.fsm("probe").watch({ topics: ["early"] });
    await writer.fsm("probe").command("emit", { topic: "early", data: "first" }, { idempotencyKey });
    await watch;
    await writer.fsm("probe").command("emit", { topic: "early", data: "second" });
    assert.equal((await watch[Symbol.asyncIterator]().next()).value.data, "first");
    watch.close();
  }
  for (const own of [watcher, writer]) own.close();
});

test("a watch that has failed to start never starts later", async () => {
  let isDown = true;
  const unreliable: typeof fetch = async (url, request) => (isDown ? Response.error() : fetch(url, request));
  const own = new Client({ endpoints: [node], token, fetch: unreliable, timeoutMs: 200 });
  const watch = own.fsm("probe").watch();
  const failure = await watch.then(undefined, (error) => error);
  isDown = false;
  await assert.rejects(watch[Symbol.asyncIterator]().next(), (error) => error === failure);
  own.close();
});

/** What a program prints that ends by itself. */
async function printed(...words: string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)("node", words, { cwd: import.meta.dirname, timeout: 60_000 });
  return stdout + stderr;
}

/** As a machine gives it back to a client with these options. */
async function echoed(data: unknown, bigInts?: boolean): Promise<unknown> {
  const own = new Client({ ...options, bigInts });
  after(() => own.close());
  const watch = await own.fsm("probe").watch({ topics: ["echo"] }).start();
  await own.fsm("probe").command("emit", { topic: "echo", data });
  for await (const event of watch) return event.data;
}

test("by default only an integer that a number would alter is a bigint", async () => {
  const data = [2n ** 53n + 1n, 2n ** 60n, 2 ** 53, 1798431509208000000];
  assert.deepEqual(await echoed(data), data);
  assert.deepEqual(await echoed(data, false), data.map(Number));
});

test("a set and a map keep what is in them", async () => {
  assert.deepEqual(await echoed([new Set([1, 2]), new Map([[1, new Set("a")]]), {}]), [[1, 2], { 1: ["a"] }, {}]);
  await assert.rejects(echoed(new Map([[{}, 1]])), BadCall);
});

test("bytes are sent in base64", async () => {
  const bytes = new Uint8Array([0, 255, 128, 1]);
  for (const it of [bytes, bytes.subarray(1, 3), new Uint8Array()]) {
    assert.deepEqual(await echoed({ it }), { it: Buffer.from(it).toString("base64") });
  }
  assert.deepEqual(await echoed([{ 0: 1 }, Buffer.from([1])]), [{ 0: 1 }, { type: "Buffer", data: [1] }]);
});

test("mistaken options are refused", async () => {
  const calls: ((options: never) => unknown)[] = [
    (options) => new Client(options),
    (options) => client.createFsm("never", options),
    (options) => client.listFsms(options),
    (options) => client.removeFsm("never", options),
    (options) => probe.command("add", { n: 0 }, options),
    (options) => probe.commandAt("add", { n: 0 }, options),
    (options) => probe.query("state", {}, options),
    (options) => probe.apply("never", options),
    (options) => probe.watch(options),
  ];
  for (const call of calls) {
    for (const options of ["key", ["key"], 1, null, Promise.resolve({}), new Map()]) {
      await assert.rejects(async () => call(options as never), /must be an object.*the valid options are \w/);
    }
    await assert.rejects(async () => call({ key: "a" } as never), /no option "key"; the valid options are \w/);
  }
});

test("an empty or malformed selection is refused", () => {
  for (const list of [[], null, "total", [undefined]] as never[]) {
    assert.throws(() => probe.watch({ topics: list }), BadCall);
    assert.throws(() => probe.watch({ prefixes: list }), BadCall);
  }
  probe.watch({ topics: [], prefixes: ["total"], index: 0 }).close();
});

test("what is not plain data is not sent as an empty object", async () => {
  for (const data of [Promise.resolve({ n: 1 }), new URLSearchParams("n=1"), new Headers({ n: "1" })]) {
    await assert.rejects(probe.command("add", data), { name: "BadCall", message: /not plain data/ });
    await assert.rejects(probe.query("get", { key: data }), { name: "BadCall", message: /key is a \w+, which is not/ });
  }
});

test("half a surrogate pair in a name or topic is a bad call", () => {
  assert.throws(() => probe.watch({ topics: ["\ud83d"] }), BadCall);
  assert.throws(() => client.fsm("\ud83d"), BadCall);
});

test("a watch ends when its consumer leaves while it waits, or drops it", async () => {
  async function untilNobodyWatches(): Promise<void> {
    const metrics = () => fetch(`${node}/metrics`, { headers: { authorization: `Bearer ${token}` } });
    while (/^\w*watchers [1-9]/m.test(await (await metrics()).text())) await sleep(50);
  }
  const own = new Client({ ...options, endpoints: node });
  const events = (await own.fsm("probe").watch({ topics: ["never"] }).start())[Symbol.asyncIterator]();
  const waiting = events.next();
  await events.return(undefined);
  assert.equal((await waiting).done, true);
  await untilNobodyWatches();
  own.close();

  const dropping = `
    const probe = new (require("coracle-client").Client)({ endpoints: "${node}" }).fsm("probe");
    const [node, token, sleep] = ["${node}", "${token}", require("node:timers/promises").setTimeout];
    const collecting = setInterval(gc, 100);
    probe.watch().start().then(() => {}).then(${untilNobodyWatches}).then(() => clearInterval(collecting));`;
  assert.equal(await printed("--expose-gc", "--eval", dropping), "");
});

test("a watch that nobody reads keeps no program alive, and one that is read does", async () => {
  const program = `
    const probe = new (require("coracle-client").Client)().fsm("probe");
    probe.watch().start().then((it) => (globalThis.unread = it));
    probe.watch({ topics: ["rang"] }).start().then(async (watch) => {
      await probe.command("schedule", { method: "ring", id: 7, ms: 300 });
      console.log((await watch[Symbol.asyncIterator]().next()).value.data.id);
    });`;
  assert.equal(await printed("--eval", program), "7\n");
});

test("a program in CommonJS runs, also where `require` takes no ES module", async () => {
  const without = "require_module" in process.features ? ["--no-experimental-require-module"] : [];
  assert.equal(await printed("required.cjs"), "true\n");
  assert.equal(await printed(...without, "required.cjs"), "true\n");
});

test("a name that is slow is waited for, and one without an answer is not", async () => {
  // No name leaves the process.
  const program = `
    const dns = require("node:dns"), { lookup } = dns;
    dns.lookup = (host, ...rest) => host === "localhost" && setTimeout(lookup, 2500, "127.0.0.1", ...rest);
    const call = (host, timeoutMs) => {
      const endpoints = "${node}".replace("127.0.0.1", host).replace("http://silent", "https://silent");
      const client = new (require("coracle-client").Client)({ endpoints, timeoutMs, token: "${token}" });
      return client.fsm("probe").query("get", { key: "absent" }).catch((it) => it.code).then(console.log);
    };
    call("silent.invalid", 500).then(() => call("localhost", 30_000));`;
  assert.equal(await printed("--eval", program), "unreachable\nnull\n");
});

test("a name with several addresses says why none was reached", async () => {
  const program = `
    const addresses = [{ address: "127.0.0.1", family: 4 }, { address: "::ffff:127.0.0.1", family: 6 }];
    const gone = require("node:net").createServer().listen(0, "127.0.0.1", () => {
      const endpoints = "http://localhost:" + gone.address().port;
      gone.close();
      require("node:dns").lookup = (host, options, then) => setImmediate(then, null, addresses);
      new (require("coracle-client").Client)({ endpoints, timeoutMs: 500, token: "${token}" })
        .listFsms().catch((it) => console.log(it.message));
    });`;
  assert.match(await printed("--eval", program), /cannot be reached: \S/);
});

test("callers with less time than an attempt leave a silent node", async () => {
  const silent = createServer((socket) => socket.unref()).unref();
  await once(silent.listen(0, "127.0.0.1"), "listening");
  const endpoints = [`http://127.0.0.1:${(silent.address() as AddressInfo).port}`, node];
  const own = new Client({ ...options, endpoints, token });
  const ask = () => own.fsm("probe").query("state", {}, { signal: AbortSignal.timeout(500) });
  const patience = AbortSignal.timeout(options.timeoutMs);
  while (!(await ask().catch(() => false))) patience.throwIfAborted();
  own.close();
});

test("a number or a date that JSON lacks does not become null", async () => {
  await assert.rejects(probe.command("emit", { topic: "large", data: { due: new Date("soon") } }), BadCall);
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

/** The fsm as a client sees it whose batches of queries go to `batch`, and the paths that the client has requested. */
function observed(batch: typeof fetch) {
  const paths: string[] = [];
  const observer: typeof fetch = (url, request) => {
    paths.push(String(url));
    return (String(url).endsWith("/queries") ? batch : fetch)(url, request);
  };
  const own = new Client({ ...options, endpoints: [node], token, fetch: observer });
  after(() => own.close());
  return { fsm: own.fsm("probe"), count: (route: string) => paths.filter((path) => path.includes(route)).length };
}

const fifty = <T>(call: (at: number) => Promise<T>) => Promise.all(Array.from({ length: 50 }, (_, at) => call(at)));

test("concurrent queries get their own fresh outcomes, whether or not the node takes batches", async () => {
  for (const takesBatches of [true, false]) {
    const { fsm, count } = observed(takesBatches ? fetch : async () => new Response("", { status: 404 }));
    await fifty(async (at) => {
      const [key, value] = [`batched ${at}`, `${at}\n"ö" ${takesBatches}`];
      const written = await fsm.commandAt("put", { key, value });
      const read = await fsm.queryAt("get", { key });
      assert.equal(read.value, value);
      assert.ok(read.index >= written.index);
      await assert.rejects(fsm.query("reached", { total: 2 ** 30 }), NotYet);
      await assert.rejects(fsm.query("add", { n: 1 }), BadCall);
      await assert.rejects(fsm.query("absent"), BadCall);
    });
    assert.ok(count("/queries") > 0);
  }
});

test("the rest of a batch is batched again, unless the node answers too few queries", async () => {
  for (const [most, lone] of [[16, 2], [6, 2], [4, 34]]) {
    const { fsm, count } = observed(async (url, request) => {
      const received = new Request(url, request);
      const calls = (await received.text()).trim().split("\n").slice(0, most);
      const lines = calls.map((call, at) => {
        const reply = JSON.stringify(`${received.headers.get("coracle-consistency")} ${call}`);
        return `${JSON.stringify({ line: at + 1, index: 1, reply })}\n`;
      });
      return new Response(`${lines.join("")}{"answered":${calls.length}}\n`);
    });
    const wereBatched = await fifty(async (at) => {
      const consistency = at % 2 ? "stale" : "leader";
      return (await fsm.query("get", { key: `${at}` }, { consistency })) === `${consistency} get {"key":"${at}"}`;
    });
    assert.deepEqual([count("/call/"), wereBatched.filter(Boolean).length], [lone, 50 - lone]);
    await fifty(() => fsm.query("get", { key: "" }, { minIndex: 1 }));
    assert.equal(count("/call/"), lone + 50);
  }
});

test("a batch that hangs does not block the next batch, and ends when its callers have given up", async () => {
  const requests: AbortSignal[] = [];
  const { fsm } = observed(async (_, request) => {
    assert.ok(request?.signal);
    requests.push(request.signal);
    await once(request.signal, "abort");
    throw new Error("aborted");
  });
  const controller = new AbortController();
  const calls = [];
  for (const batches of [3, 6]) {
    calls.push(fifty(() => fsm.query("get", { key: "" }, { signal: controller.signal })));
    while (requests.length < batches) await sleep(1);
  }
  assert.ok(requests.every(({ aborted }) => !aborted));
  controller.abort("enough");
  await Promise.all(calls.map((call) => assert.rejects(call, (reason) => reason === "enough")));
  assert.ok(requests.every(({ aborted }) => aborted));
});

test("what is logged has no token", () => {
  assert.ok(!inspect([client, probe, probe.watch()], { depth: null, showHidden: true }).includes(token));
});
