//! A plugin for tests of caller identity, timer order and queries that write to memory.
//!
//! An fsm can be upgraded to this plugin from `counter`, which does not use the caller's identity.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_guest::methods;

/// The bytes that queries have written. This is a global because the SDK gives queries read-only access to the state.
/// The host treats all guest memory alike.
static QUERY_WRITES: Mutex<Vec<u8>> = Mutex::new(Vec::new());

fn query_writes() -> MutexGuard<'static, Vec<u8>> {
    QUERY_WRITES.lock().unwrap_or_else(PoisonError::into_inner)
}

methods! {
    pub struct Meter {
        total: u64,
        bill: Vec<String>,
    }

    impl Meter {
        /// Starts a new bill that is charged after each period and closed after five and a half periods.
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

        /// Returns the names of the timers that have fired since `rent`.
        #[query]
        fn bill(&self) -> Vec<String> {
            self.bill.clone()
        }

        /// Returns the caller of this command.
        #[command]
        fn whoami(&mut self, context: &Context) -> Option<String> {
            context.caller()
        }

        /// Returns the caller of this query.
        #[query]
        fn asker(&self, context: &Context) -> Option<String> {
            context.caller()
        }

        /// Writes `bytes` bytes to memory, which a query must not do. Then traps if `trap` is set.
        #[query]
        fn scribble(&self, bytes: usize, trap: bool = false) {
            query_writes().extend(std::iter::repeat_n(1, bytes));
            assert!(!trap, "scribble was told to trap");
        }

        /// Adds 1 to the total, plus 1 for each byte that queries have written. Returns the total.
        #[command]
        fn count_up(&mut self) -> u64 {
            self.total += 1 + query_writes().len() as u64;
            self.total
        }

        /// Returns the total.
        #[query]
        fn total(&self) -> u64 {
            self.total
        }
    }
}
