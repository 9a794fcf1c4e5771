//! The events that a worker has published, for any number of readers on other threads.
//!
//! A *worker* applies one group's committed entries to its state machine.

use std::sync::{Arc, PoisonError, RwLock};

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::{Cursor, Event, Events};

/// The size in bytes at which a page is full.
const PAGE_BYTES: u64 = 64 << 10;

/// The maximum number of events scanned per page, since the worker may be waiting for the lock.
const PAGE_EVENTS: usize = 1024;

/// A handle on the published events of one fsm; cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Feed(Arc<RwLock<Option<PublishedEvents>>>);

/// The events as of one entry.
#[derive(Debug)]
struct PublishedEvents {
    group: GroupId,
    applied: Index,
    events: Events,
}

/// Where a reader begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// After all events that this replica has.
    Now,
    /// After the events of all entries up to this one, which a query may have seen.
    Index(Index),
    After(Cursor),
}

/// A page of events, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Page {
    /// The events, each with the cursor that follows it.
    #[serde(with = "shared")]
    pub events: Vec<(Cursor, Arc<Event>)>,
    /// The cursor at which the page begins.
    pub begin: Cursor,
    /// The cursor for the next read, which may skip events on other topics.
    pub next: Cursor,
    /// Whether more events are already available after `next`.
    pub has_more: bool,
    /// The last entry after which a command that waits may succeed without any event.
    pub stirred: Index,
}

/// An error from reading events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedError {
    /// The reader's position belongs to another history. The reader must query the state again.
    Reset,
    /// The next events are no longer retained. The reader must query the state again.
    Compacted,
    /// This replica has not applied that entry yet.
    Behind(Index),
    /// The events are on the disk until the fsm is woken.
    Asleep,
    /// No machine with methods runs here.
    NoMethods,
}

impl Feed {
    /// Publishes the events as of the entry `applied`, usually in time proportional to the number of new events.
    pub(crate) fn publish(&self, group: GroupId, applied: Index, events: Option<&Events>) {
        let mut shown = self.0.write().unwrap_or_else(PoisonError::into_inner);
        match (shown.as_mut(), events) {
            (Some(shown), Some(events)) if events.continues_from(&shown.events) => {
                shown.applied = applied;
                shown.events.sync_with(events);
            }
            (_, events) => {
                *shown = events.cloned().map(|events| PublishedEvents {
                    group,
                    applied,
                    events,
                });
            }
        }
    }

    /// Returns the next events whose topic starts with one of `topics`. An empty list matches all topics.
    ///
    /// # Errors
    /// See [`FeedError`].
    pub fn read(&self, start: Start, topics: &[String]) -> Result<Page, FeedError> {
        let shown = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let shown = shown.as_ref().ok_or(FeedError::NoMethods)?;
        let begin = shown.cursor(start)?;
        let mut page = Page {
            events: Vec::new(),
            begin,
            next: begin,
            has_more: false,
            stirred: shown.events.marks.stirred,
        };
        let (events, mut bytes) = (&shown.events, 0);
        let behind = events
            .kept
            .range((page.next.number - events.first()) as usize..);
        for (seen, event) in behind.enumerate() {
            if seen == PAGE_EVENTS || bytes >= PAGE_BYTES {
                page.has_more = true;
                return Ok(page);
            }
            page.next = Cursor {
                index: event.index,
                number: page.next.number + 1,
                digest: event.digest,
                ..page.next
            };
            if topics.is_empty() || topics.iter().any(|topic| event.topic.starts_with(topic)) {
                bytes += event.size();
                page.events.push((page.next, Arc::clone(event)));
            }
        }
        page.next.index = shown.applied;
        Ok(page)
    }
}

impl PublishedEvents {
    /// Resolves `start` to a cursor within, or at the end of, the events in memory.
    fn cursor(&self, start: Start) -> Result<Cursor, FeedError> {
        let (events, marks) = (&self.events, &self.events.marks);
        let (index, number) = match start {
            Start::After(cursor) => return self.check(cursor).map(|()| cursor),
            Start::Now => (self.applied, marks.next),
            Start::Index(index) if index > self.applied => return Err(FeedError::Behind(index)),
            Start::Index(index) if index >= marks.last_index => (index, marks.next),
            Start::Index(index) if index < marks.reset.1 => return Err(FeedError::Reset),
            Start::Index(index) if index < marks.dropped.1 => return Err(FeedError::Compacted),
            Start::Index(_) if events.is_unloaded => return Err(FeedError::Asleep),
            Start::Index(index) => {
                let before = events.kept.partition_point(|event| event.index <= index);
                (index, events.first() + before as u64)
            }
        };
        Ok(Cursor {
            group: self.group,
            index,
            number,
            digest: events.digest_before(number).ok_or(FeedError::Compacted)?,
        })
    }

    fn check(&self, cursor: Cursor) -> Result<(), FeedError> {
        let (events, marks) = (&self.events, &self.events.marks);
        if cursor.group != self.group {
            return Err(FeedError::Reset);
        }
        if cursor.index > self.applied {
            return Err(FeedError::Behind(cursor.index));
        }
        if cursor.number > marks.next || cursor.number < marks.reset.0 {
            return Err(FeedError::Reset);
        }
        let digest = events
            .digest_before(cursor.number)
            .ok_or(match events.is_unloaded {
                true => FeedError::Asleep,
                false => FeedError::Compacted,
            })?;
        // Detect a cursor whose replica had applied the next event's entry without emitting that event.
        let next = events.kept.get((cursor.number - events.first()) as usize);
        let has_missed = next.is_some_and(|event| event.index < cursor.index);
        match digest == cursor.digest && !has_missed {
            true => Ok(()),
            false => Err(FeedError::Reset),
        }
    }
}

impl Events {
    /// The digest of all events below this number, if that is known without the disk.
    fn digest_before(&self, number: u64) -> Option<u64> {
        if number == self.marks.next {
            return Some(self.marks.digest);
        }
        match number.checked_sub(self.first())?.checked_sub(1) {
            Some(last) => self.kept.get(last as usize).map(|event| event.digest),
            None => Some(self.marks.dropped.0),
        }
    }

    /// Returns true if these events result from `older` by appending and evicting only.
    fn continues_from(&self, older: &Self) -> bool {
        self.is_unloaded == older.is_unloaded
            && self.first() >= older.first()
            && self.digest_before(older.marks.next) == Some(older.marks.digest)
    }

    /// Updates these events to match `newer`, which must [continue](Self::continues_from) them.
    fn sync_with(&mut self, newer: &Self) {
        let (gone, known) = (
            newer.first() - self.first(),
            self.marks.next - newer.first(),
        );
        self.kept.drain(..gone as usize);
        self.kept
            .extend(newer.kept.range(known as usize..).cloned());
        (self.marks, self.bytes) = (newer.marks, newer.bytes);
    }
}

/// Serializes events without their `Arc`.
mod shared {
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::{Arc, Cursor, Event};

    type All = Vec<(Cursor, Arc<Event>)>;

    pub(super) fn serialize<S: Serializer>(all: &All, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(all.iter().map(|(cursor, event)| (cursor, &**event)))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<All, D::Error> {
        let all = Vec::<(Cursor, Event)>::deserialize(from)?.into_iter();
        Ok(all
            .map(|(cursor, event)| (cursor, Arc::new(event)))
            .collect())
    }
}
