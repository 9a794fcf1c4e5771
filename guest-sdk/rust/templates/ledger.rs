//! A ledger of accounts. A payment without a payer is a deposit, and a payment without a payee is a withdrawal.

use std::collections::BTreeMap;

use coracle_guest::machine;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Ledger {
    accounts: BTreeMap<String, u64>,
}

#[derive(Deserialize)]
struct Payment {
    payer: Option<String>,
    payee: Option<String>,
    amount: u64,
}

machine! {
    impl Ledger {
        fn apply(&mut self, payment: Payment) -> Result<(), String> {
            let Payment { payer, payee, amount } = payment;
            if payer.is_none() && payee.is_none() {
                return Err("somebody pays, or is paid".into());
            }
            if amount == 0 {
                return Err("an amount is more than nothing".into());
            }
            let paid = payee.as_ref().map_or(0, |payee| self.balance(payee));
            paid.checked_add(amount).ok_or("that is too much money")?;
            if let Some(payer) = payer {
                let has = self.balance(&payer);
                let rest = has.checked_sub(amount).ok_or_else(|| format!("{payer} has {has}, not {amount}"))?;
                self.accounts.insert(payer, rest);
            }
            if let Some(payee) = payee {
                *self.accounts.entry(payee).or_default() += amount;
            }
            Ok(())
        }

        fn query(&self, account: String) -> Result<u64, String> {
            Ok(self.balance(&account))
        }

        fn balance(&self, account: &str) -> u64 {
            self.accounts.get(account).copied().unwrap_or(0)
        }
    }
}
