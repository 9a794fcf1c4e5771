//! Decides which events a wait queue's single reader reads next, and which waiters they wake.
//!
//! The *head* follows new events for all waiters. A waiter is added some time after the entry that made it wait, so the
//! head may have passed its event. A *rescan* therefore rereads from the oldest new waiter's entry up to the head's
//! position at the start of the rescan. Head and rescan alternate, so that neither starves.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{Index, Instant};

use super::Wakeups;
use crate::events::{Cursor, Page, Start};
use crate::task::WaiterId;

/// The commands that wait at one node for one fsm.
#[derive(Debug, Default)]
pub struct WaitQueue {
    wakeups: Wakeups,
    /// The head's position. `None` before the first rescan has ended, and after a gap.
    head: Option<Cursor>,
    /// The `stirred` of the last page that the head has read.
    stirred: Index,
    /// The waiters that no rescan has begun for.
    arrivals: BTreeSet<WaiterId>,
    rescan: Option<Rescan>,
    was_rescan: bool,
}

#[derive(Debug)]
struct Rescan {
    start: Start,
    /// The rescan ends once it has read the events of this entry.
    end: Index,
    waiters: BTreeSet<WaiterId>,
}

/// A request to read one page of events on all topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Read {
    pub start: Start,
    /// The last known `stirred`. An empty page with a higher value still counts as an update.
    pub stirred: Index,
    /// Whether the reader may block for an update, until another waiter is added.
    pub may_wait: bool,
    is_rescan: bool,
}

impl WaitQueue {
    pub fn is_empty(&self) -> bool {
        self.wakeups.is_empty()
    }

    /// Adds a waiter whose command has been waiting for `topic` since the entry `since`.
    pub fn add(&mut self, id: WaiterId, topic: &str, since: Index) {
        self.wakeups.add(id, topic, since);
        self.arrivals.insert(id);
    }

    /// Removes a waiter that has given up.
    pub fn remove(&mut self, id: WaiterId) {
        self.wakeups.remove(id);
        self.forget(id);
    }

    /// Returns true if the events that a waiter may have missed are not fully reviewed yet.
    pub fn is_unreviewed(&self, id: WaiterId) -> bool {
        let is_in = |rescan: &Rescan| rescan.waiters.contains(&id);
        self.arrivals.contains(&id) || self.rescan.as_ref().is_some_and(is_in)
    }

    /// Returns the next read, if any. The caller must report or abandon a read before requesting another.
    pub fn next_read(&mut self) -> Option<Read> {
        if self
            .rescan
            .as_ref()
            .is_none_or(|rescan| rescan.waiters.is_empty())
        {
            self.rescan = self.begin_rescan();
        }
        let rescan = self.rescan.as_ref().map(|rescan| rescan.start);
        let head = self.head.map(Start::After);
        self.was_rescan = rescan.is_some() && (head.is_none() || !self.was_rescan);
        Some(Read {
            start: if self.was_rescan { rescan? } else { head? },
            stirred: self.stirred,
            may_wait: rescan.is_none(),
            is_rescan: self.was_rescan,
        })
    }

    /// Handles the page that `read` returned.
    pub fn take(&mut self, now: Instant, read: Read, page: &Page) {
        if read.is_rescan {
            return self.take_rescanned(now, page);
        }
        if page.stirred > self.stirred {
            self.wakeups.stir(now, page.stirred);
        }
        for (_, event) in &page.events {
            self.wakeups.event(now, &event.topic, event.index);
        }
        (self.head, self.stirred) = (Some(page.next), page.stirred);
    }

    /// Handles a read whose events are evicted or from another history, by waking the waiters that may have missed one.
    pub fn take_gap(&mut self, now: Instant, read: Read) {
        let concerned: Vec<_> = match read.is_rescan {
            true => self.end_rescan_at_gap(),
            false => {
                self.head = None;
                let all = self.wakeups.waiters.keys().copied();
                all.filter(|id| !self.is_unreviewed(*id)).collect()
            }
        };
        for id in concerned {
            self.wakeups.missed(now, id);
        }
    }

    /// When to [`poll`](Self::poll) at the latest.
    pub fn deadline(&self) -> Option<Instant> {
        self.wakeups.deadline()
    }

    /// Removes and returns the waiters that are due for a retry.
    pub fn poll(&mut self, now: Instant) -> Vec<WaiterId> {
        let woken = self.wakeups.poll(now);
        woken.iter().for_each(|id| self.forget(*id));
        woken
    }

    fn forget(&mut self, id: WaiterId) {
        self.arrivals.remove(&id);
        if let Some(rescan) = &mut self.rescan {
            rescan.waiters.remove(&id);
        }
    }

    fn since(&self, id: WaiterId) -> Option<Index> {
        self.wakeups.waiters.get(&id).map(|waiter| waiter.since)
    }

    fn oldest(&self, waiters: &BTreeSet<WaiterId>) -> Option<Index> {
        waiters.iter().filter_map(|id| self.since(*id)).min()
    }

    fn begin_rescan(&mut self) -> Option<Rescan> {
        Some(Rescan {
            start: Start::Index(self.oldest(&self.arrivals)?.saturating_sub(1)),
            end: self.head.map_or(0, |cursor| cursor.index()),
            waiters: std::mem::take(&mut self.arrivals),
        })
    }

    fn take_rescanned(&mut self, now: Instant, page: &Page) {
        let Some(mut rescan) = self.rescan.take() else {
            return;
        };
        let events = page
            .events
            .iter()
            .map(|(_, event)| (&*event.topic, event.index));
        let last: BTreeMap<_, _> = events.collect();
        let through = page.next.index().saturating_sub(page.has_more.into());
        let has_ended = through >= rescan.end;
        for id in std::mem::take(&mut rescan.waiters) {
            let Some(waiter) = self.wakeups.waiters.get(&id) else {
                continue;
            };
            let news = last.get(&*waiter.topic).copied().unwrap_or(0);
            if news.max(page.stirred) >= waiter.since.max(1) {
                self.wakeups.missed(now, id);
            } else if !has_ended {
                rescan.waiters.insert(id);
            } else if waiter.since.saturating_sub(1) > through {
                // Only a read from the waiter's own entry shows whether this history includes that entry.
                self.arrivals.insert(id);
            }
        }
        if !has_ended {
            rescan.start = Start::After(page.next);
            self.rescan = Some(rescan);
        } else if self.head.is_none() {
            (self.head, self.stirred) = (Some(page.next), page.stirred);
        }
    }

    /// Ends the rescan, and returns the oldest waiters, which the gap affects. The others get a new rescan.
    fn end_rescan_at_gap(&mut self) -> Vec<WaiterId> {
        let Some(rescan) = self.rescan.take() else {
            return Vec::new();
        };
        let first = match rescan.start {
            Start::Index(index) => Some(index.saturating_add(1)),
            Start::After(cursor) => Some(cursor.index()),
            Start::Now => None,
        };
        let is_concerned = |id: &WaiterId| self.since(*id) <= first;
        let (concerned, others): (Vec<_>, Vec<_>) =
            rescan.waiters.into_iter().partition(is_concerned);
        self.arrivals.extend(others);
        concerned
    }
}

#[cfg(test)]
mod tests {
    use coracle_proto::GroupId;

    use super::*;
    use crate::events::{Events, Feed, FeedError};

    /// A wait queue on a node whose replica has applied a prefix of these events, one per entry.
    struct Rig {
        room: WaitQueue,
        feed: Feed,
        events: Events,
    }

    impl Rig {
        fn new() -> Self {
            let rig = Self {
                room: WaitQueue::default(),
                feed: Feed::default(),
                events: Events::default(),
            };
            rig.apply(10);
            rig
        }

        fn apply(&self, index: Index) {
            self.feed.publish(GroupId(1), index, Some(&self.events));
        }

        fn emit(&mut self, index: Index, topic: &str) {
            self.events.push((index, 0), topic.as_bytes(), b"");
            self.apply(index);
        }

        /// Performs several reads. `is_current` means that no replica is further ahead, so a later cursor must come
        /// from another history.
        fn woken(&mut self, is_current: bool) -> Vec<u64> {
            let now = Instant::default();
            for _ in 0..20 {
                let Some(read) = self.room.next_read() else {
                    break;
                };
                match self.feed.read(read.start, &[]) {
                    Ok(page) => self.room.take(now, read, &page),
                    Err(FeedError::Behind(_)) if !is_current => {}
                    Err(_) => self.room.take_gap(now, read),
                }
            }
            let woken = self.room.poll(now + super::super::WAVE * 20);
            woken.iter().map(|waiter| waiter.0).collect()
        }
    }

    #[test]
    fn an_event_before_the_first_waiters_entry_wakes_the_second_on_a_replica_that_lags() {
        let mut rig = Rig::new();
        rig.room.add(WaiterId(0), "other", 30);
        assert_eq!(rig.woken(false), [0; 0]);
        rig.room.add(WaiterId(1), "door", 9);
        assert_eq!(rig.woken(false), [0; 0]);
        rig.emit(20, "door");
        rig.apply(30);
        assert_eq!(rig.woken(false), [1]);
    }

    #[test]
    fn a_review_on_a_replica_that_lags_goes_on_until_it_has_reached_the_head() {
        let mut rig = Rig::new();
        let (behind, early) = (Feed::default(), rig.events.clone());
        behind.publish(GroupId(1), 10, Some(&early));
        rig.emit(20, "door");
        rig.room.add(WaiterId(0), "other", 21);
        assert_eq!(rig.woken(false), [0; 0]);

        let leader = std::mem::replace(&mut rig.feed, behind);
        rig.room.add(WaiterId(1), "door", 9);
        assert_eq!(rig.woken(false), [0; 0]);
        rig.feed = leader;
        assert_eq!(rig.woken(false), [1]);
    }

    #[test]
    fn a_gap_wakes_only_those_whose_events_may_lie_in_it() {
        let mut rig = Rig::new();
        rig.room.add(WaiterId(0), "door", 5);
        assert_eq!(rig.woken(true), [0; 0]);
        rig.emit(20, "other");
        assert_eq!(rig.woken(true), [0; 0]);
        rig.events.trim(0);
        rig.apply(25);
        for (id, since) in [(1, 15), (2, 22), (3, 900)] {
            rig.room.add(WaiterId(id), "gate", since);
        }
        assert_eq!(rig.woken(true), [1, 3]);

        rig.events.reset(26);
        rig.apply(26);
        assert_eq!(rig.woken(true), [0, 2]);
    }

    #[test]
    fn a_review_reads_past_many_pages() {
        let mut rig = Rig::new();
        (11..3000).for_each(|index| rig.emit(index, "other"));
        rig.emit(3000, "door");
        rig.room.add(WaiterId(0), "door", 3001);
        assert_eq!(rig.woken(true), [0; 0]);
        rig.room.add(WaiterId(1), "door", 11);
        assert_eq!(rig.woken(true), [1]);
    }
}
