//! A version of `teller` without callbacks, for tests of upgrades that would leave pending answers undeliverable.

#[path = "../../teller/src/state.rs"]
mod state;

use std::collections::BTreeMap;

use coracle_guest::{Refusal, Value};

use state::Books;
pub use state::Teller;

coracle_guest::methods! {
    impl Teller {
        #[command]
        fn open(&mut self, id: String, amount: u64 = 0) {
            self.accounts.entry(id).or_insert(amount);
        }

        #[command]
        fn deposit(&mut self, id: String, amount: u64) -> Result<u64, Refusal> {
            *self.accounts.get_mut(&id).ok_or("no such account")? += amount;
            self.balance(id)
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
    }
}
