// Tests the method forms and the other tabs of an fsm's page.

import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { launch, open } from "./browser.js";
import { Cluster, eventually, plugin } from "./nodes.js";

const MARKUP = "<img src=x onerror=alert(1)></pre><script>alert(2)</script>";

const [browser, cluster] = [await launch(), new Cluster()];
after(() => Promise.all([browser.close(), cluster.stop()]));
before(async () => {
  await cluster.start(1);
  for (const name of ["probe", "kv"]) await cluster.run(`fsm create ${name}`, plugin(name));
  // With the default fuel limit, `spin` may run longer than the request timeout.
  await cluster.run("fsm create hostile --limit command_fuel=50000000", plugin("hostile"));
});

test("64-bit integers keep every digit in forms, replies and events", async (t) => {
  await cluster.run("fsm create sums probe");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/sums");
  await ui.fill({ n: "1.5" });
  await ui.press("Send command");
  await ui.sees("n must be a whole number", ui.page.getByRole("alert"));
  await ui.fill({ n: "9223372036854775807" });
  await ui.sees('{"n":9223372036854775807}', ui.part("With curl"));
  await ui.press("Send command");
  await ui.sees("9223372036854775807", ui.part("Response"));
  await ui.go("fsms/sums/methods/state");
  await ui.field("Consistency").selectOption("stale");
  await ui.press("Run query");
  await ui.sees('"total": 9223372036854775807', ui.part("Response"));
  await ui.sees("Coracle-Consistency: stale", ui.part("With curl"));
  await ui.go("fsms/sums/methods/emit");
  await ui.fill({ topic: "big", data: '{"a": [-9007199254740993]}' });
  await ui.press("Send command");
  await ui.sees("ok", ui.part("Response"));
  await ui.inspect("methods");
  await ui.go("fsms/sums/events");
  await ui.sees('{"a":[-9007199254740993]}');
  await cluster.run("call sums add n=-2");
  await ui.sees("total 9223372036854775805");
  await ui.inspect("events");
});

test("refusals, waits and traps are told apart", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  for (const [method, expected] of [
    ["refuse", "refused no"],
    ["wait_for", "not yet retry after an event on this topic total"],
    ["trap", "trap was called"],
  ]) {
    await ui.go(`fsms/probe/methods/${method}`);
    if (method === "wait_for") await ui.fill({ total: "999999" });
    await ui.press("Send command");
    await ui.sees(expected, ui.part("Response"));
  }
  await ui.inspect("trap");
  await ui.go("fsms/probe/details");
  await ui.sees("trap command 1 0 1");
  await ui.sees("memory_bytes 256 MiB");
  await ui.inspect("details");
});

test("a command whose answer was lost counts once when it is sent again", async (t) => {
  await cluster.run("fsm create once probe");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/once");
  await ui.fill({ n: "7" });
  await ui.page.route("**/call/add", (route) => route.fetch().then(() => route.abort()), { times: 1 });
  for (const answer of [/may have been applied/, /earlier attempt 7$/, / 14$/]) {
    await ui.press("Send command");
    await ui.sees(answer, ui.part("Response"));
  }
});

test("a command whose mocked response breaks off counts once when it is sent again", async (t) => {
  await cluster.run("fsm create truncated probe");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/truncated");
  await ui.fill({ n: "7" });
  await ui.page.evaluate(() => {
    const original = window.fetch;
    window.fetch = async (url, init) => {
      const response = await original(url, init);
      if (init?.method !== "POST") return response;
      window.fetch = original;
      const broken = new ReadableStream({ start: (body) => body.error(new TypeError("network error")) });
      return new Response(broken, { headers: response.headers });
    };
  });
  for (const answer of [/may have been applied/, /earlier attempt 7$/]) {
    await ui.press("Send command");
    await ui.sees(answer, ui.part("Response"));
  }
});

test("a proxy's mocked page with status 200 is not shown as the reply to a command", async (t) => {
  await cluster.run("fsm create intercepted probe");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/intercepted");
  await ui.fill({ n: "7" });
  await ui.page.route("**/call/add", (route) => route.fulfill({ status: 200, body: "Back soon" }), { times: 1 });
  for (const answer of [/not from a Coracle node/, / 7$/]) {
    await ui.press("Send command");
    await ui.sees(answer, ui.part("Response"));
  }
});

test("a command is applied once if a proxy's mocked error resembles a problem document", async (t) => {
  await cluster.run("fsm create forwarded probe");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/forwarded");
  await ui.fill({ n: "7" });
  await ui.page.evaluate(() => {
    const original = window.fetch;
    window.fetch = async (url, init) => {
      const response = await original(url, init);
      if (init?.method !== "POST") return response;
      window.fetch = original;
      return Response.json({ detail: "Bad Gateway" }, { status: 502 });
    };
  });
  for (const answer of [/may have been applied/, /earlier attempt 7$/]) {
    await ui.press("Send command");
    await ui.sees(answer, ui.part("Response"));
  }
});

test("a proxy's mocked JSON with status 200 is not taken for a removal", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.page.route("**/v1/fsms/absent", (route) => route.fulfill({ json: { name: "Maintenance" } }));
  const outcome = await ui.page.evaluate(async () => {
    const { send } = await import(new URL("core/api.js", location.href).href);
    return send("DELETE", "/v1/fsms/absent").catch((/** @type {any} */ error) => error.problem.outcome);
  });
  assert.equal(outcome, "unknown");
});

test("the line for curl does in a shell what the form would, and holds no secret", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const { secret } = JSON.parse(await ui.page.evaluate(() => sessionStorage["coracle.session"]));
  const runLine = async () => {
    await ui.page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
    await ui.press("Copy");
    const line = await ui.part("With curl").locator("pre").innerText();
    await eventually(async () => assert.equal(await ui.page.evaluate(() => navigator.clipboard.readText()), line));
    assert.ok(!line.includes(secret) && !line.includes(cluster.token));
    return cluster.shell(line);
  };
  const value = "'; touch made; ' $(touch made) `touch made` \"\\ %s !! \u00e9";
  await ui.go("fsms/probe/methods/put");
  await ui.fill({ key: "quotes", value });
  await runLine();
  assert.equal(JSON.parse(await cluster.run("call probe get key=quotes")), value);
  await ui.go("fsms/kv");
  await ui.fill({ Command: `put k \u001b[2J\t\u202e${value}` });
  await runLine();
  assert.equal(await (await cluster.request("POST", "/v1/fsms/kv/query", "get k")).text(), `\u001b[2J\t\u202e${value}`);
  await ui.fill({ Command: "@no-such-file" });
  assert.match((await runLine()).stdout, /unknown command/);
  assert.ok(!existsSync(join(cluster.directory, "made")));
});

test("markup in replies, topics, the log, config and addresses stays text", async (t) => {
  const name = "w".repeat(63);
  await cluster.run(`fsm create ${name} probe --config`, `note=${MARKUP}`);
  await cluster.request("POST", `/v1/fsms/${name}/call/put`, {
    key: MARKUP,
    value: `${MARKUP}\u202e${"W".repeat(3000)}`,
  });
  const ui = await open(t, browser, await cluster.link());
  await ui.go(`fsms/${name}/methods/get`);
  await ui.fill({ key: MARKUP });
  await ui.press("Run query");
  await ui.sees(`${MARKUP}\\u202eWWW`, ui.part("Response"));
  await ui.inspect("hostile-reply");
  for (const [index, address] of [
    `${name}/events`,
    `${name}/log`,
    `${name}/details`,
    encodeURIComponent(MARKUP),
  ].entries()) {
    await ui.go(`fsms/${address}`);
    await ui.sees(MARKUP);
    assert.equal(await ui.page.locator("main img, main script").count(), 0);
    await ui.inspect(`hostile-${index}`);
  }
});

test("a plugin's own name and output stay text", async (t) => {
  // Replacing strings with others of the same length keeps the Wasm file valid.
  const [line, file] = ["<img src=x>\u001b[2J<script>", join(cluster.directory, "marked.wasm")];
  const marked = readFileSync(plugin("hostile"), "latin1")
    .replace("hostile was told to log", line)
    .replaceAll("hostile", "<b>x<i>");
  writeFileSync(file, marked, "latin1");
  await cluster.run("fsm create marked", file);
  await cluster.run("apply marked log");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/marked/output");
  await ui.sees(/<img src=x>\\\S+\[2J<script>/);
  await ui.sees("<b>x<i> was told to print");
  await ui.inspect("output");
  for (const address of ["fsms/marked/output", "fsms", "plugins"]) {
    await ui.go(address);
    await ui.sees("<b>x<i> 0.");
    assert.equal(await ui.page.locator("main :is(img, script, b, i)").count(), 0);
  }
});

test("every kind of type gets a fitting field (the schema is mocked)", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const text = { type: "string" };
  const params = [
    { name: "__proto__", type: { type: "string", title: MARKUP } },
    { name: "urgent", type: { type: "boolean" } },
    { name: "size", type: { type: "string", enum: ["small", MARKUP] } },
    { name: "note", type: { anyOf: [{ type: "string" }, { type: "null" }] } },
    { name: "tries", type: { type: "integer", maximum: 9 }, optional: true },
    { name: "tags", type: { type: "array", items: { type: "string" } } },
    { name: "place", type: { type: "object", properties: { x: { type: "number" } }, required: ["x"] } },
    { name: "big", type: { anyOf: [{ type: "integer" }, { type: "string" }] }, optional: true },
    { name: "span", type: { type: "object", properties: { end: text, start: text }, required: ["start", "end"] } },
  ];
  await ui.page.route("**/schema", (route) =>
    route.fulfill({ json: { methods: [{ name: "order", kind: "command", doc: MARKUP, params }] } }),
  );
  await ui.go("fsms/probe");
  await ui.fill({ tries: "10" });
  await ui.sees("tries must be at most 9");
  await ui.fill({ tries: "", x: "1.5", tags: '["a"]' });
  await ui.field("urgent").selectOption("true");
  await ui.field("size").selectOption({ index: 1 });
  await ui.sees(`{"__proto__":"","urgent":true,"size":"${MARKUP}","note":null,"tags":["a"],"place":{"x":1.5},`);
  await ui.fill({ big: "18446744073709551617" });
  await ui.sees('"big":18446744073709551617,"span":{"start":"","end":""}}');
  await ui.inspect("types");
});

test("the newest output comes first, and a stack trace stays in its order (the lines are mocked)", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const lines = Object.entries({ failed: 1000, inner: 1000, outer: 1001, later: 5000 });
  const json = { lines: lines.map(([text, time_ms]) => ({ text, time_ms, level: "error" })) };
  await ui.page.route("**/output", (route) => route.fulfill({ json }));
  await ui.go("fsms/probe/output");
  await ui.sees(/later .* failed inner outer/);
});

test("timers are counted, and one that failed is named", async (t) => {
  await cluster.run("call probe schedule method=ring id=1 ms=7200000 count=3");
  await cluster.run("call probe schedule method=boom id=7 ms=0");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/probe/timers");
  await ui.sees(/Pending 3 Next is due in [\d.]+ h Dormant 1.* boom trap/);
  await ui.sees(/dormant boom .*7.* pending ring/, ui.part("Pending timers"));
  await ui.inspect("timers");
  for (const tab of ["timers", "events"]) {
    await ui.go(`fsms/kv/${tab}`);
    await ui.sees("Only an fsm with methods");
  }
});

test("a table is paged, and a row is found by its key", async (t) => {
  await cluster.run("fsm create depot", join(import.meta.dirname, "../releases/642a4fd/plugins/depot-3.wasm"));
  await cluster.run("call depot add count=30");
  await cluster.run("call depot label hall=east level=9223372036854775807", `label=${MARKUP}`);
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/depot/tables");
  await ui.sees("town-24", ui.part("Rows"));
  await ui.press("Next");
  await ui.sees("town-29", ui.part("Rows"));
  await ui.inspect("tables");
  await ui.press("Previous");
  await ui.sees("town-0", ui.part("Rows"));
  await ui.page.getByRole("combobox").selectOption("shelves");
  await ui.sees('["east",9223372036854775807]', ui.part("Rows"));
  await ui.fill({ Key: '"east", 1' });
  await ui.press("Get row");
  await ui.sees("no row", ui.page.getByRole("alert"));
  await ui.fill({ Key: '"east", 9223372036854775807' });
  await ui.press("Get row");
  await ui.sees(MARKUP, ui.page.getByRole("dialog"));
});

test("a link is listed at both of its ends", async (t) => {
  await cluster.run("fsm create inbox probe");
  await cluster.run("fsm link probe out --to inbox");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/probe/links");
  await ui.sees("out inbox open 0 0 B of 16 MiB", ui.part("Outgoing"));
  await ui.inspect("links");
  await ui.go("fsms/inbox/links");
  await ui.sees("out probe open 0", ui.part("Incoming"));
});

test("a link that does not move shows why as text, and can be retried or given up", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const hook = { name: "billing", state: "open", to: null, origin: "https://pay.example:443", full: true };
  const queue = { backlog: 3, backlog_bytes: 900, queue_bytes: 1024, age_ms: 600_000, answers: 2, dormant_answers: 1 };
  const outgoing = [{ ...hook, ...queue, last_error: "the server has answered 503", last_reason: MARKUP }];
  /** @type {string[]} */
  const changes = [];
  await ui.page.route(/v1\/fsms\/probe\/links/, (route, request) => {
    const words = [request.method(), request.url().split("/links/")[1], request.postData()];
    if (request.method() !== "GET") changes.push(words.join(" ").trim());
    const headers = { "Coracle-Console": "accepted" };
    return route.fulfill({ headers, json: { fsm: "probe", outgoing, incoming: [] } });
  });
  await ui.go("fsms/probe/links");
  await ui.sees(`failing full 3 900 B of 1 KiB 10 min 2 1 dormant the server has answered 503 Last reason: ${MARKUP}`);
  await ui.inspect("links-stuck");
  await ui.press("Retry");
  await ui.sees("Retrying billing");
  for (const [verb, done] of Object.entries({
    "Give up": "Gave up the backlog",
    "Drop answers": "Dropped the dormant",
  })) {
    await ui.press(verb);
    await ui.press(verb, ui.page.getByRole("dialog"));
    await ui.sees(done);
  }
  assert.deepEqual(changes, ["POST billing/retry", 'PUT billing {"give_up":true}', "DELETE billing/answers"]);
});

test("charts follow the commands, and the log pages back through them", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/kv/log");
  await eventually(async () => {
    for (let n = 0; n < 30; n++) await cluster.request("POST", "/v1/fsms/kv/apply", `put boat ${n}`);
    const figures = await ui.page.locator(".chart strong").allInnerTexts();
    assert.match(figures.join("|"), /^[1-9]\S*\/s\|[\d.]+ .?s\|[\d.]+ .iB\|[1-9]\S*\/s$/);
    assert.match((await ui.part("Mean latency").locator(".line").first().getAttribute("d")) ?? "", /L/);
  });
  await ui.sees("put boat 29");
  await ui.inspect("log");
  await eventually(async () => {
    await ui.button("Older").click({ force: true });
    assert.match(await ui.part("Entries").innerText(), /created with plugin/);
  });
  await ui.press("Newest");
  await ui.sees("put boat 29", ui.row(""));
});

test("a slow command shows where its time went", async (t) => {
  await cluster.run("config set metrics.slow_command_ms 1");
  await cluster.request("POST", "/v1/fsms/hostile/apply", "spin");
  await cluster.run("call probe grow mib=8");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("slow");
  await ui.sees(/hostile apply by admin fuel .* queue .* log .* quorum .* guest /, ui.row("hostile"));
  await ui.inspect("slow");
  await ui.go("fsms/probe/slow");
  await ui.sees("grow by admin ok");
  assert.equal(await ui.row("apply").count(), 0);
});

test("the keyboard alone finds an fsm and calls it, and updates leave the focus alone", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const { keyboard } = ui.page;
  /** @param {import("playwright-core").Locator} target */
  const tabTo = (target) =>
    eventually(async () => {
      await keyboard.press("Tab");
      assert.ok(await target.evaluate((element) => element.matches(":focus-visible")));
    });
  await keyboard.type("?");
  await ui.sees("State machines g f");
  await ui.inspect("keys");
  await keyboard.press("Escape");
  await keyboard.type("gf");
  await ui.part("Filter").waitFor();
  await keyboard.type("/kv");
  await ui.sees("1 of 1");
  await tabTo(ui.row("kv").getByRole("link"));
  for (let update = 0; update < 2; update++) await ui.page.waitForResponse(/stats/);
  await keyboard.press("Enter");
  await tabTo(ui.field("Command"));
  await keyboard.type("put typed go/?");
  await keyboard.press("Control+Enter");
  await ui.sees("ok", ui.part("Response"));
  assert.equal(await cluster.run("query kv get typed"), "go/?");
});

test("a key counts at once after a dialog was closed", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.page.keyboard.type("?");
  await ui.sees("State machines g f");
  const address = await ui.button("Close").evaluate((button) => {
    button.closest("dialog")?.close();
    for (const key of "gf") button.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
    return location.hash;
  });
  assert.equal(address, "#/fsms");
});

test("10,000 fsms are fetched and drawn a page at a time (the listing is mocked)", async (t) => {
  const real = await cluster.get("/v1/stats?limit=1");
  const all = Array.from({ length: 10_000 }, (_, n) => ({
    ...real.fsms[0],
    name: `cart-${n}`,
    state: n === 7000 ? "halted" : "running",
  }));
  const ui = await open(t, browser, await cluster.link());
  ui.page.on(
    "request",
    (request) => /\/v1\/(fsms|status|leader)$|\/metrics/.test(request.url()) && ui.faults.push(request.url()),
  );
  await ui.page.route(/\/v1\/stats/, (route) => {
    const {
      contains = "",
      offset = "0",
      limit,
      state,
    } = Object.fromEntries(new URL(route.request().url()).searchParams);
    const found = all.filter((fsm) => fsm.name.includes(contains) && (!state || fsm.state === state));
    const fsms = found.slice(Number(offset)).slice(0, Number(limit));
    return route.fulfill({ json: { ...real, matching: found.length, states: { running: 9999, halted: 1 }, fsms } });
  });
  await ui.page.getByRole("link", { name: "Show all 10,000" }).click();
  await ui.press("Next");
  await ui.sees(/26.50 of 10,000.* cart-25 /);
  assert.ok((await ui.page.locator("*").count()) < 2000);
  await ui.press("1 halted");
  await ui.sees(/1 of 1 .* cart-7000 /);
  await ui.inspect("many");
  await ui.press("1 halted");
  await ui.part("Filter").fill("9999");
  await ui.sees(/1 of 1 .* cart-9999 /);
});

test("charts show the exact rates, and no spike when a node joins the sum (the counters are mocked)", async (t) => {
  const real = await cluster.get("/v1/stats?fsm=kv");
  const ui = await open(t, browser, await cluster.link());
  let step = 0;
  await ui.page.route(/stats\?fsm=steady/, (route) => {
    step += 1;
    const [nodes, count] = step < 3 ? [[1], 100 * step] : [[1, 2], 100 * step + 1e6];
    const commands = { count, refused: 0, failed: 0, seconds: count * 0.015, buckets: [0, count, 0] };
    const fsms = [{ ...real.fsms[0], commands, fuel: 6000 * step, memory_bytes: 3 << 20 }];
    return route.fulfill({ json: { ...real, time_ms: real.time_ms + 2000 * step, nodes, bounds_ms: [10, 20], fsms } });
  });
  await ui.go("fsms/steady");
  await eventually(() => assert.ok(step > 4));
  await ui.sees(/Commands 50\/s .* peak 50\/s Mean latency 15 ms p99 19.9 ms .* Memory 3 MiB .* Fuel 3K\/s/);
});
