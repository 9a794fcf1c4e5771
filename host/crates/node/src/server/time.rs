//! The node's time source for entries, queries, tokens and certificates, backed by the driver's `Timekeeper`.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_driver::fsm::Clocks;
use coracle_driver::timekeeper::{ClockStatus, Timekeeper};
use coracle_proto::NodeId;
use coracle_transport::Calendar;
use tokio::sync::Notify;

use super::clock::Clock;
use super::freezes::Freezes;
use crate::config::Config;

/// Entries and timers count in nanoseconds, and clients in milliseconds.
pub(super) const NANOS_PER_MILLI: u64 = 1_000_000;

#[derive(Debug)]
pub(super) struct Time {
    clock: Clock,
    keeper: Mutex<Timekeeper>,
    /// Notified when the clock's status changes.
    pub(super) changed: Notify,
    pub(super) freezes: Arc<Freezes>,
}

/// The system clock and the node's effective time, in nanoseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) standing: ClockStatus,
    pub(super) clock: u64,
    pub(super) time: u64,
}

impl Time {
    pub(super) fn new(config: &Config) -> Self {
        let keeper = Timekeeper::new(NodeId(config.node), config.clock.max_offset());
        Self {
            clock: Clock::start(),
            keeper: Mutex::new(keeper),
            changed: Notify::new(),
            freezes: Freezes::new(),
        }
    }

    /// Nanoseconds since the Unix epoch.
    pub(super) fn now(&self) -> u64 {
        self.with(Timekeeper::time)
    }

    /// Returns the seconds since the Unix epoch.
    pub(super) fn seconds(&self) -> u64 {
        self.now() / 1_000_000_000
    }

    pub(super) fn date(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.now())
    }

    pub(super) fn calendar(self: &Arc<Self>) -> Calendar {
        let (time, judged) = (Arc::clone(self), Arc::clone(self));
        let freezes = Arc::clone(&self.freezes);
        Calendar::new(move || time.date())
            .on_lag(move |lag| freezes.note_lag(lag))
            .disputed_while(move || judged.read().standing != ClockStatus::Trusted)
    }

    pub(super) fn read(&self) -> Reading {
        self.with(|keeper, now| Reading {
            time: keeper.time(now),
            standing: keeper.standing(),
            clock: now.wall,
        })
    }

    /// Polls the timekeeper. The clocks are read under its lock, so that it sees the readings in order.
    pub(super) fn with<T>(&self, poll: impl FnOnce(&mut Timekeeper, Clocks) -> T) -> T {
        let mut keeper = self.keeper.lock().unwrap_or_else(PoisonError::into_inner);
        let before = keeper.standing();
        let result = poll(&mut keeper, self.clock.both());
        if keeper.standing() != before {
            self.changed.notify_one();
        }
        result
    }
}

impl Reading {
    /// Returns how far the system clock is ahead of the effective time. Negative if it is behind.
    pub(super) fn offset_seconds(&self) -> f64 {
        (i128::from(self.clock) - i128::from(self.time)) as f64 / 1e9
    }
}

/// Describes the clock's status and how to correct it.
impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.offset_seconds().abs();
        let way = match self.clock > self.time {
            true => "ahead of",
            false => "behind",
        };
        match self.standing {
            ClockStatus::Comparing => f.write_str(
                "the node's clock has not been checked yet, because no other voter is reachable. If the voters \
                 are running, check the clock: an error of several days makes their certificates appear invalid",
            ),
            ClockStatus::Trusted => f.write_str("no problem was detected with the node's clock"),
            ClockStatus::Wrong => write!(
                f,
                "the node's clock is {seconds:.0} s {way} those of a majority, so the node is using the \
                 majority's time; correct the system clock"
            ),
            ClockStatus::Held => write!(
                f,
                "the node's clock is {seconds:.0} s {way} the time that the node is using, and no majority can \
                 confirm either; correct the system clock, or run `coracle time accept` if the clock is correct"
            ),
        }
    }
}
