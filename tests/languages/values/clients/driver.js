// Calls the generated TypeScript clients. ../test_clients.py describes the protocol.

import { createInterface } from "node:readline";
import { CoracleError, connect } from "coracle-client";

const UNSENDABLE = { real: NaN, reals: [1, Infinity], time: new Date(NaN), counts: new Map([[{}, 1]]) };

function printed(value) {
  if (typeof value === "bigint") return `${value}`;
  // An exponent makes the test read the number as the float that it is.
  if (typeof value === "number" && !Number.isSafeInteger(value)) return value.toExponential();
  if (Array.isArray(value)) return `[${value.map(printed)}]`;
  if (value instanceof Map) return JSON.stringify(Object.fromEntries(value));
  return JSON.stringify(value instanceof Uint8Array || value instanceof Set ? [...value] : value);
}

function describe(sample, { field }) {
  const value = sample[field];
  const isMilliseconds = field === "duration";
  const keys = value instanceof Map ? new Set([...value.keys()].map((key) => typeof key)) : [];
  const type = [value.constructor.name, ...keys].join(" of ");
  return { type, json: printed(isMilliseconds ? Math.round(value * 1e6) : value) };
}

async function run(client, request) {
  const { verb, field, index, json } = request;
  const generated = await import(`./${request.module}.js`);
  const fsm = new generated[request.fsm.replace(/^./, (letter) => letter.toUpperCase())](client);
  if (verb === "result") return describe(await fsm.load(), request);
  if (verb === "event") {
    for await (const event of fsm.watchValuePrefix("", { index })) return describe(event.data, request);
  }
  let value = UNSENDABLE[field];
  if (verb === "argument") value = (await fsm.load())[field];
  if (verb === "invalid") value = /^\d{16,}$/.test(json) ? BigInt(json) : JSON.parse(json);
  await fsm.echo({ value: { [field]: value } });
  return {};
}

const client = await connect({ timeoutMs: 120_000 });
for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify(await run(client, JSON.parse(line))));
  } catch (error) {
    if (!(error instanceof CoracleError)) throw error;
    console.log(JSON.stringify({ error: error.message }));
  }
}
client.close();
