//! The accounts in a table. Each is the sum of several padded rows, so that most of the money is on disk at any time.

use coracle_guest::store;

use crate::{Balances, Bank};

const TABLE: &str = "accounts";

/// All rows together are larger than the smallest `store.flush_bytes`.
const ROWS_PER_ACCOUNT: usize = 16;
const ROW_BYTES: usize = 384;

fn amount_of(value: &[u8]) -> i64 {
    i64::from_le_bytes(*value.first_chunk().expect("a row begins with its amount"))
}

impl Bank {
    pub(crate) fn balances(&self) -> Balances {
        let mut balances = Balances::default();
        for row in store::scan(TABLE, b"", b"", false, u32::MAX) {
            balances[usize::from(row.key[0])] += amount_of(&row.value);
        }
        balances
    }

    pub(crate) fn add(&mut self, account: usize, amount: i64) {
        let key = [account as u8, (self.journal.len() % ROWS_PER_ACCOUNT) as u8];
        let sum = amount + store::get(TABLE, &key).map_or(0, |row| amount_of(&row.value));
        if sum == 0 {
            store::remove(TABLE, &key);
        } else {
            let mut value = sum.to_le_bytes().to_vec();
            value.resize(ROW_BYTES, 0);
            store::put(TABLE, &key, 1, &value);
        }
    }
}
