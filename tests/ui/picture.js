// Generates docs/operators/console.png: the overview of three real nodes under a light load. Requires the fonts-inter
// package.

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Console, launch } from "./browser.js";
import { Cluster, plugin } from "./nodes.js";

const LOAD_MS = 60_000;
/** Name, plugin and a command of each fsm. */
const FSMS = [
  ["accounts", "kv", "put ada 120"],
  ["jobs", "queue", 'push {"job":"paint"}'],
  ["sessions", "kv", "put s1 open"],
  ["shop/carts", "kv", "put c1 pears"],
  ["shop/orders", "queue", 'push {"job":"pack"}'],
];

const [browser, cluster] = [await launch(), new Cluster()];
let loaded = true;
try {
  await cluster.start(3);
  await cluster.run("tenant create shop");
  for (const [name, code] of FSMS) await cluster.run(`fsm create ${name}`, plugin(code));
  const load = Promise.all(FSMS.map(([name, , command], index) => keepBusy(name, command, index)));
  const page = await browser.newPage({ viewport: { width: 1280, height: 850 } });
  await page.goto(await cluster.link());
  await sleep(LOAD_MS);
  await page.screenshot({ path: join(import.meta.dirname, "../../docs/operators/console.png") });
  if (process.env.CORACLE_PICTURES) {
    const ui = new Console(page, []);
    for (const address of ["overview", "fsms", "fsms/jobs"]) {
      await ui.go(address);
      await ui.inspect(`busy-${address.replace("/", "-")}`);
    }
  }
  loaded = false;
  await load;
} finally {
  loaded = false;
  await Promise.all([browser.close(), cluster.stop()]);
}

/** Sends commands at a rate that rises and falls. @param {string} name @param {string} command @param {number} rank */
async function keepBusy(name, command, rank) {
  while (loaded) {
    await (await cluster.request("POST", `/v1/fsms/${encodeURIComponent(name)}/apply`, command)).text();
    await sleep((rank + 1) * (30 + 16 * Math.sin(Date.now() / (4000 + 900 * rank))));
  }
}
