import { after, Answer, cancel, emit, Integer, Refusal, send, Table, type Wanted } from "./coracle.js";

const Stock = { count: Integer };
const Order = { id: Integer, customer: String, item: String, count: Integer, paid: Boolean };

/** The maximum number of orders in one page. */
const MAX_PAGE = 100;

const SECONDS_TO_PAY = 900;

/** A shop that keeps its stock and orders in tables. An order that is not paid in time releases its stock. */
export default class Shop {
  static commands = {
    restock: { takes: { item: String, count: Integer }, gives: Integer },
    reserve: { takes: { customer: String, item: String, count: Integer, "seconds?": Number }, gives: Integer },
    checkout: { takes: { id: Integer } },
    pay: { takes: { id: Integer } },
  };
  static queries = {
    available: { takes: { item: String }, gives: Integer },
    orders_of: { takes: { customer: String, "after?": Integer, "limit?": Integer }, gives: [Order] },
    latest: { takes: { "limit?": Integer }, gives: [Order] },
    stats: { gives: { items: Integer, orders: Integer } },
  };
  static timers = { expire: { takes: { id: Integer } }, charged: { takes: { id: Integer, answer: Answer } } };
  static events = { paid: Integer, expired: Integer, declined: Integer, unsettled: Integer };

  stock = new Table(String, Stock);
  orders = new Table(Integer, Order, { indexes: ["customer"] });
  last = 0;
  charging: number[] = [];

  /** Adds to the stock of an item and returns the new count. */
  restock({ item, count }: { item: string; count: number }): number {
    if (count <= 0) throw new Refusal("count must be positive");
    const total = this.available({ item }) + count;
    this.stock.set(item, { count: total });
    return total;
  }

  /** Reserves items for `seconds` and returns the id of the new order. */
  reserve({ customer, item, count, seconds = SECONDS_TO_PAY }: Wanted<typeof Shop.commands.reserve.takes>): number {
    if (count <= 0) throw new Refusal("count must be positive");
    const stock = this.stock.get(item);
    if (!stock || stock.count < count) throw new Refusal("not enough in stock");
    stock.count -= count;
    const id = ++this.last;
    this.orders.set(id, { id, customer, item, count, paid: false });
    after(seconds, "expire", { id });
    return id;
  }

  /** Requests payment for an order. The order does not expire while the request is pending. */
  checkout({ id }: { id: number }): void {
    const order = this.orders.get(id);
    if (!order) throw new Refusal("no such order");
    if (order.paid) throw new Refusal("already paid");
    if (this.charging.includes(id)) throw new Refusal("already being charged");
    cancel("expire", { id });
    this.charging.push(id);
    const { customer, item, count } = order;
    // This needs a hook: `coracle dev --hook billing`, or `coracle fsm link shop billing --url URL --secret-file FILE`.
    send("billing", "charge", { order: id, customer, item, count }, { then: ["charged", { id }] });
  }

  /** Handles the billing webhook's answer to a charge. */
  charged({ id, answer }: { id: number; answer: Answer }): void {
    const order = this.orders.get(id);
    if (!order || order.paid) return;
    if (answer.ok) {
      this.pay({ id });
    } else if (answer.notApplied) {
      this.charging = this.charging.filter((other) => other !== id);
      after(SECONDS_TO_PAY, "expire", { id });
      emit("declined", id);
    } else {
      // The customer may have been charged. An operator must check, and call `pay` if so.
      emit("unsettled", id);
    }
  }

  /** Marks an order as paid. */
  pay({ id }: { id: number }): void {
    const order = this.orders.get(id);
    if (!order) throw new Refusal("no such order");
    if (order.paid) throw new Refusal("already paid");
    order.paid = true;
    this.charging = this.charging.filter((other) => other !== id);
    cancel("expire", { id });
    emit("paid", id);
  }

  /** Deletes an unpaid order and returns its items to the stock. */
  expire({ id }: { id: number }): void {
    const order = this.orders.get(id);
    if (!order || order.paid) return;
    this.orders.delete(id);
    this.restock(order);
    emit("expired", id);
  }

  /** Returns the quantity of an item that can be reserved. */
  available({ item }: { item: string }): number {
    return this.stock.get(item)?.count ?? 0;
  }

  /** Returns a customer's orders, oldest first. For the next page, pass the last id as `after`. */
  orders_of({ customer, after, limit = 20 }: Wanted<typeof Shop.queries.orders_of.takes>): Wanted<typeof Order>[] {
    return [...this.orders.by("customer", customer).values({ after, limit: Math.min(limit, MAX_PAGE) })];
  }

  /** Returns the newest orders. */
  latest({ limit = 20 }: { limit?: number }): Wanted<typeof Order>[] {
    return [...this.orders.values({ reverse: true, limit: Math.min(limit, MAX_PAGE) })];
  }

  /** Returns the number of items and orders. */
  stats(): { items: number; orders: number } {
    return { items: this.stock.size, orders: this.orders.size };
  }
}
