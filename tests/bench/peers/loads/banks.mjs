// Banks as virtual objects of Restate, served on the port that the argument names.

import { createServer } from "node:http2";
import { createEndpointHandler, object, TerminalError } from "@restatedev/restate-sdk";

// The SDK needs this, and Node.js 20 lacks it.
if (!Object.hasOwn(Promise, "withResolvers")) {
  const withResolvers = () => {
    const made = {};
    return Object.assign(made, { promise: new Promise((resolve, reject) => Object.assign(made, { resolve, reject })) });
  };
  Object.assign(Promise, { withResolvers });
}

/** @typedef {import("@restatedev/restate-sdk").ObjectContext<{ balance: number }>} Context */
/** @type {import("@restatedev/restate-sdk").VirtualObjectDefinition<"bank", { deposit: typeof deposit }>} */
const BANK = { name: "bank" };

/** @param {Context} context */
async function total(context) {
  return (await context.get("balance")) ?? 0;
}

/** @param {Context} context @param {number} amount */
async function deposit(context, amount) {
  const balance = (await total(context)) + amount;
  if (balance < 0) throw new TerminalError("not enough money");
  context.set("balance", balance);
  return balance;
}

/** The sender learns the outcome, and is locked until then. @param {Context} context @param {number} amount */
async function calls(context, amount) {
  await deposit(context, -amount);
  await context.objectClient(BANK, "savings").deposit(amount);
}

/** The sender goes on at once, and learns nothing. @param {Context} context @param {number} amount */
async function sends(context, amount) {
  await deposit(context, -amount);
  context.objectSendClient(BANK, "savings").deposit(amount);
}

const services = [object({ name: BANK.name, handlers: { total, deposit, calls, sends } })];
createServer(createEndpointHandler({ services })).listen(Number(process.argv[2]), "127.0.0.1");
