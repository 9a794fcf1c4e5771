// Tests that a change of the backup schedule deletes no backup without the user's consent.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { launch, open } from "./browser.js";
import { Cluster, eventually } from "./nodes.js";

const [browser, cluster] = [await launch(), new Cluster()];
const directory = join(cluster.directory, "backups");
after(() => Promise.all([browser.close(), cluster.stop()]));
before(() => cluster.start(1));

test("a dialog does not undo a newer change of the schedule", async (t) => {
  await cluster.run("backup schedule --keep 3", directory);
  const ui = await open(t, browser, await cluster.link());
  await ui.go("backups");
  await ui.press("Edit");
  await cluster.run("backup schedule --keep 30", directory);
  await ui.press("Save");
  await ui.sees("has changed this setting");
  assert.equal((await cluster.get("/v1/backups")).schedule.keep, 30);
});

test("pruning stays suspended after a recovery until the user agrees to resume it", async (t) => {
  const isSuspended = async () => (await cluster.get("/v1/backups")).pruning_suspended;
  await cluster.run("backup schedule --keep 1", directory);
  await cluster.kill(cluster.children[0]);
  await cluster.run("recover cluster/n1 --yes");
  cluster.spawn("start", "cluster/n1");
  await eventually(async () => assert.ok(await isSuspended()));
  const ui = await open(t, browser, await cluster.link());
  await ui.go("backups");
  await ui.sees("Pruning is suspended");
  await ui.press("Stop");
  await ui.press("Stop");
  await ui.press("Cancel");
  await ui.press("Edit");
  await ui.press("Save");
  await ui.inspect("pruning-suspended");
  assert.ok(await isSuspended());
  await ui.field("Resume pruning").check();
  await ui.press("Save");
  await ui.sees("Saved the schedule");
  assert.ok(!(await isSuspended()));
});
