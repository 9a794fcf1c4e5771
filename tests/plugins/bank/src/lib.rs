//! The application that `tests/chaos` runs. Every command and timer moves money, and writes into a journal what the host
//! has shown it. The bank judges nothing and repairs nothing: it takes the same order twice, and believes every timer.

#[cfg(feature = "tables")]
mod accounts;

use std::cell::Cell;
use std::collections::BTreeMap;

use coracle_guest::{Context, Refusal, Wait, methods};
use serde::{Deserialize, Serialize};

/// The account that gets the charges, and holds the money of cheques.
const HOUSE: usize = 0;

/// Between two charges of a subscription, in nanoseconds. Every election takes several.
const PERIOD: u64 = 150_000_000;

/// A subscription is closed after five charges and a half.
const TERM: u64 = 5 * PERIOD + PERIOD / 2;

/// Entries in one answer, which must stay below `reply_bytes`.
const PAGE: usize = 1_000;

/// What each account has gained since the beginning.
type Balances = [i64; 4];

/// An account may lose so much by transfers.
const CREDIT: i64 = 100;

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
        /// When the next timer of each subscription is due, and when its last.
        subscriptions: BTreeMap<String, (u64, u64)>,
        /// The length of the journal when a query first wrote here.
        scribbled_at: Cell<Option<usize>>,
    }

    impl Bank {
        /// Moves money. It looks at the credit only afterwards, so that a refusal has much to undo.
        #[command]
        fn transfer(&mut self, id: String, from: usize, to: usize, amount: i64, context: &Context) -> Result<Entry, Refusal> {
            let entry = self.book("transfer", &id, (from, to, amount), context);
            if self.balances()[from] < -CREDIT {
                self.litter(&id, context);
                return Err("no credit".into());
            }
            Ok(entry)
        }

        /// Begins a transfer, and has a bug.
        #[command]
        fn crash(&mut self, id: String, from: usize, to: usize, amount: i64, context: &Context) {
            self.book("crash", &id, (from, to, amount), context);
            self.litter(&id, context);
            panic!("{id} crashes, as it was asked to");
        }

        /// Has an account charged again and again, until another timer ends that.
        #[command]
        fn subscribe(&mut self, id: String, from: usize, context: &Context) -> Entry {
            let (first, last) = (context.time() + PERIOD, context.time() + TERM);
            context.at(first, "charge", (&id, from));
            context.at(last, "close", (&id, from));
            context.at(first + PERIOD / 2, "bounce", [&id]);
            self.subscriptions.insert(id.clone(), (first, last));
            self.book("subscribe", &id, (from, HOUSE, 0), context)
        }

        #[timer]
        fn charge(&mut self, id: String, from: usize, context: &Context) {
            if let Some((next, last)) = self.subscriptions.get_mut(&id) {
                let due = context.due().unwrap_or_default() + PERIOD;
                context.at(due, "charge", (&id, from));
                *next = due.min(*last);
            }
            self.book("charge", &id, (from, HOUSE, 1), context);
        }

        #[timer]
        fn close(&mut self, id: String, from: usize, context: &Context) {
            context.cancel("charge", (&id, from));
            self.subscriptions.remove(&id);
            self.book("close", &id, (HOUSE, from, 5), context);
        }

        /// A timer that refuses, between others that do not.
        #[timer]
        fn bounce(&mut self, id: String, context: &Context) -> Result<(), Refusal> {
            self.book("bounce", &id, (HOUSE, HOUSE, 0), context);
            self.litter(&id, context);
            Err("bounced".into())
        }

        /// Only what is undone sets this timer.
        #[timer]
        fn stray(&mut self, id: String, context: &Context) {
            self.book("stray", &id, (HOUSE, HOUSE, 0), context);
        }

        /// Writes a cheque. Each has a topic of its own, so that no later event makes up for one that was missed.
        #[command]
        fn send(&mut self, id: String, cheque: String, from: usize, amount: i64, context: &Context) -> Entry {
            context.emit(format!("cheque/{cheque}"), amount);
            *self.cheques.entry(cheque).or_default() += amount;
            self.book("send", &id, (from, HOUSE, amount), context)
        }

        /// Cashes the cheque that has the name of this command, or waits for it.
        #[command(checks_first)]
        fn collect(&mut self, id: String, to: usize, context: &Context) -> Result<Entry, Refusal> {
            let amount = self.cheques.remove(&id).ok_or_else(|| Wait(format!("cheque/{id}")))?;
            Ok(self.book("collect", &id, (HOUSE, to, amount), context))
        }

        /// How things stand. With `scribble` it writes into the state, as no query should.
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

        /// The length of the journal, and a page behind its first so many entries.
        #[query]
        fn journal(&self, after: usize) -> (usize, Vec<Entry>) {
            (self.journal.len(), self.journal.iter().skip(after).take(PAGE).cloned().collect())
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

    /// Makes money and sets a timer, before something that must undo both.
    fn litter(&mut self, id: &str, context: &Context) {
        self.add(HOUSE, 1);
        context.at(context.time(), "stray", [id]);
    }
}
