//! Distinguishes new entries, which are charged to the tenant, from those applied during replay or catch-up.
//!
//! A *worker* applies one group's committed log entries to its state machine. A *turn* is one batch of that work.

use std::time::{Duration, Instant};

/// The maximum age of a charged entry, measured when its worker became busy.
const MAX_CHARGED_AGE: Duration = Duration::from_secs(10);

/// The idle time that ends a worker's busy period.
const IDLE_GAP: Duration = Duration::from_secs(1);

/// The start and end of a worker's latest busy period.
#[derive(Debug, Default)]
pub(super) struct Busy(Option<(Instant, Instant)>);

impl Busy {
    /// Records a turn, and returns the age up to which its last entry is charged.
    ///
    /// Entries age while they run or wait in the queue, so a fixed threshold would make the slowest entries free.
    pub(super) fn record_turn(&mut self, began: Instant, ended: Instant) -> Duration {
        let since = match self.0 {
            Some((since, until)) if began.saturating_duration_since(until) < IDLE_GAP => since,
            _ => began,
        };
        self.0 = Some((since, ended));
        MAX_CHARGED_AGE + ended.saturating_duration_since(since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_counts_however_long_it_has_run_or_waited_for_others() {
        let (mut busy, start) = (Busy::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut oldest = |began, ended| busy.record_turn(at(began), at(ended)).as_secs();
        assert_eq!(oldest(0, 30), 40);
        assert_eq!(oldest(30, 60), 70);
        assert_eq!(oldest(600, 600), 10, "it catches up after a break");
    }
}
