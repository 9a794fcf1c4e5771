// Carries out the steps of cases. See tests/runner.rs.

import { createInterface } from "node:readline";

import { type Client, connect, type Consistency, CoracleError, type Watch } from "coracle-client";

interface Step {
  id: number;
  verb: "connect" | "command" | "query" | "apply" | "watch" | "next" | "create_fsm" | "list_fsms" | "remove_fsm";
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
  prefixes?: string[];
  after?: string;
  index?: number;
  count: number;
  skip?: number;
  patience_ms?: number;
  idempotency_key?: string;
  file?: string;
  digest: string;
  config?: Record<string, string>;
  limits?: Record<string, number>;
  replicas?: number;
}

let client: Client | undefined;
let watch: Watch | undefined;

async function carryOut(step: Step): Promise<object> {
  if (step.verb === "connect") {
    client?.close();
    const { endpoints, token, ca, context, timeout_ms: timeoutMs } = step;
    client = await connect({ endpoints, token, ca, context, timeoutMs });
    return {};
  }
  const fsm = client!.fsm(step.fsm);
  const { wait_ms: waitMs, idempotency_key: idempotencyKey, min_index: minIndex, patience_ms: patienceMs } = step;
  switch (step.verb) {
    case "command":
      return fsm.commandAt(step.method, step.args, { waitMs, idempotencyKey });
    case "query":
      return fsm.queryAt(step.method, step.args, { consistency: step.consistency, minIndex, waitMs });
    case "apply":
      return { value: new TextDecoder().decode(await fsm.apply(step.text, { idempotencyKey })) };
    case "create_fsm": {
      const { config, limits, replicas } = step;
      return client!.createFsm(step.fsm, { config, limits, replicas, plugin: step.file ?? step.digest });
    }
    case "list_fsms":
      return { fsms: await client!.listFsms() };
    case "remove_fsm":
      return client!.removeFsm(step.fsm).then(() => ({}));
    case "watch": {
      const { topics, prefixes, after, index } = step;
      watch?.close();
      watch = await fsm.watch({ topics, prefixes, after, index, patienceMs });
      return {};
    }
    case "next": {
      const [events, skip, taken] = [watch![Symbol.asyncIterator](), step.skip ?? 0, [] as object[]];
      while (taken.length < skip + step.count) {
        const { timeMs, ...event } = (await events.next()).value;
        taken.push({ ...event, time_ms: timeMs });
      }
      return { events: taken.slice(skip) };
    }
  }
}

function failure(error: unknown): object {
  if (!(error instanceof CoracleError)) throw error;
  return { ...error, error: error.constructor.name, message: error.message };
}

function written(answer: object): string {
  const json = JSON.stringify(answer, (_, it) => (typeof it === "bigint" ? `bigint ${it}` : it));
  return json.replace(/"bigint (-?\d+)"/g, "$1");
}

for await (const line of createInterface({ input: process.stdin })) {
  const step: Step = JSON.parse(line);
  void carryOut(step)
    .catch(failure)
    .then((answer) => console.log(written({ id: step.id, ...answer })));
}
client?.close();
