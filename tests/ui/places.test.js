// Tests the node, replica and plugin pages, and direct URLs to them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, open } from "./browser.js";
import { Cluster, plugin } from "./nodes.js";

const [browser, cluster] = [await launch(), new Cluster()];
after(() => Promise.all([browser.close(), cluster.stop()]));
before(async () => {
  await cluster.start(3, () => cluster.configure(2, (config) => `zone = "north"\n${config}`));
  await cluster.run("tenant create shop");
  for (const name of ["payroll", "shop/orders"]) await cluster.run(`fsm create ${name}`, plugin("kv"));
});

test("an address opens in a second tab, and signing out ends both", async (t) => {
  const first = await open(t, browser, await cluster.link());
  const second = await first.tab(`${cluster.url}/ui/#/fsms/shop/orders/details`);
  await second.sees(/shop\/orders .* batch_reply_bytes/);
  await first.press("Sign out");
  await second.sees("The session has ended");
  // Wait for the reload, because Chromium can hang when it closes a context with a loading page.
  await first.sees("Open the console with a link");
  assert.doesNotMatch(await second.page.evaluate(() => JSON.stringify([localStorage, sessionStorage])), /secret/);
});

test("signing in leads to the address that was asked for, in that tab or another", async (t) => {
  const place = `${cluster.url}/ui/#/fsms/payroll/replicas`;
  for (const isSameTab of [true, false]) {
    const waiting = await open(t, browser, place);
    await waiting.sees("Open the console with a link");
    const link = await cluster.link();
    const opened = isSameTab ? await waiting.page.goto(link).then(() => waiting) : await waiting.tab(link);
    for (const ui of [opened, waiting]) {
      await ui.sees(/payroll .* Replicas/);
      assert.equal(ui.page.url(), place);
    }
    await (await waiting.tab(link)).sees("This link was already used");
  }
});

test("the node's own address leads to the console", async (t) => {
  await (await open(t, browser, cluster.url)).sees("Open the console with a link");
});

test("a plugin shows who uses it, and a tenant sees only its own", async (t) => {
  await cluster.run("fsm create notes kv");
  await cluster.run("upgrade notes", plugin("kv-v2"));
  const ui = await open(t, browser, await cluster.link());
  await ui.go("plugins");
  await ui.sees("payroll, shop/orders kept for a rollback of notes all tenants");
  await ui.inspect("plugin-list");
  await ui.row("payroll").getByRole("link").first().click();
  await ui.sees("Used by payroll, shop/orders Kept for a rollback of notes");
  await ui.inspect("plugin");

  const token = await cluster.run("token create access grocer --role deploy --tenant shop");
  const shop = await open(t, browser, await cluster.link(token));
  await shop.go("plugins");
  await shop.sees("shop/orders all tenants");
  assert.doesNotMatch(await shop.front.innerText(), /payroll|notes/);
});

test("limits are changed, a node is drained, and full quotas leave room for their buttons", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/payroll/details");
  await ui.press("Change");
  await ui.fill({ batch_reply_bytes: "2097152" });
  await ui.inspect("limits");
  await ui.press("Save");
  await ui.sees("batch_reply_bytes 2 MiB");

  await ui.go("nodes/n1");
  await ui.press("Drain");
  await ui.press("Drain");
  await ui.sees(/This node is drained.* Fsms led 0/);
  await ui.press("Undrain");
  await ui.button("Drain").waitFor();

  const rates = { commands_per_second: 20_000, fuel_per_second: 2e9, connections: 1000 };
  const quotas = { fsms: 100, plugins: 100, memory_bytes: 2 ** 36, snapshot_bytes: 2 ** 39, ...rates };
  await cluster.request("PUT", "/v1/tenants/shop", { quotas });
  await ui.go("tenants");
  await ui.sees("1 of 100");
  await ui.inspect("quotas");
  assert.ok(await ui.page.locator(".scroll").evaluate((element) => element.scrollWidth <= element.clientWidth));
});

test("a token for a missing fsm gets a warning, and an expired one a mark", async (t) => {
  await cluster.run("token create access brief --role read --ttl 1s");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("tokens");
  await ui.sees("expired", ui.row("brief"));
  await ui.press("New token");
  await ui.fill({ Name: "till", "Only this fsm": "ordres" });
  await ui.press("Create");
  await ui.sees("There is no fsm ordres");
});

test("moves are listed with their reasons, for the cluster and for one fsm (they are mocked)", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const moving = { fsm: "payroll", from: [1], to: [3], reason: "drained" };
  const others = Array.from({ length: 30 }, (_, n) => ({ fsm: `room-${n}`, from: [], to: [2], reason: "novel" }));
  await ui.page.route("**/v1/placement", (route) => route.fulfill({ json: { moves: [moving, ...others] } }));
  await ui.page.route("**/v1/fsms/payroll/replicas", (route) => route.fulfill({ json: { replicas: 2, moving } }));
  await ui.sees(/Moving replicas 20 of 31 .* payroll n1 n3 drained its node is drained room-0 . n2 novel/);
  await ui.inspect("moves");
  await ui.go("fsms/payroll/replicas");
  await ui.sees(/The target is 2 replicas.* payroll n1 n3 drained/);
});

test("every node has a page, and an fsm shows its replicas, also when one is down", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.go("nodes");
  await ui.sees("zone north", ui.row("n2"));
  await ui.inspect("node-list");
  await ui.row("n2").getByRole("link").click();
  await ui.sees(/Disk [\d.,]+ .iB free of .* Memory [\d.,]+ .iB used of .* \d+ % busy .* Zone north/);
  await ui.inspect("node");

  await ui.go("fsms/shop%2Forders/replicas");
  await ui.press("Placement");
  await ui.field("n3").uncheck();
  await ui.press("Place");
  await ui.row("n3").waitFor({ state: "detached" });

  await cluster.run("fsm place shop/orders --node n3");
  await ui.go("overview");
  await ui.sees("shop/orders no longer has a replica on n1");

  await cluster.run("apply payroll put pay 1");
  await ui.go("fsms/payroll/replicas");
  await ui.sees(/n1 .*voter running (\d+) 0 (\w{12}) .* n2 .*running \1 0 \2 .* n3 .*running \1 0 \2 /);
  await cluster.kill(cluster.children[2]);
  await ui.sees("n3 voter unreachable");
  await ui.inspect("replicas");
  await ui.row("n3").getByRole("link").click();
  await ui.sees("usage are unknown");
  await ui.inspect("node-down");

  await ui.go("overview");
  await ui.sees(/Unavailable .* fsms: 1 unavailable, [1-9] under-replicated/);
  await ui.inspect("overview-unavailable");
  await ui.go("fsms");
  await ui.sees("under-replicated 2 of 3 replicas work", ui.row("payroll"));
  await ui.inspect("fsms-unavailable");
  await ui.press("1 unavailable");
  await ui.sees(/1 of 1 .* shop\/orders .* unavailable no majority/);
  await ui.go("fsms/shop%2Forders/replicas");
  await ui.sees(/unavailable .* index unknown/);
  await ui.inspect("fsm-unavailable");
});
