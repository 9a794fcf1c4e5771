// The console while nodes fail.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { launch, open } from "./browser.js";
import { Cluster, Demo, eventually, plugin } from "./nodes.js";

const browser = await launch();
after(() => browser.close());

test("it follows a cluster from health to no quorum, where a new session still begins, and back", async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  await cluster.start(3);
  await cluster.run("fsm create kv", plugin("kv"));
  const ui = await open(t, browser, await cluster.link());
  await ui.sees(/Healthy .* tolerates the failure of 1 node\. Leader n\d .* 3 of 3/);
  assert.equal(await ui.button("Kill n1").count(), 0);

  await ui.go("nodes");
  const next = (await cluster.get("/v1/status")).leader === 2 ? "n3" : "n2";
  await ui.press("Make leader", ui.row(next));
  await ui.press("Transfer");
  await ui.sees(`${next} leader voter`);
  await ui.press("Spread leaders");
  await ui.press("Spread");
  await ui.sees(/Moved \d leader/);
  await ui.inspect("nodes");

  await ui.go("overview");
  await cluster.kill(cluster.children[2]);
  await ui.sees(/Degraded .* no further failure.* 2 of 3 .* n3 does not answer Remedy: start the node,/);
  await cluster.kill(cluster.children[1]);
  // After half a minute alone, a node refuses most requests.
  await eventually(async () => assert.equal((await cluster.request("GET", "/v1/fsms/kv")).status, 503), 120_000);
  const late = await open(t, browser, await cluster.link());
  await late.sees(/Unavailable .* Leader none .* 1 of 3 .* no majority .* Remedy: start the nodes/);
  await late.inspect("no-quorum");
  await late.go("nodes");
  await late.sees(/n1 no leader .* n2 unreachable .* n3 unreachable/);
  await late.go("fsms");
  await late.page.getByRole("link", { name: "kv" }).click();
  await late.sees(/unavailable kv .* index.* no majority/);
  await late.inspect("no-quorum-fsm");

  for (const node of ["n2", "n3"]) cluster.spawn("start", `cluster/${node}`);
  await late.button("Send command").waitFor();
  await ui.sees("Healthy");
  await cluster.kill(cluster.children[0]);
  await ui.sees(/Unknown .* The node does not respond.* Last updated at/);
  await ui.inspect("node-gone");
});

test("in the demo one kills the leader, sees the election, and restarts nodes after all were dead", async (t) => {
  const demo = new Demo();
  t.after(() => demo.stop());
  const ui = await open(t, browser, await demo.start());
  await ui.sees(/Healthy .* Leader n\d/);
  const leader = await ui.page.locator(".figures dd").first().innerText();
  await ui.press(`Kill ${leader}`);
  await ui.sees(new RegExp(`Degraded .* Leader (?!${leader})n\\d .* ${leader} killed`));
  await ui.sees(new RegExp(`The cluster elected (?!${leader})n\\d`), ui.part("Activity"));
  await ui.inspect("demo");
  const nodes = ["n1", "n2", "n3"];
  for (const node of nodes.filter((name) => name !== leader)) await ui.press(`Kill ${node}`);
  await ui.sees("No node is running");
  await ui.page.reload();
  await ui.sees(/Unavailable .* 0 of 3/);
  await ui.inspect("demo-dead");
  for (const node of nodes) await ui.press(`Restart ${node}`);
  await ui.sees(/Healthy .* 3 of 3/);
  await ui.go("fsms/kv");
  await ui.fill({ Command: "put boat coracle" });
  await ui.press("Send command");
  await ui.sees(/ok$/, ui.part("Response"));
});
