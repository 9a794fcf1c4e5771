//! Reports work that ends without success and without a callback. Nothing here affects an outcome.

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

/// The encoded session record `Ended(0)`, which older releases ignore, and the tag of a [`LastDrop`].
const RECORD_PREFIX: [u8; 4] = [0, 0, 0, 2];

/// When an fsm last dropped work, in nanoseconds since the Unix epoch. Snapshots carry this time, so that a restart or
/// a replica move does not end the report early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastDrop(pub(super) u64);

impl LastDrop {
    /// Returns true if the drop is within [`DROP_REPORT_PERIOD`] of `now`. After a rewind, `now` may be earlier.
    pub fn is_recent(self, now: u64) -> bool {
        Duration::from_nanos(now.abs_diff(self.0)) < DROP_REPORT_PERIOD
    }

    pub(super) fn encode(self) -> Vec<u8> {
        [&RECORD_PREFIX[..], &self.0.to_le_bytes()[..]].concat()
    }

    /// Returns `None` for any other record.
    pub(super) fn decode(record: &[u8]) -> Option<Self> {
        let time = record.strip_prefix(&RECORD_PREFIX)?.try_into().ok()?;
        Some(Self(u64::from_le_bytes(time)))
    }
}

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
        self.count > 0 && LastDrop(self.last_time).is_recent(now)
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

#[cfg(test)]
mod tests {
    use super::super::label::Label;
    use super::super::sessions::Record;
    use super::*;

    #[test]
    fn the_last_drop_has_its_golden_bytes_which_older_releases_ignore() {
        let record = LastDrop(0x0102).encode();
        assert_eq!(postcard::from_bytes(&record), Ok(Record::Ended(0)));
        assert_eq!(Label::decode(&record), None);
        coracle_golden::check(
            "golden/last-drop.v1.hex",
            &[("time", LastDrop(0x0102))],
            |time| time.encode(),
            |bytes| LastDrop::decode(bytes).unwrap(),
        );
    }
}
