//! Accounts that only their owner can debit. The caller's access token identifies the account, so a command cannot
//! impersonate another owner.
//!
//! | command | result | refused if |
//! |---|---|---|
//! | `issue OWNER AMOUNT` | the balance of OWNER | the caller is not the token named by the `bank` setting |
//! | `pay OWNER AMOUNT` | the caller's remaining balance | the caller has insufficient funds |
//! | `balance` (a query) | the caller's balance | |
//!
//! Owners are token names, as shown by `coracle token list`.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufRead, Write};
use std::str::FromStr;

use coracle_guest::{Environment, Error, Malformed, StateMachine, Text, state};

/// The token that may issue money if the `bank` setting is absent.
const DEFAULT_BANK: &str = "admin";

/// The balance of each owner.
#[derive(Debug, Default)]
pub struct Ledger {
    balances: BTreeMap<String, u64>,
}

#[derive(Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Command {
    Issue { to: String, amount: u64 },
    Pay { to: String, amount: u64 },
}

impl FromStr for Command {
    type Err = &'static str;

    fn from_str(line: &str) -> Result<Self, &'static str> {
        let usage = "issue OWNER AMOUNT | pay OWNER AMOUNT";
        let words: Vec<&str> = line.split(' ').collect();
        let &[verb, to, amount] = words.as_slice() else {
            return Err(usage);
        };
        let (to, amount) = (to.to_owned(), amount.parse().map_err(|_| usage)?);
        match verb {
            "issue" => Ok(Self::Issue { to, amount }),
            "pay" => Ok(Self::Pay { to, amount }),
            _ => Err(usage),
        }
    }
}

/// The reason for refusing a command or query.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The caller is unknown, because the command was logged before the fsm began to record callers.
    Nobody,
    /// The named caller tried to issue money, but is not the bank.
    NoBank(String),
    /// The payer has insufficient funds. Contains the payer's balance.
    NotEnough(u64),
    /// The recipient's balance would overflow.
    TooMuch,
    /// The command or query cannot be parsed.
    Malformed(Malformed),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nobody => f.write_str("nobody knows who gives this command"),
            Self::NoBank(caller) => write!(f, "{caller} is not the bank"),
            Self::NotEnough(balance) => write!(f, "not enough: the balance is {balance}"),
            Self::TooMuch => f.write_str("an account cannot hold so much"),
            Self::Malformed(error) => error.fmt(f),
        }
    }
}

impl From<Malformed> for Refusal {
    fn from(error: Malformed) -> Self {
        Self::Malformed(error)
    }
}

impl StateMachine for Ledger {
    const NAME: &'static str = "ledger";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    type Format = Text;
    type Command<'a> = Command;
    type Query<'a> = String;
    type Reply = u64;
    type Answer = u64;
    type Refusal = Refusal;

    fn init(_: &Environment) -> Result<Self, Error> {
        Ok(Self::default())
    }

    fn apply(&mut self, environment: &Environment, command: Command) -> Result<u64, Refusal> {
        let caller = environment.caller().ok_or(Refusal::Nobody)?;
        match command {
            Command::Issue { to, amount } => {
                let bank = environment.config("bank");
                if caller != bank.as_deref().unwrap_or(DEFAULT_BANK) {
                    return Err(Refusal::NoBank(caller));
                }
                self.credit(to, amount)
            }
            Command::Pay { to, amount } => {
                let balance = self.balance(&caller);
                let remaining = balance.checked_sub(amount);
                let remaining = remaining.ok_or(Refusal::NotEnough(balance))?;
                if to != caller {
                    self.credit(to, amount)?;
                    self.balances.insert(caller.clone(), remaining);
                }
                Ok(self.balance(&caller))
            }
        }
    }

    fn query(&self, environment: &Environment, query: String) -> Result<u64, Refusal> {
        if query != "balance" {
            return Err(Malformed::new("want `balance`").into());
        }
        let caller = environment.caller().ok_or(Refusal::Nobody)?;
        Ok(self.balance(&caller))
    }

    fn snapshot(&self, _: &Environment, sink: &mut impl Write) -> Result<(), Error> {
        state::save(&self.balances, sink)
    }

    fn restore(_: &Environment, source: &mut impl BufRead) -> Result<Self, Error> {
        let balances = state::load(source)?;
        Ok(Self { balances })
    }
}

impl Ledger {
    fn balance(&self, owner: &str) -> u64 {
        self.balances.get(owner).copied().unwrap_or_default()
    }

    fn credit(&mut self, owner: String, amount: u64) -> Result<u64, Refusal> {
        let balance = self.balance(&owner).checked_add(amount);
        let balance = balance.ok_or(Refusal::TooMuch)?;
        self.balances.insert(owner, balance);
        Ok(balance)
    }
}

coracle_guest::export!(Ledger);

#[cfg(test)]
mod tests {
    use coracle_guest::TestHost;

    use super::*;

    /// Returns a ledger in which Alice has a balance of 100.
    fn host() -> TestHost<Ledger> {
        let mut host = TestHost::<Ledger>::new().unwrap();
        assert_eq!(
            host.apply_as("admin", "issue alice 100"),
            Ok(b"100".to_vec())
        );
        host
    }

    #[test]
    fn only_the_owner_pays_from_an_account() {
        let mut host = host();
        assert_eq!(host.apply_as("alice", "pay bob 30"), Ok(b"70".to_vec()));
        assert!(host.apply_as("bob", "pay bob2 31").is_err());
        assert_eq!(host.apply_as("bob", "pay alice 5"), Ok(b"25".to_vec()));
        assert_eq!(host.apply_as("alice", "pay alice 5"), Ok(b"75".to_vec()));
        assert!(host.apply("pay bob 1").is_err(), "nobody is known");
    }

    #[test]
    fn only_the_bank_issues_money() {
        let mut host = host();
        let refused = host.apply_as("alice", "issue alice 1");
        assert_eq!(refused, Err(b"alice is not the bank".to_vec()));
        let environment = Environment::test().with_config("bank", "alice");
        let mut own = TestHost::<Ledger>::with(environment).unwrap();
        own.apply_as("alice", "issue alice 1").unwrap();
        assert!(own.apply_as("admin", "issue alice 1").is_err());
    }

    #[test]
    fn everybody_sees_his_own_balance() {
        let mut host = host();
        assert_eq!(host.query_as("alice", "balance"), Ok(b"100".to_vec()));
        assert_eq!(host.query_as("bob", "balance"), Ok(b"0".to_vec()));
        let saved = host.snapshot().unwrap();
        let mut restored = TestHost::<Ledger>::restore(&saved).unwrap();
        assert_eq!(restored.query_as("alice", "balance"), Ok(b"100".to_vec()));
    }

    #[test]
    fn what_is_too_much_or_no_command_changes_nothing() {
        let mut host = host();
        for command in [
            "issue alice 18446744073709551615",
            "issue alice",
            "pay bob -1",
            "take alice 1",
        ] {
            assert!(host.apply_as("admin", command).is_err(), "{command}");
        }
        assert_eq!(host.query_as("alice", "balance"), Ok(b"100".to_vec()));
    }
}
