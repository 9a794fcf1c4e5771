import { Decimal } from "decimal.js";
import { z } from "zod";

const Command = z.discriminatedUnion("op", [
  z.object({ op: z.literal("order"), price: z.string().regex(/^\d+\.\d\d$/) }),
  z.object({ op: z.literal("cancel"), id: z.coerce.bigint() }),
]);

class Order {
  placed = new Date();
  constructor(public price: Decimal) {}

  withTax() {
    return this.price.times("1.25");
  }
}

export default class Shop {
  static command = Command;
  static stateClasses = { Decimal: { class: Decimal, save: String, load: (text: string) => new Decimal(text) } };

  orders = new Map<bigint, Order>();
  last = 0n;

  async apply(command: z.infer<typeof Command>) {
    if (command.op === "cancel") return this.orders.delete(command.id);
    this.orders.set(++this.last, new Order(new Decimal(command.price)));
    return this.last;
  }

  query() {
    return [...this.orders.values()].map((order) => order.withTax());
  }
}
