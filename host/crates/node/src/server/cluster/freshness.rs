//! Bounds the staleness of each local replica, using the monotonic clock.
//!
//! A *read point* is a commit index at which the leader confirmed its leadership (Raft's read index).

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::fsm;
use coracle_proto::{GroupId, Index, Instant};

use crate::server::clock::Clock;

/// The newest confirmed read point of each group.
#[derive(Debug)]
pub(crate) struct Freshness {
    clock: Clock,
    points: Mutex<fsm::Freshness>,
}

impl Freshness {
    /// Creates a tracker with no confirmed read points.
    pub(crate) fn start() -> Self {
        Self {
            clock: Clock::start(),
            points: Mutex::default(),
        }
    }

    /// Returns the current time. Read it before sending a request to the leader.
    pub(crate) fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Records that a leader confirmed `index`, for a request sent no earlier than `requested_at`.
    pub(crate) fn confirmed(&self, group: GroupId, index: Index, requested_at: Instant) {
        self.points().confirmed(group, index, requested_at);
    }

    /// Returns the maximum age of the state at index `applied`, if known.
    pub(crate) fn age(&self, group: GroupId, applied: Index) -> Option<Duration> {
        self.points().age(group, applied, self.now())
    }

    /// Discards the state of a group that is no longer hosted here.
    pub(crate) fn forget(&self, group: GroupId) {
        self.points().forget(group);
    }

    fn points(&self) -> MutexGuard<'_, fsm::Freshness> {
        self.points.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
