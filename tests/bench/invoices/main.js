// The methods of the `shop` template, on rows with nested records, decimals, dates and enums.

import { after, emit, Integer, oneOf, Refusal, Table } from "./coracle.js";

/** A non-negative amount with two decimal places. It is stored as text, like the class of a decimal library. */
class Decimal {
  /** @param {number} cents */
  constructor(cents) {
    this.cents = cents;
  }

  /** @param {string} text */
  static parse(text) {
    return new Decimal(Number(text.replace(".", "")));
  }

  toString() {
    const fraction = this.cents % 100;
    return `${(this.cents - fraction) / 100}${fraction < 10 ? ".0" : "."}${fraction}`;
  }
}

const Stock = { count: Integer, price: Decimal };
const Status = oneOf("open", "paid");
const Address = { street: String, city: String, country: String };
const Line = { item: String, count: Integer, price: Decimal };
const Invoice = {
  id: Integer,
  customer: String,
  status: Status,
  issued: Date,
  due: Date,
  address: Address,
  lines: [Line],
  total: Decimal,
};

const MAX_PAGE = 100;
const SECONDS_TO_PAY = 900;
const DAYS_UNTIL_DUE = 30;
const MILLISECONDS_PER_DAY = 86_400_000;

export default class Invoices {
  static stateClasses = { Decimal: { class: Decimal, save: String, load: Decimal.parse } };
  static commands = {
    restock: { takes: { item: String, count: Integer }, gives: Integer },
    reserve: {
      takes: { customer: String, item: String, count: Integer, "seconds?": Number },
      gives: Integer,
    },
  };
  static queries = {
    available: { takes: { item: String }, gives: Integer },
    orders_of: { takes: { customer: String, "after?": Integer, "limit?": Integer }, gives: [Invoice] },
  };
  static timers = { expire: { takes: { id: Integer } } };
  static events = { expired: Integer };

  stock = new Table(String, Stock);
  invoices = new Table(Integer, Invoice, { indexes: ["customer"] });
  last = 0;

  /** @param {{ item: string, count: number }} args */
  restock({ item, count }) {
    if (count <= 0) throw new Refusal("count must be positive");
    const total = this.available({ item }) + count;
    this.stock.set(item, { count: total, price: Decimal.parse("19.99") });
    return total;
  }

  /** @param {{ customer: string, item: string, count: number, seconds?: number }} args */
  reserve({ customer, item, count, seconds = SECONDS_TO_PAY }) {
    if (count <= 0) throw new Refusal("count must be positive");
    const stock = this.stock.get(item);
    if (!stock || stock.count < count) throw new Refusal("not enough in stock");
    stock.count -= count;
    const id = ++this.last;
    const issued = new Date();
    const today = Math.floor(issued.getTime() / MILLISECONDS_PER_DAY);
    const lines = [
      { item, count, price: stock.price },
      { item: "shipping", count: 1, price: Decimal.parse("4.50") },
    ];
    this.invoices.set(id, {
      id,
      customer,
      status: "open",
      issued,
      due: new Date((today + DAYS_UNTIL_DUE) * MILLISECONDS_PER_DAY),
      address: { street: "1 Harbour Road", city: "Cardigan", country: "GB" },
      lines,
      total: new Decimal(lines.reduce((sum, line) => sum + line.count * line.price.cents, 0)),
    });
    after(seconds, "expire", { id });
    return id;
  }

  /** @param {{ id: number }} args */
  expire({ id }) {
    const invoice = this.invoices.get(id);
    if (!invoice || invoice.status === "paid") return;
    this.invoices.delete(id);
    this.restock(invoice.lines[0]);
    emit("expired", id);
  }

  /** @param {{ item: string }} args */
  available({ item }) {
    return this.stock.get(item)?.count ?? 0;
  }

  /** @param {{ customer: string, after?: number, limit?: number }} args */
  orders_of({ customer, after, limit = 20 }) {
    return [...this.invoices.by("customer", customer).values({ after, limit: Math.min(limit, MAX_PAGE) })];
  }
}
