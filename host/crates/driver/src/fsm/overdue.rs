//! Orders the timers that other timers set in the past. They fire in the same entry, by due time.
//!
//! A timer that sets itself again in tiny steps would starve all later timers. Such a timer is queued after all due
//! timers instead, like a timer that a command sets in the past.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_contract::{Effect, method_of};

use super::effects::Change;
use super::options::TIMER_RESOLUTION;
use super::timers::FiringOrder;

/// The overdue timers of one entry that have not fired yet.
#[derive(Debug)]
pub(super) struct OverdueTimers {
    /// The time of the entry.
    time: u64,
    /// How much later than the timer that set it a timer must be due, in order to be sorted by due time. `None` if the
    /// entry predates this ordering.
    least_step: Option<u64>,
    queue: BTreeMap<FiringOrder, Bytes>,
    places: BTreeMap<Bytes, FiringOrder>,
    timers_set: u64,
}

impl OverdueTimers {
    pub(super) fn new(time: u64, least_step: Option<u64>) -> Self {
        Self {
            time,
            least_step,
            queue: BTreeMap::new(),
            places: BTreeMap::new(),
            timers_set: 0,
        }
    }

    /// Pops the first overdue timer if it precedes `next`, the next regular timer. `next` wins ties, since it was set
    /// earlier.
    pub(super) fn pop_before(&mut self, next: Option<FiringOrder>) -> Option<(Bytes, FiringOrder)> {
        let is_first = |place: &FiringOrder| {
            next.is_none_or(|to| (place.ready, place.due) < (to.ready, to.due))
        };
        let first = self
            .queue
            .first_entry()
            .filter(|entry| is_first(entry.key()))?;
        let (place, command) = first.remove_entry();
        self.places.remove(&command);
        debug_assert_eq!(
            self.queue.len(),
            self.places.len(),
            "every overdue timer must be indexed exactly once"
        );
        Some((command, place))
    }

    /// Processes the effects of a fired timer, and returns the additional changes for the timer table.
    pub(super) fn take(&mut self, setter: (&[u8], FiringOrder), effects: &[Effect]) -> Vec<Change> {
        let mut changes = BTreeMap::new();
        for effect in effects {
            let (Effect::Set { command, .. } | Effect::Cancel { command }) = effect else {
                continue;
            };
            if let Some(place) = self.places.remove(command) {
                self.queue.remove(&place);
                changes.remove(command);
            }
            if let Effect::Set { due, .. } = *effect
                && self.is_ordered_by_due_time(setter, command, due)
            {
                self.timers_set += 1;
                let place = FiringOrder::new(due.max(setter.1.ready), due, self.timers_set);
                self.queue.insert(place, command.clone());
                self.places.insert(command.clone(), place);
                changes.insert(command.clone(), place.ready);
            }
        }
        let change = |(command, ready)| Change::Overdue { command, ready };
        changes.into_iter().map(change).collect()
    }

    /// Returns true if a timer that `setter` has set is overdue, and is due far enough after `setter` to fire in this
    /// entry.
    fn is_ordered_by_due_time(
        &self,
        (setter, setter_place): (&[u8], FiringOrder),
        command: &[u8],
        due: u64,
    ) -> bool {
        let Some(mut least_step) = self.least_step else {
            return false;
        };
        if method_of(setter) == method_of(command) {
            least_step = least_step.max(TIMER_RESOLUTION);
        }
        due.saturating_add(TIMER_RESOLUTION) <= self.time
            && due.saturating_sub(setter_place.due) >= least_step
    }
}
