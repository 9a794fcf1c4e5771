//! The pauses of one outbox relay, which may overlap.
//!
//! An *outbox relay* runs on an fsm's leader and delivers the messages that the fsm has queued. Backups and rollbacks
//! pause it, so that no message is delivered while they read the states.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::Instant;

use crate::server::rpc::FailureKind;

/// The maximum number of concurrent pauses per outbox relay.
const MAX_PAUSES: usize = 64;

/// The expiry time of each pause, by id.
#[derive(Debug, Default)]
pub(super) struct Pauses(BTreeMap<u64, Instant>);

impl Pauses {
    /// Starts a pause, or ends it if `duration` is zero. Returns the time at which the last pause expires.
    pub(super) fn set(
        &mut self,
        now: Instant,
        id: u64,
        duration: Duration,
    ) -> Result<Instant, FailureKind> {
        self.0.retain(|other_id, end| *other_id != id && *end > now);
        if self.0.len() >= MAX_PAUSES {
            return Err(FailureKind::Busy);
        }
        self.0.insert(id, now + duration);
        Ok(self.0.values().copied().fold(now, Ord::max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(7);
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_end_of_one_pause_leaves_the_others() {
        let mut pauses = Pauses::default();
        assert_eq!(pauses.set(NOW, 1, 5 * SECOND), Ok(NOW + 5 * SECOND));
        assert_eq!(pauses.set(NOW, 2, SECOND), Ok(NOW + 5 * SECOND));
        assert_eq!(pauses.set(NOW, 1, Duration::ZERO), Ok(NOW + SECOND));
        assert_eq!(pauses.set(NOW, 2, Duration::ZERO), Ok(NOW));
    }

    #[test]
    fn only_those_that_have_not_run_out_count_toward_the_limit() {
        let mut pauses = Pauses::default();
        for id in 1..=MAX_PAUSES as u64 {
            pauses.set(NOW, id, SECOND).unwrap();
        }
        assert_eq!(pauses.set(NOW, 0, SECOND), Err(FailureKind::Busy));
        assert_eq!(pauses.set(NOW + SECOND, 0, SECOND), Ok(NOW + 2 * SECOND));
    }
}
