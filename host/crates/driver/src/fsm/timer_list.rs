//! Lists the timers of an fsm in pages, for operators.

use std::ops::Bound;

use bytes::Bytes;
use coracle_contract::timer_call;

use super::timers::{FiringOrder, Timers};

/// A timer's position in the firing order. A page resumes after such a position, even if that timer is gone.
pub type TimerPosition = [u64; 3];

/// A timer that is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTimer {
    pub position: TimerPosition,
    /// Nanoseconds since the Unix epoch.
    pub due: u64,
    /// The method and its arguments.
    pub command: Bytes,
    /// Whether the timer does not fire, which includes a refused timer.
    pub is_dormant: bool,
    /// Whether the timer's method has refused or waited.
    pub is_refused: bool,
    /// Whether the timer is dormant because it has failed, and not because it waits for queue space.
    pub is_broken: bool,
}

/// Returns at most `limit` timers that follow `after`, in firing order.
pub(super) fn list(
    timers: &Timers,
    after: Option<TimerPosition>,
    limit: usize,
) -> Vec<ListedTimer> {
    let after = after.map(|[ready, due, number]| FiringOrder::new(ready, due, number));
    let range = (
        after.map_or(Bound::Unbounded, Bound::Excluded),
        Bound::Unbounded,
    );
    let mut page = Vec::new();
    for is_dormant in [false, true] {
        let first = timers.by_place(is_dormant).range(range).take(limit);
        page.extend(first.map(|(place, command)| (*place, command, is_dormant, false)));
    }
    let refused = timers.refused_within(range).take(limit);
    page.extend(refused.map(|(place, command, _)| (place, command, true, true)));
    page.sort_unstable();
    page.truncate(limit);
    let listed = page
        .into_iter()
        .map(|(place, command, is_dormant, is_refused)| ListedTimer {
            position: [place.ready, place.due, place.number],
            due: place.due,
            command: command.slice_ref(timer_call(command)),
            is_dormant,
            is_refused,
            is_broken: timers.is_broken(command),
        });
    listed.collect()
}
