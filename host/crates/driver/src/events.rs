//! The events of an fsm: numbered alike on every replica, and read from a [`Cursor`] on.
//!
//! A watcher is only a position among the newest events, so none can hold the writer up. A cursor has a digest of all
//! events before it. By that a replica finds out that the watcher has heard another history: from a replica that had
//! diverged, before an entry was skipped, or before a recovery.

mod cursor;
mod feed;

use std::collections::VecDeque;
use std::sync::Arc;

use coracle_proto::Index;
use serde::{Deserialize, Serialize};

pub use self::cursor::{BadCursor, Cursor};
pub use self::feed::{Feed, Page, Start, Unread};

/// What one event counts beside its bytes. Part of the semantics.
const EVENT_OVERHEAD: u64 = 96;

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The entry whose command has emitted it.
    pub index: Index,
    /// The time of that entry, in nanoseconds since the Unix epoch.
    pub time: u64,
    pub topic: String,
    /// As the guest has given it; the SDKs write JSON.
    pub data: Vec<u8>,
    /// Of all events up to this one.
    digest: u64,
}

/// All that is known of the events of an fsm, but for those that are kept.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marks {
    /// The number of the next event.
    next: u64,
    /// Of all events so far.
    digest: u64,
    /// The entry of the last event or reset.
    last_index: Index,
    /// The digest behind the last event that is no longer kept, and its entry.
    dropped: (u64, Index),
    /// The number of the first event behind the last reset, and the entry of that.
    reset: (u64, Index),
    /// The last entry after which a command that waits may succeed without any event: an upgrade or a reset.
    stirred: Index,
}

/// The newest events. It is bounded in bytes, and never depends on time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Events {
    marks: Marks,
    kept: VecDeque<Arc<Event>>,
    bytes: u64,
    /// Those that are kept are not in memory, only in the newest snapshot.
    is_shelved: bool,
}

impl Event {
    fn size(&self) -> u64 {
        EVENT_OVERHEAD + (self.topic.len() + self.data.len()) as u64
    }
}

/// FNV-1a. A guest that forges a collision hides only its own divergence.
pub(crate) fn mixed(digest: u64, parts: &[&[u8]]) -> u64 {
    let step = |digest: u64, word: u64| (digest ^ word).wrapping_mul(0x0100_0000_01b3);
    parts.iter().fold(digest, |digest, part| {
        let begun = step(digest, part.len() as u64 + 1);
        part.iter()
            .fold(begun, |it, byte| step(it, u64::from(*byte)))
    })
}

impl Events {
    /// Those of a snapshot, before its events are [restored](Self::restore).
    pub(crate) fn with_marks(marks: Marks) -> Self {
        Self {
            marks,
            ..Self::default()
        }
    }

    /// Takes the next event of a snapshot in.
    pub(crate) fn restore(&mut self, event: Event) {
        self.bytes += event.size();
        self.kept.push_back(Arc::new(event));
    }

    pub(crate) fn marks(&self) -> Marks {
        self.marks
    }

    pub(crate) fn kept(&self) -> impl Iterator<Item = &Event> {
        self.kept.iter().map(Arc::as_ref)
    }

    /// How many numbers were given out.
    pub(crate) fn next(&self) -> u64 {
        self.marks.next
    }

    pub(crate) fn digest(&self) -> u64 {
        self.marks.digest
    }

    /// Memory that they take.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of the oldest that is in memory.
    fn first(&self) -> u64 {
        self.marks.next.saturating_sub(self.kept.len() as u64)
    }

    /// Adds an event of the entry with this index and time.
    pub(crate) fn push(&mut self, (index, time): (Index, u64), topic: &[u8], data: &[u8]) {
        let marks = &mut self.marks;
        marks.digest = mixed(marks.digest, &[&index.to_le_bytes(), topic, data]);
        (marks.next, marks.last_index) = (marks.next + 1, index);
        let digest = marks.digest;
        self.restore(Event {
            index,
            time,
            topic: String::from_utf8_lossy(topic).into_owned(),
            data: data.to_vec(),
            digest,
        });
    }

    /// Drops the oldest until they have no more than so many bytes.
    pub(crate) fn trim(&mut self, limit: u64) {
        while self.bytes > limit
            && let Some(oldest) = self.kept.pop_front()
        {
            self.bytes -= oldest.size();
            self.marks.dropped = (oldest.digest, oldest.index);
        }
    }

    /// The entry at `index` has replaced the state, so what watchers have heard is void. That takes a number, by which a
    /// cursor before it differs from one behind it.
    pub(crate) fn reset(&mut self, index: Index) {
        let next = self.marks.next + 1;
        let digest = mixed(self.marks.digest, &[&index.to_le_bytes()]);
        *self = Self::with_marks(Marks {
            next,
            digest,
            last_index: index,
            dropped: (digest, index),
            reset: (next, index),
            stirred: index,
        });
    }

    /// The entry at `index` has changed the rules: whoever waits should try again.
    pub(crate) fn stir(&mut self, index: Index) {
        self.marks.stirred = index;
    }

    /// Whether a snapshot of the entry at `index` has them all.
    pub(crate) fn are_saved_at(&self, index: Index) -> bool {
        self.marks.last_index <= index
    }

    /// Gives their memory up. They must be [taken back](Self::unshelve) before the next entry.
    pub(crate) fn shelve(&mut self) {
        self.is_shelved |= !self.kept.is_empty();
        (self.kept, self.bytes) = (VecDeque::new(), 0);
    }

    pub(crate) fn are_shelved(&self) -> bool {
        self.is_shelved
    }

    /// Takes the events of the snapshot that has them all.
    pub(crate) fn unshelve(&mut self, saved: Self) {
        *self = Self {
            marks: self.marks,
            ..saved
        };
    }
}

#[cfg(test)]
mod tests;
