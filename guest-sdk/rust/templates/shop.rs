//! A shop that stores stock and orders in tables. An order that is not paid in time releases its stock.
//!
//! `checkout` needs a webhook: `coracle fsm link shop billing --url URL --secret-file FILE`.

use coracle_guest::messages::{Answer, json};
use coracle_guest::{Refusal, Table, methods};
use serde::{Deserialize, Serialize};

/// The maximum number of orders per page.
const MAX_PAGE: usize = 100;

/// How long an unpaid order reserves its stock.
const HOLD_SECONDS: f64 = 900.0;

#[derive(Default, Serialize, Deserialize)]
struct Stock {
    count: i64,
}

#[derive(Serialize, Deserialize)]
struct Order {
    id: i64,
    customer: String,
    item: String,
    count: i64,
    paid: bool,
}

#[derive(Serialize, Deserialize)]
struct Stats {
    items: u64,
    orders: u64,
}

methods! {
    pub struct Shop {
        stock: Table<String, Stock>,
        #[index(customer)]
        orders: Table<i64, Order>,
        last: i64,
        /// The orders whose charge is under way, or has an unknown outcome.
        charging: Vec<i64>,
    }

    impl Shop {
        /// Adds to the stock of an item and returns the new quantity.
        #[command]
        fn restock(&mut self, item: String, count: i64) -> Result<i64, Refusal> {
            if count <= 0 {
                return Err("count must be positive".into());
            }
            let stock = self.stock.get_or_insert_with(item, Stock::default);
            stock.count = stock.count.checked_add(count).ok_or("too much in stock")?;
            Ok(stock.count)
        }

        /// Reserves stock for `seconds` and returns the order id.
        #[command]
        fn reserve(&mut self, customer: String, item: String, count: i64, seconds: f64 = HOLD_SECONDS, context: &Context) -> Result<i64, Refusal> {
            if count <= 0 {
                return Err("count must be positive".into());
            }
            let stock = self.stock.get_mut(&item).filter(|stock| stock.count >= count);
            stock.ok_or("not enough in stock")?.count -= count;
            self.last += 1;
            let id = self.last;
            self.orders.insert(id, Order { id, customer, item, count, paid: false });
            context.after(seconds, "expire", [id]);
            Ok(id)
        }

        /// Marks an order as paid.
        #[command]
        fn pay(&mut self, id: i64, context: &Context) -> Result<(), Refusal> {
            let order = self.orders.get_mut(&id).ok_or("no such order")?;
            if order.paid {
                return Err("already paid".into());
            }
            order.paid = true;
            self.charging.retain(|other| *other != id);
            context.cancel("expire", [id]);
            context.emit("paid", id);
            Ok(())
        }

        /// Charges for an order through the `billing` webhook. The order does not expire while the charge is pending.
        #[command]
        fn checkout(&mut self, id: i64, context: &Context) -> Result<(), Refusal> {
            let order = self.orders.get(&id).ok_or("no such order")?;
            if order.paid {
                return Err("already paid".into());
            }
            if self.charging.contains(&id) {
                return Err("already being charged".into());
            }
            self.charging.push(id);
            context.cancel("expire", [id]);
            let charge = json!({"order": id, "customer": order.customer, "item": order.item, "count": order.count});
            context.send("billing", "charge", charge).then("charged", [id]);
            Ok(())
        }

        #[timer]
        fn charged(&mut self, id: i64, answer: Answer, context: &Context) {
            let Some(order) = self.orders.get_mut(&id).filter(|order| !order.paid) else {
                return;
            };
            if answer.is_unknown() {
                // The customer may have been charged. An operator must check, and call `pay` if so.
                return context.emit("unsettled", id);
            }
            self.charging.retain(|other| *other != id);
            if answer.is_ok() {
                order.paid = true;
                context.emit("paid", id);
            } else {
                context.after(HOLD_SECONDS, "expire", [id]);
                context.emit("declined", id);
            }
        }

        #[timer]
        fn expire(&mut self, id: i64, context: &Context) -> Result<(), Refusal> {
            if let Some(order) = self.orders.remove(&id) {
                self.restock(order.item, order.count)?;
                context.emit("expired", id);
            }
            Ok(())
        }

        /// Returns the quantity of an item that can be reserved.
        #[query]
        fn available(&self, item: String) -> i64 {
            self.stock.get(&item).map_or(0, |stock| stock.count)
        }

        /// Returns a page of a customer's orders. `after` is the last id of the previous page.
        #[query]
        fn orders_of(&self, customer: String, after: Option<i64>, limit: usize = 20) -> Vec<Order> {
            self.orders.by("customer", customer).after(after).limit(limit.min(MAX_PAGE)).to_vec()
        }

        /// Returns the newest orders.
        #[query]
        fn latest(&self, limit: usize = 20) -> Vec<Order> {
            self.orders.iter().reverse().limit(limit.min(MAX_PAGE)).to_vec()
        }

        /// Counts the items and orders.
        #[query]
        fn stats(&self) -> Stats {
            Stats { items: self.stock.len(), orders: self.orders.len() }
        }
    }

    events { "paid": i64, "expired": i64, "declined": i64, "unsettled": i64 }
}
