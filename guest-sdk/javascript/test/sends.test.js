// Sending messages, taking their answers, and the harness's part in both.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Answer, Integer, Refusal, Wait, after, caller, send } from "../coracle.js";
import { Harness, Network, answer, respond, sent, setQueueFull } from "../coracle/testing.js";
import { hosted } from "./wire.js";

class Bank {
  static commands = {
    transfer: { takes: { id: String, amount: Integer } },
    deposit: { takes: { id: String, amount: Integer } },
    post: { takes: { given: Object } },
    forged: { takes: { answer: Answer } },
    echo: {},
    later: {},
  };
  static timers = { refund: { takes: { amount: Integer, answer: Answer } }, note: { takes: { answer: Answer } }, deaf: {} };
  static queries = { peek: {} };
  money = 10;
  isClosed = false;
  answers = [];

  transfer({ id, amount }) {
    send("savings", "deposit", { id, amount, memo: undefined }, { bounced: ["refund", { amount }] });
    if (amount > this.money) throw new Refusal("not enough money");
    this.money -= amount;
  }
  async deposit({ id, amount }) {
    if (id !== "ann") throw { late: new Wait("opened"), bug: new Error() }[id] ?? new Refusal("no such account");
    this.money += amount;
    return caller();
  }
  refund({ amount, answer }) {
    if (this.isClosed) throw new Refusal("closed");
    if (answer.notApplied) this.money += amount;
  }
  post({ given }) {
    send(...given);
  }
  note({ answer }) {
    this.answers.push(answer);
  }
  echo() {
    send("savings", "echo");
  }
  later() {
    after(1, "echo");
  }
  peek() {
    this.echo();
  }
  forged() {}
  deaf() {}
}

function joined(bank, other = new Harness(Bank)) {
  const network = new Network({ bank, other });
  network.link("bank", "savings", "other");
  network.link("other", "savings", "bank");
  return network;
}

const ask = (bank, id, method = "deposit") => bank.post({ given: ["savings", method, { id, amount: 1 }, { then: "note" }] });

test("a message waits for a full queue unless the links form a cycle", () => {
  const [bank, other] = [new Harness(Bank), new Harness(Bank)];
  const chain = new Network({ bank, other });
  chain.link("bank", "savings", "other");
  setQueueFull(other, "savings");
  bank.echo();
  assert.deepEqual([chain.deliver(), sent(bank).length], [0, 1]);
  assert.deepEqual([joined(bank, other).deliver(), sent(other).length], [1, 0]);
  bank.echo();
  chain.deliver();
  setQueueFull(other, "savings", false);
  assert.deepEqual([chain.deliver(), sent(other).length], [1, 1]);
});

test("a full queue undoes commands and holds timers", () => {
  const bank = new Harness(Bank);
  setQueueFull(bank, "savings");
  assert.throws(() => bank.transfer({ id: "ann", amount: 2 }), { topic: "coracle/links/savings" });
  bank.later();
  bank.advance(1);
  assert.deepEqual([bank.state.money, bank.timers[0].dormant, sent(bank)], [10, true, []]);
  setQueueFull(bank, "savings", false);
  bank.advance(0);
  assert.deepEqual([bank.timers, sent(bank).length], [[], 1]);
});

test("the bytes are those of the contract, whatever was sent before", () => {
  const { apply } = hosted(Bank);
  assert.deepEqual(apply("echo", 'transfer {"id":"é","amount":1}', 'transfer {"id":"é","amount":11}'), [
    [0, "null", ["send", "savings", "echo {}"]],
    [0, "null", ["send", "savings", 'deposit {"amount":1,"id":"é"}', 1, 'refund {"amount":1}']],
    [129, "not enough money"],
  ]);
  for (const json of ['{"a":1,"b":"x"}', '{"A":[0.5],"b":null}', '{"10":1,"9":2}', "{}", `{"a":"${"x".repeat(200)}"}`]) {
    const args = Object.fromEntries(Object.entries(JSON.parse(json)).reverse());
    const [[, , effect]] = apply(`post ${JSON.stringify({ given: ["a", "b", args, { then: "note" }] })}`);
    assert.deepEqual(effect, ["send", "a", `b ${json}`, 2, "note {}"]);
  }
});

test("any result and unknown members are taken", () => {
  const { fire, machine } = hosted(Bank);
  fire('note { "answer":{"outcome":"ok","new":1,"result":[18446744073709551615,1e300,{"~#ref":1}]}}');
  assert.deepEqual(machine.answers[0].result, [2n ** 64n - 1n, 1e300, { "~#ref": 1 }]);
});

test("a transfer arrives or is refunded after a restore", async () => {
  const [from, other] = [new Harness(Bank), new Harness(Bank)];
  from.transfer({ id: "ann", amount: 3 });
  from.transfer({ id: "bob", amount: 4 });
  assert.throws(() => from.transfer({ id: "ann", amount: 5 }), Refusal);
  class Deaf extends Bank {
    static timers = {};
  }
  assert.throws(() => new Harness(Deaf, { from }), /pending for refund/);
  const bank = new Harness(Bank, { from });
  assert.equal(await joined(bank, other).deliver(), 2);
  assert.deepEqual([bank.state.money, other.state.money, sent(bank), sent(from).length], [7, 13, [], 2]);
});

test("outcomes are those of a node", async () => {
  const from = new Harness(Bank);
  for (const id of ["ann", "bob", "late", "bug"]) ask(from, id);
  ask(from, "ann", "peek");
  await joined(from).deliver();
  const told = new Harness(Bank, { from }).state.answers.map((it) => `${it.outcome} ${it.result ?? it.reason.slice(0, 7)}`);
  assert.deepEqual(told, ["ok fsm:bank", "refused no such", "refused not yet", "failed the rec", "refused bad cal"]);
});

test("a status decides the outcome", () => {
  const bank = new Harness(Bank);
  for (const [status, body] of [[200, "[1]"], [402, "no"], [429, "[".repeat(200) + "]".repeat(200)], [500, "x".repeat(70_000)]]) {
    ask(bank, "ann");
    respond(bank, "savings", status, body);
  }
  const told = bank.state.answers.map((it) => `${it.outcome} ${Answer.json(it)} ${it.truncated}`);
  assert.deepEqual(told, ["ok 1 false", "refused undefined false", "unknown undefined false", "unknown undefined true"]);
  assert.throws(() => answer(bank, "savings"), /no message is pending/);
});

test("refused answers stay", () => {
  let bank = new Harness(Bank);
  bank.state.isClosed = true;
  for (const outcome of ["failed", "failed", "unknown"]) {
    bank.transfer({ id: "ann", amount: 2 });
    assert.throws(() => answer(bank, "savings", outcome), Refusal);
  }
  for (const dormant of [[true, true, true], []]) {
    bank = new Harness(Bank, { from: bank });
    bank.advance(0);
    assert.deepEqual(bank.timers.map((it) => it.dormant), dormant);
    bank.state.isClosed = false;
  }
  assert.equal(bank.state.money, 8);
});

test("mistakes are bugs at the send", () => {
  const bank = new Harness(Bank);
  const fails = (message, ...given) => assert.throws(() => bank.post({ given }), { name: "Trap", message });
  for (const then of ["forged", "deaf", "none", null]) fails(/cannot receive an answer/, "a", "b", {}, { then });
  for (const args of [{}, { amount: "5" }, { amount: 5, more: 1 }]) fails(/the callback refund/, "a", "b", {}, { then: ["refund", args] });
  fails(/omit that argument/, "a", "b", {}, { then: ["note", { answer: { outcome: "ok" } }] });
  fails(/not both/, "a", "b", {}, { then: "note", bounced: "note" });
  fails(/not `bounce`/, "a", "b", {}, { bounce: "note" });
  fails(/not a valid link name/, "a b", "b");
  fails(/cannot call/, "a", "b {}");
  fails(/expected an object/, "a", "b", [1]);
  fails(/in parts/, "a", "b", { text: "é".repeat(128 << 10) });
  assert.throws(() => bank.peek(), /can call send/);
});

test("a circle ends at the limit", () => {
  const bank = new Harness(Bank);
  bank.echo();
  assert.throws(() => joined(bank).deliver(9), /after 9 messages/);
});

test("an answer that is no text leaves the message waiting", () => {
  const bank = new Harness(Bank);
  ask(bank, "ann");
  assert.throws(() => respond(bank, "savings", 200, { receipt: 1 }), /body .* JSON.stringify/);
  assert.throws(() => answer(bank, "savings", "refused", { reason: [1] }), /reason .* string/);
  assert.equal(sent(bank).length, 1);
});

test("a second copy of the SDK names the remedy", async () => {
  await assert.rejects(import("../coracle/classes.js?copy"), /two copies .* alias/);
});
