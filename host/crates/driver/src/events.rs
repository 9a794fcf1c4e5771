//! The events of an fsm, numbered identically on every replica and read through a [`Cursor`].
//!
//! A watcher is only a position in the retained events, so it cannot block the writer. A cursor includes a digest of
//! all earlier events, which reveals a watcher that has seen a different history: from a diverged replica, before an
//! entry was skipped, or before a recovery.

mod cursor;
mod feed;

use std::collections::VecDeque;
use std::sync::Arc;

use coracle_proto::Index;
use serde::{Deserialize, Serialize};

pub use self::cursor::{BadCursor, Cursor};
pub use self::feed::{Feed, FeedError, Page, Start};

/// The bytes charged per event in addition to its topic and data. Changing this changes replicated behaviour.
const EVENT_OVERHEAD: u64 = 96;

/// An event emitted by a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The index of the entry that emitted the event.
    pub index: Index,
    /// The time of that entry, in nanoseconds since the Unix epoch.
    pub time: u64,
    pub topic: String,
    /// The guest's payload. The SDKs write JSON.
    pub data: Vec<u8>,
    /// The digest of all events up to and including this one.
    digest: u64,
}

/// The metadata of an fsm's event stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StreamMetadata {
    /// The number of the next event.
    next: u64,
    /// The digest of all events so far.
    digest: u64,
    /// The entry of the last event or reset.
    last_index: Index,
    /// The digest and entry index of the last evicted event.
    dropped: (u64, Index),
    /// The number of the first event after the last reset, and the entry index of that reset.
    reset: (u64, Index),
    /// The index of the last upgrade or reset, after which a waiting command may succeed without any event.
    stirred: Index,
}

/// A buffer of the newest events. Eviction depends on size, never on time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Events {
    marks: StreamMetadata,
    kept: VecDeque<Arc<Event>>,
    bytes: u64,
    /// Whether the retained events are unloaded, and exist only in the newest snapshot.
    is_unloaded: bool,
}

impl Event {
    fn size(&self) -> u64 {
        EVENT_OVERHEAD + (self.topic.len() + self.data.len()) as u64
    }
}

/// FNV-1a. A guest that forges a collision hides only its own divergence.
pub(crate) fn mix_digest(digest: u64, parts: &[&[u8]]) -> u64 {
    let step = |digest: u64, word: u64| (digest ^ word).wrapping_mul(0x0100_0000_01b3);
    parts.iter().fold(digest, |digest, part| {
        let begun = step(digest, part.len() as u64 + 1);
        part.iter()
            .fold(begun, |hash, byte| step(hash, u64::from(*byte)))
    })
}

impl Events {
    /// Creates an empty buffer from a snapshot's metadata, before the events are [restored](Self::restore).
    pub(crate) fn with_metadata(marks: StreamMetadata) -> Self {
        Self {
            marks,
            ..Self::default()
        }
    }

    /// Appends the next event of a snapshot.
    pub(crate) fn restore(&mut self, event: Event) {
        self.bytes += event.size();
        self.kept.push_back(Arc::new(event));
    }

    pub(crate) fn marks(&self) -> StreamMetadata {
        self.marks
    }

    pub(crate) fn kept(&self) -> impl Iterator<Item = &Event> {
        self.kept.iter().map(Arc::as_ref)
    }

    /// Returns the number of the next event.
    pub(crate) fn next(&self) -> u64 {
        self.marks.next
    }

    pub(crate) fn digest(&self) -> u64 {
        self.marks.digest
    }

    /// Returns the memory used by the retained events.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of the oldest event in memory.
    fn first(&self) -> u64 {
        self.marks.next.saturating_sub(self.kept.len() as u64)
    }

    /// Adds an event of the entry with this index and time.
    pub(crate) fn push(&mut self, (index, time): (Index, u64), topic: &[u8], data: &[u8]) {
        let marks = &mut self.marks;
        marks.digest = mix_digest(marks.digest, &[&index.to_le_bytes(), topic, data]);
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

    /// Evicts the oldest events until at most `limit` bytes remain.
    pub(crate) fn trim(&mut self, limit: u64) {
        while self.bytes > limit
            && let Some(oldest) = self.kept.pop_front()
        {
            self.bytes -= oldest.size();
            self.marks.dropped = (oldest.digest, oldest.index);
            debug_assert_eq!(
                self.kept.is_empty(),
                self.bytes == 0,
                "the byte count must match the retained events"
            );
        }
    }

    /// Invalidates all events, because the entry at `index` has replaced the state. The reset consumes an event number,
    /// which distinguishes earlier cursors from later ones.
    pub(crate) fn reset(&mut self, index: Index) {
        let next = self.marks.next + 1;
        let digest = mix_digest(self.marks.digest, &[&index.to_le_bytes()]);
        *self = Self::with_metadata(StreamMetadata {
            next,
            digest,
            last_index: index,
            dropped: (digest, index),
            reset: (next, index),
            stirred: index,
        });
    }

    /// Records that waiting commands should be retried after the entry at `index`.
    pub(crate) fn wake_waiters(&mut self, index: Index) {
        self.marks.stirred = index;
    }

    /// Returns true if a snapshot at `index` contains all retained events.
    pub(crate) fn are_saved_at(&self, index: Index) -> bool {
        self.marks.last_index <= index
    }

    /// Frees the events' memory. They must be [reloaded](Self::reload) before the next entry.
    pub(crate) fn unload(&mut self) {
        self.is_unloaded |= !self.kept.is_empty();
        (self.kept, self.bytes) = (VecDeque::new(), 0);
    }

    pub(crate) fn are_unloaded(&self) -> bool {
        self.is_unloaded
    }

    /// Reloads the events from a snapshot that contains all of them.
    pub(crate) fn reload(&mut self, saved: Self) {
        *self = Self {
            marks: self.marks,
            ..saved
        };
    }
}

#[cfg(test)]
mod tests;

/// The former name of `FeedError`.
#[deprecated(note = "renamed to `FeedError`")]
pub use FeedError as Unread;
