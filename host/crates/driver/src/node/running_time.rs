//! Counts the time for which a node has been running, which ages the idempotency keys of the fsms that it leads.

use std::time::Duration;

use coracle_proto::Instant;

/// The longest pause between two turns that counts in full. Group 0 never quiesces, so only a frozen node has longer
/// pauses.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// A monotonic clock that stands still while the node is frozen. A frozen leader would otherwise expire the keys of the
/// retries that it has not read yet.
#[derive(Debug, Default)]
pub(super) struct RunningTime {
    last_turn: Option<Instant>,
    now: Instant,
}

impl RunningTime {
    pub(super) fn on_turn(&mut self, now: Instant) {
        if let Some(last) = self.last_turn.replace(now) {
            self.now = self.now + now.since(last).min(MAX_PAUSE);
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freeze_hardly_counts() {
        let (mut time, second) = (RunningTime::default(), Duration::from_secs(1));
        for seconds in [500, 501, 502, 90_000, 90_001] {
            time.on_turn(Instant::default() + second * seconds);
        }
        assert_eq!(time.now().since(Instant::default()), second * 3 + MAX_PAUSE);
    }
}
