//! A machine for tests of what a node must get right around a plugin: callers, the order of timers, and queries that write.
//!
//! It can take the state of `counter` over, which never asks who calls.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_guest::methods;

/// Outside the state, since the SDK lets no query change that. To the host it is all the same memory.
static SCRIBBLES: Mutex<Vec<u8>> = Mutex::new(Vec::new());

fn scribbles() -> MutexGuard<'static, Vec<u8>> {
    SCRIBBLES.lock().unwrap_or_else(PoisonError::into_inner)
}

methods! {
    pub struct Meter {
        total: u64,
        bill: Vec<String>,
    }

    impl Meter {
        /// Begins a new bill, with a charge after each period and a close after five and a half.
        #[command]
        fn rent(&mut self, period_ms: u32, context: &Context) -> u32 {
            let period = Duration::from_millis(period_ms.into());
            self.bill.clear();
            context.after(period, "charge", [period_ms]);
            context.after(period * 11 / 2, "close", [period_ms]);
            period_ms
        }

        #[timer]
        fn charge(&mut self, period_ms: u32, context: &Context) {
            self.bill.push("charge".into());
            let due = context.due().expect("only timers call it");
            context.at(due + u64::from(period_ms) * 1_000_000, "charge", [period_ms]);
        }

        #[timer]
        fn close(&mut self, period_ms: u32, context: &Context) {
            self.bill.push("close".into());
            context.cancel("charge", [period_ms]);
        }

        /// The timers that have fired since `rent`.
        #[query]
        fn bill(&self) -> Vec<String> {
            self.bill.clone()
        }

        /// Answers who calls.
        #[command]
        fn whoami(&mut self, context: &Context) -> Option<String> {
            context.caller()
        }

        /// Answers who asks.
        #[query]
        fn asker(&self, context: &Context) -> Option<String> {
            context.caller()
        }

        /// Writes so many bytes, which no query should, and then traps if it is told to.
        #[query]
        fn scribble(&self, bytes: usize, trap: bool = false) {
            scribbles().extend(std::iter::repeat_n(1, bytes));
            assert!(!trap, "scribble was told to trap");
        }

        /// Adds 1 to the total, and 1 for each byte that queries have written. Answers the total.
        #[command]
        fn count_up(&mut self) -> u64 {
            self.total += 1 + scribbles().len() as u64;
            self.total
        }

        /// The total.
        #[query]
        fn total(&self) -> u64 {
            self.total
        }
    }
}
