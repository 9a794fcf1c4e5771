//! The simulated monotonic clock of a node, which can drift and jump forward.

use coracle_proto::Instant;

/// The denominator of the drift.
const MILLION: i128 = 1_000_000;

/// A monotonic clock with an adjustable rate.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Clock {
    /// The simulated time of the last rate change, in nanoseconds.
    since: u64,
    /// The clock's reading at `since`.
    shown: u64,
    /// The drift in parts per million. A positive value makes the clock fast.
    drift: i64,
}

impl Clock {
    /// A clock that begins at 0 with this drift.
    pub(crate) fn new(drift: i64) -> Self {
        Self {
            drift,
            ..Self::default()
        }
    }

    /// Returns the clock's reading at the simulated time `now`.
    pub(crate) fn at(&self, now: u64) -> Instant {
        let elapsed = i128::from(now.saturating_sub(self.since));
        let shown = elapsed + elapsed * i128::from(self.drift) / MILLION;
        Instant(self.shown + shown.max(0) as u64)
    }

    /// Returns the simulated time at which the clock reaches `deadline`.
    pub(crate) fn when(&self, deadline: Instant) -> u64 {
        let left = i128::from(deadline.0.saturating_sub(self.shown));
        let rate = MILLION + i128::from(self.drift);
        self.since + (left * MILLION / rate) as u64 + 1
    }

    /// Changes the drift from `now` on.
    pub(crate) fn set_drift(&mut self, now: u64, drift: i64) {
        *self = Self {
            since: now,
            shown: self.at(now).0,
            drift,
        };
    }

    /// Moves the clock forward by `by` nanoseconds.
    pub(crate) fn jump(&mut self, now: u64, by: u64) {
        *self = Self {
            since: now,
            shown: self.at(now).0 + by,
            drift: self.drift,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_never_goes_back_and_wakes_when_it_shows_the_deadline() {
        let mut clock = Clock::new(50_000);
        let before = clock.at(1_000_000);
        assert_eq!(before, Instant(1_050_000));
        clock.set_drift(1_000_000, -50_000);
        assert_eq!(clock.at(1_000_000), before);
        clock.jump(2_000_000, 500_000);
        assert_eq!(clock.at(2_000_000), Instant(2_500_000));
        let deadline = Instant(4_000_000);
        let when = clock.when(deadline);
        assert!(clock.at(when) >= deadline && clock.at(when - 10) < deadline);
    }
}
