//! Reports work that ends without success and without a callback. Nothing here is replicated.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_contract::MessageOutcome;

use crate::links::MessageId;

/// How long health checks and alerts report dropped work.
pub const DROP_REPORT_PERIOD: Duration = Duration::from_secs(3600);

/// The minimum time between two log lines about the same link or timer method, in nanoseconds.
const LOG_INTERVAL: u64 = 10_000_000_000;

/// The maximum number of log lines per fsm within [`LOG_INTERVAL`].
const MAX_LOG_LINES: usize = 16;

/// How much work of one kind an fsm has dropped since this process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dropped {
    pub count: u64,
    /// The time of the last entry that dropped work, in nanoseconds since the Unix epoch, or 0.
    pub last_time: u64,
}

impl Dropped {
    /// Returns true if work was dropped within [`DROP_REPORT_PERIOD`] of `now`. After a rewind, `now` may be earlier.
    pub fn is_recent(self, now: u64) -> bool {
        self.count > 0 && Duration::from_nanos(now.abs_diff(self.last_time)) < DROP_REPORT_PERIOD
    }
}

/// A message or timer that was dropped. Its arguments and the reason are omitted, because a plugin wrote them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DroppedWork {
    Message {
        link: String,
        id: MessageId,
        outcome: MessageOutcome,
    },
    Timer {
        method: String,
        cause: &'static str,
    },
}

/// A rate-limited sample of the dropped work, for the node's log.
#[derive(Debug, Default)]
pub(super) struct DropLog {
    /// When each link or method was last sampled.
    sampled_at: BTreeMap<String, u64>,
    unreported: Vec<DroppedWork>,
}

impl DropLog {
    pub(super) fn push(&mut self, time: u64, work: DroppedWork) {
        let (DroppedWork::Message { link: name, .. } | DroppedWork::Timer { method: name, .. }) =
            &work;
        self.sampled_at
            .retain(|_, at| at.abs_diff(time) < LOG_INTERVAL);
        let has_room = self.sampled_at.len().max(self.unreported.len()) < MAX_LOG_LINES;
        if has_room && !self.sampled_at.contains_key(name) {
            self.sampled_at.insert(name.clone(), time);
            self.unreported.push(work);
        }
    }

    pub(super) fn take(&mut self) -> Vec<DroppedWork> {
        std::mem::take(&mut self.unreported)
    }
}
