//! A bank that transfers money to the fsm behind its link `savings`.

use std::collections::BTreeMap;

use coracle_guest::messages::{Answer, json};
use coracle_guest::{Refusal, methods};

methods! {
    pub struct Bank { accounts: BTreeMap<String, u64> }

    impl Bank {
        #[command]
        fn open(&mut self, id: String) {
            self.accounts.entry(id).or_default();
        }

        #[command]
        fn deposit(&mut self, id: String, amount: u64) -> Result<u64, Refusal> {
            let balance = self.accounts.get_mut(&id).ok_or("no such account")?;
            *balance = balance.checked_add(amount).ok_or("too much money")?;
            Ok(*balance)
        }

        #[command]
        fn transfer(&mut self, source: String, target: String, amount: u64, context: &Context) -> Result<(), Refusal> {
            let balance = self.accounts.get_mut(&source).ok_or("no such account")?;
            *balance = balance.checked_sub(amount).ok_or("not enough money")?;
            context.send("savings", "deposit", json!({"id": target, "amount": amount})).bounced("refund", (source, amount));
            Ok(())
        }

        #[timer]
        fn refund(&mut self, source: String, amount: u64, answer: Answer) {
            if answer.is_not_applied() {
                *self.accounts.entry(source).or_default() += amount;
            }
        }

        #[query]
        fn balance(&self, id: String) -> Result<u64, Refusal> {
            Ok(*self.accounts.get(&id).ok_or("no such account")?)
        }

        #[query]
        fn total(&self) -> u64 {
            self.accounts.values().sum()
        }
    }
}
