//! Stores the accounts in a table. Each balance is the sum of several padded rows, so most of the data is on disk.
//!
//! The second version adds a field and replaces the index, so upgrades and code rollbacks convert the table. Balances
//! are read through the index, so a lost row or index entry shows up as lost money.

use coracle_guest::Table;
use serde::{Deserialize, Serialize};

use crate::{Balances, Bank};

const INDEX: &str = if cfg!(feature = "second") {
    "account,slot"
} else {
    "account"
};

/// The number of rows per account, chosen so that the table exceeds the smallest `store.flush_bytes`.
const ROWS_PER_ACCOUNT: usize = 16;
const ROW_BYTES: usize = 384;

pub(crate) type Shares = Table<(usize, usize), Share>;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Share {
    account: usize,
    slot: usize,
    amount: i64,
    padding: String,
    #[cfg(feature = "second")]
    last_change: Option<i64>,
}

impl Bank {
    pub(crate) fn balances(&self) -> Balances {
        let mut balances = Balances::default();
        for (_, share) in self.accounts.iter().index(INDEX) {
            balances[share.account] += share.amount;
        }
        balances
    }

    pub(crate) fn add(&mut self, account: usize, amount: i64) {
        let slot = self.journal.len() % ROWS_PER_ACCOUNT;
        let key = (account, slot);
        let sum = amount + self.accounts.get(&key).map_or(0, |share| share.amount);
        if sum == 0 {
            self.accounts.remove(&key);
        } else {
            let share = Share {
                account,
                slot,
                amount: sum,
                padding: " ".repeat(ROW_BYTES),
                #[cfg(feature = "second")]
                last_change: Some(amount),
            };
            self.accounts.insert(key, share);
        }
    }
}
