//! The two clocks of a machine.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_driver::fsm::Clocks;
use coracle_os::since_boot;
use coracle_proto::Instant;

/// Monotonic time since it was started, for timers and leases. It goes on while the machine is suspended, as the timers of
/// the other nodes do.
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

    /// With the wall clock, which may be wrong: what goes by the date asks [`Time`](super::time::Time).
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
