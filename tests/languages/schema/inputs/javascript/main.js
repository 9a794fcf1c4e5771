// A migration that reads the data named by the setting `input`. ../../README.md explains the markers.
import { Integer, Table, config } from "./coracle.js";

const SCHEMA = 1;
const Row = { value: Number, time: Number };
let [copiedFee, copiedValue] = [];

export default class Shop {
  static commands = { add: {}, change: {} };
  static queries = { rows: { gives: [Row] }, expected: { gives: Number } };
  static formerFields = {
    fee(fee) {
      if (config("input") === "copy") copiedFee = fee;
      if (config("input") === "global") globalThis.globalFee = fee;
      return { fee };
    },
  };

  fee = 0;
  constant = 7;
  #discount = 0;
  // in 2: salt = Math.random() + Date.now();
  users = new Table(Integer, Row, { version: SCHEMA, migrate: () => ({ value: Math.random(), time: Date.now() }) });
  orders = new Table(Integer, Row, {
    version: SCHEMA,
    migrate: () => ({
      value: config("input") === "constant" ? this.constant + this.units.get(0) : this.expected(),
      time: Date.now(),
    }),
  });
  rates = new Table(Integer, Integer);
  units = new Table(Integer, Integer);

  add() {
    for (let count = 0; count < 50; count++) this.orders.set(this.orders.size, { value: 0, time: 0 });
    this.users.set(0, { value: 0, time: 0 });
    this.units.set(0, 1);
  }

  change() {
    if (SCHEMA > 1) return;
    if (config("input") === "table") this.rates.set(0, (this.rates.get(0) ?? 0) + 1);
    else if (config("input") === "private") this.#discount++;
    else this.fee++;
  }

  rows() {
    return [...this.orders.values()];
  }

  expected() {
    return {
      constant: () => 8,
      table: () => this.rates.get(0) ?? 0,
      state: () => this.fee,
      copy: () => copiedFee,
      global: () => globalThis.globalFee,
      // The check for copied random values cannot see a copy that is made only once.
      rare: () => (copiedValue ??= this.users.get(0).value),
      private: () => this.#discount,
      default: () => this.salt,
      timestamp: () => this.users.get(0).time,
      random: () => this.users.get(0).value + Math.random(),
    }[config("input")]();
  }
}
