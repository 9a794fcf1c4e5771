//! The application that `tests/chaos` runs. Every command and timer moves money, and records the index, time and caller
//! in a journal. The bank neither deduplicates commands nor validates timers, so that host faults stay visible.

#[cfg(feature = "tables")]
mod accounts;

use std::cell::Cell;
use std::collections::BTreeMap;

use coracle_guest::{Context, Refusal, Wait, methods};
use serde::{Deserialize, Serialize};

/// The account that receives charges and holds the money for uncashed cheques.
const BANK_ACCOUNT: usize = 0;

/// The interval between a subscription's charges, in nanoseconds. An election lasts several intervals.
const PERIOD: u64 = 150_000_000;

/// The lifetime of a subscription, in nanoseconds.
const TERM: u64 = 5 * PERIOD + PERIOD / 2;

/// The maximum number of journal entries per reply, which keeps the reply below `reply_bytes`.
const MAX_PAGE_ENTRIES: usize = 1_000;

/// The balance of each account. All balances start at zero.
type Balances = [i64; 4];

/// The maximum overdraft that a transfer may cause.
const CREDIT_LIMIT: i64 = 100;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    number: usize,
    index: u64,
    time: u64,
    due: Option<u64>,
    caller: Option<String>,
    method: String,
    id: String,
    from: usize,
    to: usize,
    amount: i64,
    balances: Balances,
    scribbled: bool,
}

#[derive(Serialize)]
struct Statement {
    entries: usize,
    balances: Balances,
    next_due: Option<u64>,
    scribbled_at: Option<usize>,
    caller: Option<String>,
    plugin: &'static str,
}

/// Declares the bank with additional fields, because `methods!` supports no `cfg` in a struct that has tables.
macro_rules! bank { ($($fields:tt)*) => { methods! {
    pub struct Bank {
        $($fields)*
        journal: Vec<Entry>,
        cheques: BTreeMap<String, i64>,
        /// The due times of each subscription's next timer and closing timer.
        subscriptions: BTreeMap<String, (u64, u64)>,
        /// The length of the journal when a query first modified the state.
        scribbled_at: Cell<Option<usize>>,
    }

    impl Bank {
        /// Moves money. Checks the credit limit last, so that the host has changes to undo after a refusal.
        #[command]
        fn transfer(&mut self, id: String, from: usize, to: usize, amount: i64, context: &Context) -> Result<Entry, Refusal> {
            let entry = self.book("transfer", &id, (from, to, amount), context);
            if self.balances()[from] < -CREDIT_LIMIT {
                self.make_changes_to_undo(&id, context);
                return Err("no credit".into());
            }
            Ok(entry)
        }

        /// Starts a transfer and then traps.
        #[command]
        fn crash(&mut self, id: String, from: usize, to: usize, amount: i64, context: &Context) {
            self.book("crash", &id, (from, to, amount), context);
            self.make_changes_to_undo(&id, context);
            panic!("{id} crashes, as it was asked to");
        }

        /// Charges an account periodically until the `close` timer fires.
        #[command]
        fn subscribe(&mut self, id: String, from: usize, context: &Context) -> Entry {
            let (first, last) = (context.time() + PERIOD, context.time() + TERM);
            context.at(first, "charge", (&id, from));
            context.at(last, "close", (&id, from));
            context.at(first + PERIOD / 2, "bounce", [&id]);
            self.subscriptions.insert(id.clone(), (first, last));
            self.book("subscribe", &id, (from, BANK_ACCOUNT, 0), context)
        }

        #[timer]
        fn charge(&mut self, id: String, from: usize, context: &Context) {
            if let Some((next, last)) = self.subscriptions.get_mut(&id) {
                let due = context.due().unwrap_or_default() + PERIOD;
                context.at(due, "charge", (&id, from));
                *next = due.min(*last);
            }
            self.book("charge", &id, (from, BANK_ACCOUNT, 1), context);
        }

        #[timer]
        fn close(&mut self, id: String, from: usize, context: &Context) {
            context.cancel("charge", (&id, from));
            self.subscriptions.remove(&id);
            self.book("close", &id, (BANK_ACCOUNT, from, 5), context);
        }

        /// Changes the state and then refuses. Fires between timers that succeed.
        #[timer]
        fn bounce(&mut self, id: String, context: &Context) -> Result<(), Refusal> {
            self.book("bounce", &id, (BANK_ACCOUNT, BANK_ACCOUNT, 0), context);
            self.make_changes_to_undo(&id, context);
            Err("bounced".into())
        }

        /// Must never fire: only calls that the host must undo set this timer.
        #[timer]
        fn stray(&mut self, id: String, context: &Context) {
            self.book("stray", &id, (BANK_ACCOUNT, BANK_ACCOUNT, 0), context);
        }

        /// Writes a cheque. Each cheque has its own topic, so that a later event cannot hide a missed event.
        #[command]
        fn send(&mut self, id: String, cheque: String, from: usize, amount: i64, context: &Context) -> Entry {
            context.emit(format!("cheque/{cheque}"), amount);
            *self.cheques.entry(cheque).or_default() += amount;
            self.book("send", &id, (from, BANK_ACCOUNT, amount), context)
        }

        /// Cashes the cheque named `id`, or waits until that cheque exists.
        #[command]
        fn collect(&mut self, id: String, to: usize, context: &Context) -> Result<Entry, Refusal> {
            let amount = self.cheques.remove(&id).ok_or_else(|| Wait(format!("cheque/{id}")))?;
            Ok(self.book("collect", &id, (BANK_ACCOUNT, to, amount), context))
        }

        /// Returns a summary of the state. With `scribble`, also modifies the state, which a query must not do.
        #[query]
        fn statement(&self, scribble: bool, context: &Context) -> Statement {
            let scribbled_at = self.scribbled_at.get();
            if scribble {
                self.scribbled_at.set(scribbled_at.or(Some(self.journal.len())));
            }
            Statement {
                entries: self.journal.len(),
                balances: self.balances(),
                next_due: self.subscriptions.values().map(|(next, _)| *next).min(),
                scribbled_at,
                caller: context.caller(),
                plugin: env!("CARGO_PKG_NAME").trim_end_matches("-tables"),
            }
        }

        /// Returns the length of the journal, and a page that skips the first `after` entries.
        #[query]
        fn journal(&self, after: usize) -> (usize, Vec<Entry>) {
            (self.journal.len(), self.journal.iter().skip(after).take(MAX_PAGE_ENTRIES).cloned().collect())
        }
    }

    events { "entry": Entry, "cheque/": i64 }
} } }

#[cfg(all(not(feature = "tables"), not(feature = "second")))]
bank! { balances: Balances, }

#[cfg(all(not(feature = "tables"), feature = "second"))]
bank! { balances: Balances, turnover: i64, }

#[cfg(all(feature = "tables", not(feature = "second")))]
bank! { #[index(account)] accounts: accounts::Shares, }

#[cfg(all(feature = "tables", feature = "second"))]
bank! { #[unique(account, slot)] accounts: accounts::Shares, turnover: i64, }

#[cfg(not(feature = "tables"))]
impl Bank {
    fn balances(&self) -> Balances {
        self.balances
    }

    fn add(&mut self, account: usize, amount: i64) {
        self.balances[account] += amount;
    }
}

impl Bank {
    fn book(
        &mut self,
        method: &str,
        id: &str,
        (from, to, amount): (usize, usize, i64),
        context: &Context,
    ) -> Entry {
        self.add(from, -amount);
        self.add(to, amount);
        #[cfg(feature = "second")]
        {
            self.turnover += amount;
        }
        let entry = Entry {
            number: self.journal.len() + 1,
            index: context.index(),
            time: context.time(),
            due: context.due(),
            caller: context.caller(),
            method: method.to_owned(),
            id: id.to_owned(),
            from,
            to,
            amount,
            balances: self.balances(),
            scribbled: self.scribbled_at.get().is_some(),
        };
        context.emit("entry", &entry);
        self.journal.push(entry.clone());
        entry
    }

    /// Creates money and sets a timer. The caller then refuses or traps, so the host must undo both changes.
    fn make_changes_to_undo(&mut self, id: &str, context: &Context) {
        self.add(BANK_ACCOUNT, 1);
        context.at(context.time(), "stray", [id]);
    }
}
