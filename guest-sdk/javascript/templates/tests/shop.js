import { expect, test } from "vitest";
import { answer, Harness, respond, sent } from "../coracle/testing.js";
import Shop from "../main.js";

test("an order gives its stock back unless it is paid", () => {
  const shop = new Harness(Shop);
  shop.restock({ item: "tea", count: 5 });
  const id = shop.reserve({ customer: "ann", item: "tea", count: 2 });
  shop.reserve({ customer: "ann", item: "tea", count: 3 });
  expect(() => shop.reserve({ customer: "bob", item: "tea", count: 1 })).toThrow("not enough in stock");

  shop.pay({ id });
  shop.advance(900);
  expect(shop.available({ item: "tea" })).toBe(3);
  expect(shop.orders_of({ customer: "ann" })).toEqual([{ id, customer: "ann", item: "tea", count: 2, paid: true }]);
});

// The test simulates the webhook. In a cluster, configure it with `coracle fsm link`: see `checkout`.
test("a checkout follows the answer of billing", () => {
  const shop = new Harness(Shop);
  const order = { customer: "ann", item: "tea", count: 1 };
  shop.restock({ item: "tea", count: 3 });
  for (let n = 0; n < 3; n++) shop.checkout({ id: shop.reserve(order) });
  expect(sent(shop)[0]).toEqual({ link: "billing", method: "charge", arguments: { order: 1, ...order } });

  respond(shop, "billing", 200);
  respond(shop, "billing", 402, "card declined");
  answer(shop, "billing", "unknown");
  shop.advance(900);
  const events = shop.takeEvents().map(({ topic, data }) => `${topic} ${data}`);
  expect(events).toEqual(["paid 1", "declined 2", "unsettled 3", "expired 2"]);
  expect(shop.state.charging).toEqual([3]);
});
