//! Throttles snapshot writing when it competes with commands for a processor.
//!
//! A low priority is not enough: a command passes through several threads, and each may have to wait for a saver's time
//! slice to end. Linux's idle scheduling policy avoids that, but a thread cannot leave it again, and a busy guest could
//! starve the thread while it holds a lock.
//!
//! A *saver* writes an *image* (a copy of a plugin instance's memory) to a snapshot file in the background.

use std::time::{Duration, Instant};

use coracle_proto::Index;

use super::pool::processor_time;

/// The processor time between pauses. It exceeds a time slice, so that contention becomes measurable.
const WORK_SLICE: Duration = Duration::from_millis(4);

/// The slowdown factor of a saver under contention. Three savers then use about 5% of two processors.
const SLOWDOWN_FACTOR: u32 = 32;

/// The maximum length of a pause, because the worker may start waiting for the file meanwhile.
const MAX_PAUSE: Duration = Duration::from_millis(125);

/// The pace of one saver while it writes one file.
#[derive(Debug)]
pub(crate) struct SnapshotThrottle {
    /// The start of the current stretch of work between two pauses, in elapsed time and in this thread's processor
    /// time.
    began: (Instant, Duration),
    /// The fsm's applied index at the end of the last stretch.
    applied: Index,
    /// True if the saver had to wait for a processor in the last stretch.
    was_contended: bool,
}

impl SnapshotThrottle {
    pub(crate) fn begin(applied: Index) -> Self {
        Self {
            began: (Instant::now(), processor_time()),
            applied,
            was_contended: false,
        }
    }

    /// Sleeps if a pause is due. `applied` returns the fsm's applied index.
    pub(crate) fn throttle(&mut self, applied: impl FnOnce() -> Index) {
        let took = self.began.0.elapsed();
        if took < WORK_SLICE {
            return;
        }
        let cpu_time = processor_time().saturating_sub(self.began.1);
        if cpu_time >= WORK_SLICE {
            std::thread::sleep(self.pause(cpu_time, took, applied()));
            self.began = (Instant::now(), processor_time());
        }
    }

    /// Runs a blocking `wait`, and excludes its duration from the measurement of contention.
    pub(crate) fn exclude_wait<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        let (since, result) = (Instant::now(), wait());
        self.began.0 += since.elapsed();
        result
    }

    /// Returns the pause after a stretch. Throttling ends only after two uncontended stretches, because one may be
    /// chance.
    fn pause(&mut self, cpu_time: Duration, took: Duration, applied: Index) -> Duration {
        let is_contended = took > cpu_time + cpu_time / 4;
        let was_contended = std::mem::replace(&mut self.was_contended, is_contended);
        let is_busy = std::mem::replace(&mut self.applied, applied) != applied;
        match is_busy && (is_contended || was_contended) {
            true => (cpu_time * SLOWDOWN_FACTOR)
                .saturating_sub(took)
                .min(MAX_PAUSE),
            false => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pause after each 4 ms work slice, given its elapsed milliseconds and its applied index.
    fn pauses(stretches: &[(u64, Index)]) -> Vec<u128> {
        let mut pace = SnapshotThrottle::begin(0);
        let pause = |&(took, applied)| pace.pause(WORK_SLICE, Duration::from_millis(took), applied);
        stretches
            .iter()
            .map(pause)
            .map(|pause| pause.as_millis())
            .collect()
    }

    #[test]
    fn a_saver_pauses_only_while_its_fsm_is_busy_and_processors_are_short() {
        assert_eq!(pauses(&[(4, 1), (4, 2)]), [0, 0], "it has its own");
        assert_eq!(pauses(&[(9, 0), (9, 0)]), [0, 0], "no commands come");
        assert_eq!(pauses(&[(9, 1), (4, 2), (4, 3)]), [119, 124, 0]);
    }

    #[test]
    fn a_saver_that_gets_hardly_any_time_does_not_pause_too() {
        assert_eq!(pauses(&[(128, 1), (500, 2)]), [0, 0]);
    }
}
