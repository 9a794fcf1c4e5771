// Uploads, upgrades, rollbacks and backups.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { launch, open } from "./browser.js";
import { Cluster, plugin } from "./nodes.js";

const [browser, cluster] = [await launch(), new Cluster()];
after(() => Promise.all([browser.close(), cluster.stop()]));
before(() => cluster.start(1));

test("a signed plugin is uploaded, and an fsm is made of it and removed", async (t) => {
  const file = join(cluster.directory, "kv.wasm");
  copyFileSync(plugin("kv"), file);
  await cluster.run("plugin key signer.pem");
  await cluster.run("plugin sign kv.wasm --key signer.pem");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("plugins");
  await ui.press("Upload a plugin");
  await ui
    .field("File")
    .setInputFiles({ name: "bad.wasm", mimeType: "application/wasm", buffer: Buffer.from("not a plugin") });
  await ui.press("Upload");
  await ui.sees(/WebAssembly|component/, ui.page.getByRole("alert"));
  await ui.field("File").setInputFiles([file, `${file}.sig`]);
  await ui.press("Upload");
  await ui.sees("1 key", ui.row("kv"));
  await ui.inspect("plugins");
  await ui.go("fsms");
  await ui.press("New fsm");
  await ui.fill({ Name: "boats", Limits: "memory_bytes=67108864" });
  await ui.inspect("fsm-new");
  await ui.field("Plugin").selectOption({ index: 1 });
  await ui.press("Create");
  await ui.page.getByRole("link", { name: "Details" }).click();
  await ui.sees("memory_bytes 64 MiB");
  await ui.press("Remove");
  await ui.fill({ "Type the name": "boat" });
  await ui.press("Remove");
  await ui.sees("Type boats to remove it");
  await ui.fill({ "Type the name": "boats" });
  await ui.press("Remove");
  await ui.sees("There are no fsms yet");
});

test("an upgrade is planned and made, and the old code comes back once its losses are accepted", async (t) => {
  await cluster.run("fsm create notes", plugin("probe-plain"));
  const before = (await cluster.get("/v1/fsms/notes")).plugin;
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/notes/upgrade");
  await ui.field("File").setInputFiles(plugin("probe"));
  await ui.press("Show the plan");
  await ui.sees(/Dry run: .* \+ command add.* \+ \/total.* memory_bytes/);
  assert.equal((await cluster.get("/v1/fsms/notes")).plugin, before);
  await ui.inspect("plan");
  await ui.press("Upgrade now");
  await ui.sees(/upgrade probe .* from probe-plain .* admin/);
  await ui.inspect("history");
  await cluster.run("call notes schedule method=ring id=1 ms=7200000");
  await ui.press("Roll back\u2026", ui.part("Code rollback"));
  await ui.sees(/What is lost.*ring/);
  await ui.inspect("rollback-code");
  await ui.press("Roll back");
  assert.equal(await ui.front.locator("input:invalid:focus").count(), 1);
  await ui.field("I accept").check();
  await ui.press("Roll back");
  await ui.sees("rollback: code");
  assert.equal((await cluster.get("/v1/fsms/notes")).plugin, before);
});

test("an upgrade that converts a table shows its progress, can be cancelled, and reports its failure", async (t) => {
  await cluster.run("tenant create shop");
  await cluster.run("fsm create shop/depot", plugin("depot"));
  await cluster.run("call shop/depot add count=800");
  await cluster.run("call shop/depot weigh id=799 kilograms=7");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/shop%2Fdepot/upgrade");
  await ui.field("File").setInputFiles(plugin("depot-v2"));
  await ui.press("Show the plan");
  await ui.sees(/Only some rows were checked.*Becomes unavailable when an answer is pending.*convert the rows/);
  // With a quota of 0 the upgrade stays pending.
  await cluster.run("tenant quota shop commands_per_second=0");
  await ui.press("Upgrade now");
  await ui.sees(/Upgrading to depot-v2.*no estimate yet/);
  await ui.inspect("upgrade-progress");
  await ui.press("Cancel the upgrade\u2026");
  await ui.press("Stop the upgrade");
  await ui.sees("upgrade was cancelled");
  await cluster.run("tenant quota shop commands_per_second=1000");
  await ui.press("Upgrade now");
  await ui.sees(/The change to depot-v2.*was aborted.*799/);
  await cluster.run("fsm remove shop/depot");
});

test("a rollback by replay that loses nothing includes the commands after its plan", async (t) => {
  await cluster.run("fsm create busy", plugin("kv"));
  await cluster.run("upgrade busy", plugin("kv-v2"));
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/busy/history");
  await ui.press("Roll back\u2026", ui.part("Rollback by replay"));
  await ui.sees("Nothing is lost");
  await cluster.run("apply busy put late 2");
  await ui.press("Roll back");
  await ui.sees("rollback: replay");
  assert.equal(await cluster.run("query busy get late"), "2");
});

test("a rollback by replay shows the answers that differ, and only the plan that was shown is carried out", async (t) => {
  await cluster.run("fsm create store", plugin("kv"));
  await cluster.run("upgrade store", plugin("kv-v2"));
  for (const command of ["put <b>a 1", "ver <b>a"]) await cluster.run(`apply store ${command}`);
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/store/history");
  const review = async () => {
    await ui.press("Roll back\u2026", ui.part("Rollback by replay"));
    await ui.sees(/1 of \d results would differ.* ver <b>a/);
    await ui.sees("The state would be the same");
    await ui.field("I accept").check();
  };
  await review();
  await ui.inspect("rollback-replay");
  await cluster.run("apply store put late 2");
  await ui.press("Roll back");
  await ui.sees(/command/, ui.page.getByRole("alert"));
  await ui.press("Cancel");
  await review();
  await ui.press("Roll back");
  await ui.sees("rollback: replay");
  assert.equal(await cluster.run("query store get late"), "2");
});

test("an upgrade that would be refused is not offered, and another goes on probation", async (t) => {
  await cluster.run("fsm create trial", plugin("probe"));
  const ui = await open(t, browser, await cluster.link());
  await ui.go("fsms/trial/upgrade");
  await ui.field("File").setInputFiles(plugin("kv"));
  await ui.press("Show the plan");
  await ui.sees("The upgrade would be refused");
  assert.equal(await ui.button("Upgrade now").count(), 0);
  const rebuilt = readFileSync(plugin("probe"), "latin1").replace("trap was called", "trap was CALLED");
  await ui
    .field("File")
    .setInputFiles({ name: "next.wasm", mimeType: "application/wasm", buffer: Buffer.from(rebuilt, "latin1") });
  await ui.press("Show the plan");
  await ui.field("On probation").check();
  await ui.fill({ Percent: "7", Minutes: "20" });
  await ui.inspect("probation");
  await ui.press("Upgrade now");
  await ui.sees("Probation running 7 % of commands may fail, for 20 min");
});

test("backups are scheduled, verified by the line that is shown, seen to fail, and stopped", async (t) => {
  await cluster.run("fsm create saved", plugin("kv"));
  const directory = join(cluster.directory, "ship's backups");
  const ui = await open(t, browser, await cluster.link());
  await ui.go("backups");
  await ui.press("Set a schedule");
  await ui.fill({ Destination: directory, Every: "6", "Backups to keep": "3" });
  await ui.press("Save");
  await ui.sees("Every 6 h Keeps 3 backups");
  await ui.press("Restore\u2026");
  await cluster.shell(await ui.part("Verify the backup first").locator("pre").innerText());
  await ui.press("Close");
  await ui.press("Edit");
  await ui.fill({ "Backups to keep": "4" });
  await ui.inspect("schedule");
  await ui.press("Save");
  await ui.sees(/Next in .* Every 6 h Keeps 4 backups .* ok .* ok /);
  rmSync(directory, { recursive: true });
  writeFileSync(directory, "in the way");
  await ui.press("Back up now");
  await ui.sees(/The last .*runs? failed/);
  await ui.inspect("backups");
  await ui.press("Stop");
  await ui.press("Stop");
  await ui.sees("No backups are scheduled");
});
