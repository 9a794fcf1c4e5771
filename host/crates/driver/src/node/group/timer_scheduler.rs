//! Decides when a leader proposes an entry that fires its fsm's timers.
//!
//! Only one such entry is in flight at a time, followed by a pause. If anything else was proposed meanwhile, the pause
//! is at least as long as the entry took. Timers therefore use at most half of a busy fsm's time, however often they
//! reschedule themselves.

use std::time::Duration;

use coracle_proto::{Index, Instant};

/// The maximum interval between checks of the next timer against the wall clock, which may jump.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum pause after a slow entry. The delay may be due to a leader change or a slow disk rather than the timers.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The factor by which the pause is shortened if the fsm is otherwise idle.
const IDLE_PAUSE_DIVISOR: u32 = 8;

/// How far timers may lag before any is reordered. One round adds at most this much lag, so that a leader stall alone
/// reorders no timer.
const TOLERATED_LAG: Duration = Duration::from_secs(2);

/// When the next timer is due, and whether an entry for it may be proposed.
#[derive(Debug, Default)]
pub(super) struct TimerScheduler {
    /// The wall-clock time of the next timer, as last reported by the worker.
    due: Option<u64>,
    /// The entry in flight, and when it was proposed.
    proposed: Option<(Index, Instant)>,
    paused_until: Instant,
    /// When to ask [`should_fire`](Self::should_fire) again.
    deadline: Option<Instant>,
    /// When this leader last fired timers, and when the first of them was due.
    last_round: Option<(Instant, u64)>,
    /// The lag that the timers have accumulated since they last kept up with the clock.
    lag: Duration,
    /// Whether the last round adds to `lag`. A backlog that sets no further overdue timers drains by itself.
    has_chained: bool,
}

impl TimerScheduler {
    pub(super) fn set(&mut self, now: Instant, due: Option<u64>) {
        self.due = due;
        self.schedule_check(now);
    }

    /// Forgets the entry in flight, which may be lost. No timer fires until `held_until`, so that clients can first
    /// renew the leases that they could not renew during the election.
    pub(super) fn on_leader_changed(&mut self, held_until: Instant) {
        (self.proposed, self.paused_until) = (None, held_until);
        self.last_round = None;
        self.schedule_check(held_until);
    }

    /// Ends the pause after an election, for a new fsm that has no leases to renew.
    pub(super) fn release(&mut self, now: Instant) {
        self.paused_until = now;
    }

    pub(super) fn is_due(&self, time: u64) -> bool {
        self.due.is_some_and(|due| due <= time)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Returns true if an entry stamped with `time` should be proposed. Advances an expired deadline either way.
    pub(super) fn should_fire(&mut self, now: Instant, time: u64, interval: Duration) -> bool {
        let Some(due) = self
            .due
            .filter(|_| self.deadline.is_some_and(|at| at <= now))
        else {
            return false;
        };
        let left = Duration::from_nanos(due.saturating_sub(time));
        // If the proposal is refused, it is tried again.
        let pause = if left.is_zero() { interval * 10 } else { left };
        self.schedule_check(now + pause.min(MAX_CHECK_INTERVAL));
        left.is_zero()
    }

    /// Returns the minimum step, in nanoseconds, for an entry with the timestamp `time`.
    ///
    /// When one timer sets another that is already overdue, the *step* is the difference between their due times. A
    /// chain of tiny steps never catches up with the clock, and would starve other timers. Timers with less than the
    /// minimum step therefore fire after the others. The minimum is the accumulated lag beyond `TOLERATED_LAG`, so
    /// chains that do catch up keep their order.
    pub(super) fn least_step(&self, now: Instant, time: u64) -> u64 {
        let lag = self.lag_at(now, time);
        lag.saturating_sub(TOLERATED_LAG).as_nanos() as u64
    }

    /// Returns the accumulated lag: the time spent firing chained timers, minus how far their due times have advanced.
    fn lag_at(&self, now: Instant, time: u64) -> Duration {
        let due = self.due.unwrap_or(time);
        let lag = self.last_round.map(|(then, previous_due)| {
            let took = now.since(then).min(TOLERATED_LAG);
            let accumulated = self.lag
                + if self.has_chained {
                    took
                } else {
                    Duration::ZERO
                };
            accumulated.saturating_sub(Duration::from_nanos(due.saturating_sub(previous_due)))
        });
        let late = Duration::from_nanos(time.saturating_sub(due));
        lag.unwrap_or_default().min(late)
    }

    /// Records that a timer in the last round set an overdue timer that kept its order.
    pub(super) fn chained(&mut self) {
        self.has_chained = true;
    }

    pub(super) fn proposed(&mut self, now: Instant, time: u64, index: Index) {
        self.lag = self.lag_at(now, time);
        (self.last_round, self.has_chained) = (Some((now, self.due.unwrap_or(time))), false);
        (self.proposed, self.deadline) = (Some((index, now)), None);
    }

    /// Records that the worker has applied up to `index`. `has_other_work` is true if further entries or commands are
    /// waiting.
    pub(super) fn on_applied(
        &mut self,
        now: Instant,
        index: Index,
        has_other_work: bool,
        interval: Duration,
    ) {
        if let Some((at, since)) = self.proposed.take_if(|(at, _)| *at <= index) {
            let took = now.since(since).min(MAX_PAUSE);
            let pause = if has_other_work || at < index {
                took
            } else {
                took / IDLE_PAUSE_DIVISOR
            };
            self.paused_until = (since + interval).max(now + pause);
            self.schedule_check(now);
        }
    }

    fn schedule_check(&mut self, at: Instant) {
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
        let mut timer_scheduler = TimerScheduler::default();
        timer_scheduler.set(at(0), Some(700 * MS));
        assert!(!timer_scheduler.should_fire(at(0), 0, INTERVAL));
        assert_eq!(timer_scheduler.deadline(), Some(at(700)));
        assert!(timer_scheduler.should_fire(at(700), 700 * MS, INTERVAL));
    }

    #[test]
    fn timers_that_are_always_due_get_half_of_the_time() {
        let mut timer_scheduler = TimerScheduler::default();
        timer_scheduler.set(at(0), Some(1));
        assert!(timer_scheduler.should_fire(at(0), MS, INTERVAL));
        timer_scheduler.proposed(at(0), 0, 9);
        timer_scheduler.set(at(30), Some(2));
        assert!(!timer_scheduler.should_fire(at(30), 30 * MS, INTERVAL));
        timer_scheduler.on_applied(at(30), 9, true, INTERVAL);
        assert_eq!(timer_scheduler.deadline(), Some(at(60)));
    }

    #[test]
    fn they_get_more_of_an_fsm_that_nobody_else_wants_but_keep_their_rate() {
        for (took, applied, next) in [(40, 9, 45), (1, 9, 5), (40, 10, 80)] {
            let mut timer_scheduler = TimerScheduler::default();
            timer_scheduler.set(at(0), Some(1));
            timer_scheduler.proposed(at(0), 0, 9);
            timer_scheduler.on_applied(at(took), applied, false, INTERVAL);
            assert_eq!(timer_scheduler.deadline(), Some(at(next)));
        }
    }

    /// Returns the minimum step of each round in milliseconds, an hour after the first timer was due. A round is given
    /// as its start time and the due time of its first timer.
    fn least_steps(rounds: &[(u64, u64)], chains: bool) -> Vec<u64> {
        let mut timer_scheduler = TimerScheduler::default();
        let round = |&(now, due): &(u64, u64)| {
            timer_scheduler.set(at(now), Some(due * MS));
            let time = (3_600_000 + now) * MS;
            let least_step = timer_scheduler.least_step(at(now), time) / MS;
            timer_scheduler.proposed(at(now), time, 9);
            timer_scheduler.has_chained = chains;
            least_step
        };
        rounds.iter().map(round).collect()
    }

    #[test]
    fn timers_that_catch_up_keep_their_places_also_if_the_leader_stalls() {
        let rounds = [(0, 0), (10, 1000), (60_000, 1000), (60_010, 2000)];
        assert_eq!(least_steps(&rounds, true), [0; 4]);
    }

    #[test]
    fn timers_that_lose_on_the_clock_need_ever_longer_steps() {
        let rounds = [(0, 0), (1500, 10), (3000, 20), (4500, 30), (4600, 9000)];
        assert_eq!(least_steps(&rounds, true), [0, 0, 980, 2470, 0]);
        assert_eq!(least_steps(&rounds, false), [0; 5], "a mere backlog");
    }

    #[test]
    fn a_new_leader_holds_what_is_overdue() {
        let mut timer_scheduler = TimerScheduler::default();
        timer_scheduler.on_leader_changed(at(1000));
        timer_scheduler.set(at(10), Some(1));
        assert!(!timer_scheduler.should_fire(at(999), 999 * MS, INTERVAL));
        assert!(timer_scheduler.should_fire(at(1000), 1000 * MS, INTERVAL));
    }
}
