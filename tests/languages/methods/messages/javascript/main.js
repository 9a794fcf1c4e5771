// A bank that transfers money to another one.

import { Answer, emit, Integer, Refusal, send } from "./coracle.js";

export default class Bank {
  static commands = {
    open: { takes: { id: String } },
    deposit: { takes: { id: String, amount: Integer }, gives: Integer },
    transfer: { takes: { source: String, target: String, amount: Integer } },
  };
  static queries = { balance: { takes: { id: String }, gives: Integer }, total: { gives: Integer } };

  /** @type {Map<string, number>} */
  accounts = new Map();

  /** @param {{ id: string }} args */
  open({ id }) {
    if (!this.accounts.has(id)) this.accounts.set(id, 0);
  }

  /** @param {{ id: string, amount: number }} args */
  deposit({ id, amount }) {
    const balance = this.balance({ id }) + amount;
    this.accounts.set(id, balance);
    return balance;
  }

  static timers = { refund: { takes: { source: String, amount: Integer, answer: Answer } } };

  /** @param {{ source: string, target: string, amount: number }} args */
  transfer({ source, target, amount }) {
    const balance = this.balance({ id: source });
    if (amount <= 0 || amount > balance) throw new Refusal("not enough money");
    this.accounts.set(source, balance - amount);
    send("savings", "deposit", { id: target, amount }, { bounced: ["refund", { source, amount }] });
  }

  /** @param {{ source: string, amount: number, answer: Answer }} args */
  refund({ source, amount, answer }) {
    if (answer.notApplied) this.deposit({ id: source, amount });
    else emit("unsettled", { source, amount });
  }

  /** @param {{ id: string }} args */
  balance({ id }) {
    const balance = this.accounts.get(id);
    if (balance === undefined) throw new Refusal("no such account");
    return balance;
  }

  total() {
    return [...this.accounts.values()].reduce((sum, it) => sum + it, 0);
  }
}
