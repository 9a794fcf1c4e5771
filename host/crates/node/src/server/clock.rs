//! The system's monotonic clock and wall clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_driver::fsm::Clocks;
use coracle_os::since_boot;
use coracle_proto::Instant;

/// A monotonic clock for timers and leases. It keeps running during system suspend, as the other nodes' timers do.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clock {
    origin: Duration,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self {
            origin: since_boot(),
        }
    }

    pub(super) fn now(&self) -> Instant {
        Instant(nanos(since_boot().saturating_sub(self.origin)))
    }

    /// Reads both clocks. The wall clock may be wrong, so code that needs the date uses [`Time`](super::time::Time).
    pub(super) fn both(&self) -> Clocks {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        Clocks {
            monotonic: self.now(),
            wall: wall.map_or(0, nanos),
        }
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
