// Runs the machine in the test kit for hosts.py.

import { stdin } from "node:process";
import { createInterface } from "node:readline";
import { parseExact } from "./coracle/bare.js";
import { Harness, Network } from "./coracle/testing.js";
import Values from "./main.js";

/** @type {(key: string, value: unknown) => unknown} */
function exactNumbers(_, value) {
  if (typeof value === "bigint") return JSON.rawJSON(String(value));
  return typeof value === "number" && Math.abs(value) >= 2 ** 53 ? JSON.rawJSON(value.toExponential()) : value;
}

const harness = new Harness(Values);
const network = new Network({ sender: harness, receiver: new Harness(Values) });
network.link("sender", "javascript", "receiver");

for await (const line of createInterface({ input: stdin })) {
  const [method] = line.split(" ", 1);
  const outcome = {};
  try {
    outcome.result = harness.call(method, parseExact(line.slice(method.length)));
    network.deliver();
    harness.advance(0);
  } catch (error) {
    outcome.error = String(error);
  }
  const events = harness.takeEvents().map(({ topic, data }) => [topic, data]);
  console.log(JSON.stringify({ ...outcome, events, timers: harness.timers.length }, exactNumbers));
}
