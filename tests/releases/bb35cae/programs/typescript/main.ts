// A program as it was written against the TypeScript library and a generated client of 0.2.0. It never changes.

import { BadCall, connect, NotYet, Refused } from "coracle-client";
import type { Client, Result } from "coracle-client";
import { Jobs } from "./jobs.js";

async function byTheLibrary(client: Client): Promise<void> {
  const fsm = client.fsm("jobs");
  const pushed: Result<number> = await fsm.commandAt("push", { job: "a" });
  const stats = await fsm.query<{ ready: number }>("stats", {}, { consistency: "stale", minIndex: pushed.index });
  console.log(`${pushed.value} ${stats.ready}`);
  console.log((await fsm.command<{ job: string }>("take", { seconds: 3600 }, { waitMs: 60_000 })).job);
  for (const [method, args] of [["take", {}], ["done", { ticket: 9 }], ["nothing", {}]] as const) {
    try {
      await fsm.command(method, args, { waitMs: 50 });
    } catch (error) {
      if (error instanceof NotYet) console.log(error.code, error.topic);
      else if (error instanceof Refused) console.log(error.code, error.reason);
      else if (error instanceof BadCall) console.log(error.code);
      else throw error;
    }
  }
  for await (const event of fsm.watch({ topics: ["ready"], index: 0 })) {
    console.log(event.topic, event.data);
    break;
  }
}

const client = await connect({ timeoutMs: 60_000 });
await byTheLibrary(client);
const jobs = new Jobs(client);
const before = await jobs.statsAt();
await jobs.push({ job: "b" });
await jobs.done({ ticket: (await jobs.take({ seconds: 3600 })).ticket });
for await (const event of jobs.watchDone("", { index: before.index })) {
  console.log(`${event.data} ${(await jobs.stats()).taken}`);
  break;
}
client.close();
