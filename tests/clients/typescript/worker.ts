// Works at the queue `jobs` in so many loops, and reports each step. See tests/queue.rs.

import { writeSync } from "node:fs";

import { connect, NotApplied, NotYet, Refused, Unknown } from "coracle-client";

interface Taken {
  job: string;
  ticket: number;
}

const jobs = (await connect()).fsm("jobs");
const report = (word: string, { job, ticket }: Taken) => writeSync(1, `${word} ${job} ${ticket}\n`);

async function work(): Promise<void> {
  for (;;) {
    let taken;
    try {
      taken = await jobs.command<Taken>("take", { seconds: 10 }, { waitMs: 60_000 });
    } catch (error) {
      if (error instanceof NotYet || error instanceof NotApplied || error instanceof Unknown) continue;
      throw error;
    }
    report("taken", taken);
    try {
      await jobs.command("done", { ticket: taken.ticket });
      report("done", taken);
    } catch (error) {
      if (error instanceof Refused || error instanceof NotApplied) report("failed", taken);
      else if (error instanceof Unknown) report("unknown", taken);
      else throw error;
    }
  }
}

await Promise.all(Array.from({ length: Number(process.argv[2]) }, work));
