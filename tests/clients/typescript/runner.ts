// Carries out the steps of cases. See tests/runner.rs.

import { createInterface } from "node:readline";

import { type Client, connect, type Consistency, CoracleError, type Event, type Watch } from "coracle-client";

interface Step {
  id: number;
  verb: "connect" | "command" | "query" | "apply" | "watch" | "next";
  endpoints?: string[];
  token?: string;
  ca?: string;
  context?: string;
  timeout_ms?: number;
  fsm: string;
  method: string;
  args?: object;
  wait_ms?: number;
  consistency?: Consistency;
  min_index?: number;
  text: string;
  topics?: string[];
  after?: string;
  index?: number;
  count: number;
}

let client: Client | undefined;
let watch: Watch | undefined;
let events: AsyncIterator<Event>;

async function carryOut(step: Step): Promise<object> {
  if (step.verb === "connect") {
    client?.close();
    const { endpoints, token, ca, context, timeout_ms: timeoutMs } = step;
    client = await connect({ endpoints, token, ca, context, timeoutMs });
    return {};
  }
  const fsm = client!.fsm(step.fsm);
  switch (step.verb) {
    case "command":
      return fsm.commandAt(step.method, step.args, { waitMs: step.wait_ms });
    case "query":
      return fsm.queryAt(step.method, step.args, { consistency: step.consistency, minIndex: step.min_index });
    case "apply":
      return { value: new TextDecoder().decode(await fsm.apply(step.text)) };
    case "watch":
      watch?.close();
      watch = await fsm.watch({ topics: step.topics, after: step.after, index: step.index }).start();
      events = watch[Symbol.asyncIterator]();
      return {};
    case "next": {
      const taken = [];
      while (taken.length < step.count) {
        const { timeMs, ...event }: Event = (await events.next()).value;
        taken.push({ ...event, time_ms: timeMs });
      }
      return { events: taken };
    }
  }
}

function failure(error: unknown): object {
  if (!(error instanceof CoracleError)) throw error;
  return { ...error, error: error.constructor.name, message: error.message };
}

for await (const line of createInterface({ input: process.stdin })) {
  const step: Step = JSON.parse(line);
  void carryOut(step)
    .catch(failure)
    .then((answer) => console.log(JSON.stringify({ id: step.id, ...answer })));
}
client?.close();
