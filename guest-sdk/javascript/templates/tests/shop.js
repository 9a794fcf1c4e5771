import { expect, test } from "vitest";
import { Harness } from "../coracle/testing.js";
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
