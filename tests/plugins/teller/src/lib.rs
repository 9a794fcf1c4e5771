//! A bank that sends messages, for tests of links and webhooks.
//!
//! Settings change its behaviour: `fee` is deducted from each transfer, `bonus` is added to each deposit, and `stamp`
//! is the increment of `mark`. `closed=true` refuses deposits, and `stubborn=true` makes callbacks refuse. An upgrade
//! keeps the settings, so `teller-v2` prefers settings with the prefix `v2_`, such as `v2_fee`.

mod state;

use std::collections::BTreeMap;
use std::str::FromStr;

use coracle_guest::messages::{Answer, Outcome, json};
use coracle_guest::{Context, Refusal, Value};
use serde::Deserialize;

use state::Books;
pub use state::Teller;

/// The maximum number of recent answers that the state keeps.
const MAX_ANSWERS: usize = 256;

fn setting<T: FromStr>(context: &Context, key: &str) -> Option<T> {
    let is_second = env!("CARGO_PKG_NAME") == "teller-v2";
    let own = is_second.then(|| context.config(&format!("v2_{key}")));
    own.flatten().or_else(|| context.config(key))?.parse().ok()
}

coracle_guest::methods! {
    impl Teller {
        #[command]
        fn open(&mut self, id: String, amount: u64 = 0) {
            self.accounts.entry(id).or_insert(amount);
        }

        #[command]
        fn deposit(&mut self, id: String, amount: u64, context: &Context) -> Result<u64, Refusal> {
            if setting(context, "closed") == Some(true) {
                return Err("closed".into());
            }
            *self.accounts.get_mut(&id).ok_or("no such account")? += amount + setting(context, "bonus").unwrap_or(0);
            if context.caller().is_some_and(|caller| caller.starts_with("fsm:")) {
                self.books.received += amount;
            }
            self.count_caller(context);
            self.balance(id)
        }

        #[command]
        fn transfer(&mut self, link: String = "savings".into(), source: String, target: String, amount: u64, context: &Context) -> Result<(), Refusal> {
            self.withdraw(&source, amount)?;
            self.books.sent += amount;
            let rest = amount.saturating_sub(setting(context, "fee").unwrap_or(0));
            context.send(&link, "deposit", json!({"id": target, "amount": rest})).bounced("refund", (source, amount));
            Ok(())
        }

        #[command]
        fn charge(&mut self, link: String = "billing".into(), source: String, amount: u64, context: &Context) -> Result<(), Refusal> {
            self.withdraw(&source, amount)?;
            self.books.charged += amount;
            context.send(&link, "charge", json!({"source": source, "amount": amount})).then("charged", (source, amount));
            Ok(())
        }

        /// Sends an arbitrary call and records its answer.
        #[command]
        fn ask(&mut self, link: String, method: String, arguments: Option<Value>, context: &Context) {
            context.send(&link, &method, arguments).then("note", ());
        }

        /// Sends `fanout` messages that call `relay` with one hop fewer, unless `hops` is zero.
        #[command]
        fn relay(&mut self, link: String, hops: u64, fanout: u32 = 1, context: &Context) {
            self.count_caller(context);
            if let Some(hops) = hops.checked_sub(1) {
                for _ in 0..fanout {
                    context.send(&link, "relay", json!({"link": link, "hops": hops, "fanout": fanout}));
                }
            }
        }

        /// Sets a timer that is due at once and sends one message.
        #[command]
        fn send_later(&mut self, link: String, context: &Context) {
            context.at(context.time(), "flood", (link, 1));
        }

        #[command]
        fn flood(&mut self, link: String, count: u32, bytes: usize = 0, context: &Context) {
            let arguments = json!({"pad": "x".repeat(bytes)});
            for _ in 0..count {
                context.send(&link, "sink", &arguments);
            }
        }

        #[command]
        fn sink(&mut self, _pad: Option<String>, context: &Context) {
            self.count_caller(context);
        }

        /// Changes the state without sending a message.
        #[command]
        fn mark(&mut self, context: &Context) -> u64 {
            self.books.marks += setting(context, "stamp").unwrap_or(1);
            self.books.marks
        }

        #[command]
        fn trap(&mut self) {
            panic!("it was asked to");
        }

        #[command]
        fn be_stubborn(&mut self, on: bool) {
            self.is_stubborn = on;
        }

        #[timer]
        fn refund(&mut self, source: String, amount: u64, answer: Answer, context: &Context) -> Result<(), Refusal> {
            self.charged(source, amount, answer, context)
        }

        #[timer]
        fn charged(&mut self, source: String, amount: u64, answer: Answer, context: &Context) -> Result<(), Refusal> {
            match answer.outcome {
                Outcome::Ok => self.books.spent += amount,
                Outcome::Refused | Outcome::Failed => {
                    self.books.refunded += amount;
                    *self.accounts.entry(source).or_default() += amount;
                }
                _ => self.books.doubtful += amount,
            }
            self.note(answer, context)
        }

        #[timer]
        fn note(&mut self, answer: Answer, context: &Context) -> Result<(), Refusal> {
            if self.is_stubborn || setting(context, "stubborn") == Some(true) {
                return Err("stubborn".into());
            }
            if self.answers.len() == MAX_ANSWERS {
                self.answers.pop_front();
            }
            self.answers.push_back(Value::deserialize(json!({
                "link": answer.link, "id": answer.id, "outcome": answer.outcome, "result": answer.parse_result::<Value>()?,
                "reason": answer.reason, "status": answer.status, "body": answer.body, "truncated": answer.truncated,
            }))?);
            Ok(())
        }

        #[query]
        fn balance(&self, id: String) -> Result<u64, Refusal> {
            Ok(*self.accounts.get(&id).ok_or("no such account")?)
        }

        #[query]
        fn total(&self) -> u64 {
            self.accounts.values().sum()
        }

        #[query]
        fn books(&self) -> Books {
            Books { total: self.total(), ..self.books }
        }

        #[query]
        fn callers(&self) -> BTreeMap<String, u64> {
            self.callers.clone()
        }

        #[query]
        fn answers(&self) -> Vec<Value> {
            self.answers.clone().into()
        }

        fn withdraw(&mut self, id: &str, amount: u64) -> Result<(), Refusal> {
            let balance = self.accounts.get_mut(id).ok_or("no such account")?;
            *balance = balance.checked_sub(amount).ok_or("not enough money")?;
            Ok(())
        }

        fn count_caller(&mut self, context: &Context) {
            *self.callers.entry(context.caller().unwrap_or_default()).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_guest::messages::Network;
    use coracle_guest::testing::{Failure, Harness};

    use super::*;

    #[test]
    fn the_books_tell_where_the_money_is() -> Result<(), Failure> {
        let mut bank = Harness::<Teller>::new();
        bank.call("open", ("ann", 100))?;
        bank.call("transfer", ("bank", "ann", "ann", 1))?;
        bank.call("transfer", ("bank", "ann", "nobody", 2))?;
        bank.call("ask", ("bank", "mark"))?;
        Network::new().join("bank", &mut bank).deliver()?;
        for (amount, status) in [(4, 200), (8, 500)] {
            bank.call("charge", ("billing", "ann", amount))?;
            bank.answer("billing", Answer::response(status, ""))?;
        }
        let mut bank = bank.upgrade::<Teller>().expect("it is restored");
        let books = json!({
            "total": 88, "sent": 3, "received": 1, "refunded": 2, "doubtful": 8, "charged": 12, "spent": 4, "marks": 1,
        });
        assert_eq!(bank.call("books", ())?, books);
        assert_eq!(bank.call("answers", ())?[1]["result"], 1);
        Ok(())
    }
}
