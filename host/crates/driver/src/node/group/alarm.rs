//! When a leader has the timers of its fsm fired.
//!
//! One such entry is under way at a time, and the next follows after a pause. If anything was proposed meanwhile, the
//! pause is at least as long as the last one took. So timers have a rate, and never more than half of a busy fsm's time,
//! however often they set themselves again.

use std::time::Duration;

use coracle_proto::{Index, Instant};

/// A leader compares the next timer with the wall clock at least so often, because that clock may jump.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// The pause behind an entry that took long, at most: a change of leaders or a slow disk is not the timers' doing.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// If nothing else wants the fsm, the pause is shorter by this factor.
const HASTE: u32 = 8;

/// When the next timer is due, and whether an entry for it may be proposed.
#[derive(Debug, Default)]
pub(super) struct Alarm {
    /// By the wall clock, as the worker has last said.
    due: Option<u64>,
    /// The entry that is under way, and when it was proposed.
    proposed: Option<(Index, Instant)>,
    paused_until: Instant,
    /// When to ask [`rings`](Self::rings) again.
    deadline: Option<Instant>,
}

impl Alarm {
    pub(super) fn set(&mut self, now: Instant, due: Option<u64>) {
        self.due = due;
        self.look_at(now);
    }

    /// What an earlier leader has proposed may be lost. Nothing rings until `held_until`, so that clients who could not
    /// renew their leases during the election go first.
    pub(super) fn leader_changed(&mut self, held_until: Instant) {
        (self.proposed, self.paused_until) = (None, held_until);
        self.look_at(held_until);
    }

    /// The fsm is only being created, so nobody has anything to renew.
    pub(super) fn release(&mut self, now: Instant) {
        self.paused_until = now;
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Whether an entry is to be proposed, which would have this time. The deadline moves on in any case.
    pub(super) fn rings(&mut self, now: Instant, time: u64, interval: Duration) -> bool {
        let Some(due) = self
            .due
            .filter(|_| self.deadline.is_some_and(|at| at <= now))
        else {
            return false;
        };
        let left = Duration::from_nanos(due.saturating_sub(time));
        // If the proposal is refused, it is tried again.
        let pause = if left.is_zero() { interval * 10 } else { left };
        self.look_at(now + pause.min(LOOK_AGAIN));
        left.is_zero()
    }

    pub(super) fn proposed(&mut self, now: Instant, index: Index) {
        (self.proposed, self.deadline) = (Some((index, now)), None);
    }

    /// The worker has applied everything up to `index`. `is_wanted`: there are entries or commands behind that.
    pub(super) fn reached(
        &mut self,
        now: Instant,
        index: Index,
        is_wanted: bool,
        interval: Duration,
    ) {
        if let Some((at, since)) = self.proposed.take_if(|(at, _)| *at <= index) {
            let took = now.since(since).min(MAX_PAUSE);
            let pause = if is_wanted || at < index {
                took
            } else {
                took / HASTE
            };
            self.paused_until = (since + interval).max(now + pause);
            self.look_at(now);
        }
    }

    fn look_at(&mut self, at: Instant) {
        let is_armed = self.due.is_some() && self.proposed.is_none();
        self.deadline = is_armed.then(|| at.max(self.paused_until));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(5);
    const MS: u64 = 1_000_000;

    fn at(millis: u64) -> Instant {
        Instant::default() + Duration::from_millis(millis)
    }

    #[test]
    fn it_rings_at_its_time_and_not_before() {
        let mut alarm = Alarm::default();
        alarm.set(at(0), Some(700 * MS));
        assert!(!alarm.rings(at(0), 0, INTERVAL));
        assert_eq!(alarm.deadline(), Some(at(700)));
        assert!(alarm.rings(at(700), 700 * MS, INTERVAL));
    }

    #[test]
    fn timers_that_are_always_due_get_half_of_the_time() {
        let mut alarm = Alarm::default();
        alarm.set(at(0), Some(1));
        assert!(alarm.rings(at(0), MS, INTERVAL));
        alarm.proposed(at(0), 9);
        alarm.set(at(30), Some(2));
        assert!(!alarm.rings(at(30), 30 * MS, INTERVAL));
        alarm.reached(at(30), 9, true, INTERVAL);
        assert_eq!(alarm.deadline(), Some(at(60)));
    }

    #[test]
    fn they_get_more_of_an_fsm_that_nobody_else_wants_but_keep_their_rate() {
        for (took, applied, next) in [(40, 9, 45), (1, 9, 5), (40, 10, 80)] {
            let mut alarm = Alarm::default();
            alarm.set(at(0), Some(1));
            alarm.proposed(at(0), 9);
            alarm.reached(at(took), applied, false, INTERVAL);
            assert_eq!(alarm.deadline(), Some(at(next)));
        }
    }

    #[test]
    fn a_new_leader_holds_what_is_overdue() {
        let mut alarm = Alarm::default();
        alarm.leader_changed(at(1000));
        alarm.set(at(10), Some(1));
        assert!(!alarm.rings(at(999), 999 * MS, INTERVAL));
        assert!(alarm.rings(at(1000), 1000 * MS, INTERVAL));
    }
}
