// Notes what the kit makes of each step.

import { readFileSync, writeFileSync } from "node:fs";
import { test } from "vitest";
import { Refusal, Wait } from "../coracle.js";
import { BadCall, Harness, Network, Trap, respond, sent } from "../coracle/testing.js";
import Machine from "../main.js";

async function ignoreFailedCallback(action) {
  try {
    await action();
  } catch (error) {
    if (![Refusal, Wait, Trap].some((Class) => error instanceof Class)) throw error;
  }
}

async function deliver(machines) {
  const network = new Network(machines);
  network.link("main", "peer", "peer");
  // A failed callback interrupts the delivery.
  while (sent(machines.main).some(({ link }) => link === "peer")) await ignoreFailedCallback(() => network.deliver());
}

async function upgrade(machines, name, version) {
  const path = version === 1 ? "../main.js" : "../second.js";
  const { default: Next } = await import(path);
  try {
    machines[name] = new Harness(Next, { from: machines[name] });
    return "upgraded";
  } catch (error) {
    return { refused: error.message };
  }
}

async function outcome(machines, step) {
  const name = step.on ?? "main";
  const harness = machines[name];
  if (step.upgrade) return upgrade(machines, name, step.upgrade);
  if (step.deliver) await deliver(machines);
  if (step.respond) await ignoreFailedCallback(() => respond(harness, "hook", step.respond, step.body));
  if (step.deliver || step.respond) return { backlog: sent(harness).length };
  harness.caller = step.as ?? "test";
  try {
    const plain = ["apply", "query"].find((it) => it in step);
    if (plain) return { result: String(harness.call(plain, step[plain])) };
    if (!("advance" in step)) return { result: await harness.call(step.call ?? step.ask, step.with) };
    harness.advance(step.advance);
  } catch (error) {
    if (error instanceof Refusal) return { refused: error.message };
    if (error instanceof Wait) return { wait: error.topic };
    if (!(error instanceof BadCall || error instanceof Trap)) throw error;
    if (!("advance" in step)) return error instanceof Trap ? "trap" : "bad call";
  }
  const dormant = harness.timers.filter((it) => it.dormant).length;
  return { events: harness.takeEvents().map(({ topic, data }) => [topic, data]), pending: harness.timers.length - dormant, dormant };
}

test("cases", { timeout: 0 }, async () => {
  const seen = [];
  for (const { config, steps } of JSON.parse(readFileSync("cases.json", "utf8"))) {
    const machines = { main: new Harness(Machine, { config }), peer: new Harness(Machine, { config }) };
    const outcomes = [];
    for (const step of steps) outcomes.push(await outcome(machines, step));
    seen.push(outcomes);
  }
  writeFileSync("seen.json", JSON.stringify(seen));
});
