//! The two clocks of a machine.
#![allow(
    unsafe_code,
    reason = "the standard library has no clock that counts a suspend"
)]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_driver::fsm::Clocks;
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

/// Through the C library like the other clocks of this process, so that what fakes one can fake all.
fn since_boot() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: it writes to `time` and nowhere else.
    let failed = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    assert_eq!(failed, 0, "invariant: Linux has this clock since 2.6.39");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
