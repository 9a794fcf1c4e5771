//! Commands that wait at this node. For each fsm that has any, one task follows its events and wakes them, as the
//! driver's `Wakeups` decides.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::events::{Page, Start};
use coracle_driver::task::WaiterId;
use coracle_driver::wakeups::Wakeups;
use coracle_proto::{GroupId, Index};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use crate::server::clock::Clock;
use crate::server::data::feeds::{Feeds, Reading};
use crate::server::parts::Parts;
use crate::server::router::Router;
use crate::server::rpc::{Failure, Why};

/// The task of an fsm looks so often whether anybody still waits, and whether there still is a leader.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// For that leader to be found.
const PATIENCE: Duration = Duration::from_secs(3);

/// Wakes the commands that wait.
#[derive(Debug)]
pub(crate) struct Waits {
    router: Arc<Router>,
    feeds: Arc<Feeds>,
    clock: Clock,
    names: AtomicU64,
    rooms: Mutex<BTreeMap<GroupId, Room>>,
}

/// Those that wait for one fsm. It exists as long as its task.
#[derive(Debug, Default)]
struct Room {
    wakeups: Wakeups,
    bells: BTreeMap<WaiterId, oneshot::Sender<Result<(), Failure>>>,
    /// Tells the task that the deadline of the wake-ups has changed.
    changed: Arc<Notify>,
}

/// A waiter's place, which it leaves also when its client hangs up.
struct Seat<'a> {
    waits: &'a Waits,
    group: GroupId,
    id: WaiterId,
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        if let Some(room) = self.waits.rooms().get_mut(&self.group) {
            room.wakeups.remove(self.id);
            room.bells.remove(&self.id);
        }
    }
}

impl Waits {
    pub(crate) fn new(parts: &Parts, feeds: &Arc<Feeds>) -> Arc<Self> {
        Arc::new(Self {
            router: Arc::clone(&parts.router),
            feeds: Arc::clone(feeds),
            clock: Clock::start(),
            names: AtomicU64::new(0),
            rooms: Mutex::default(),
        })
    }

    /// Waits for a command that the entry `since` has told to wait for a topic. Answers whether it is to try again; if
    /// not, nothing has happened by `until`.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        fsm: &str,
        (topic, since): (String, Index),
        until: Instant,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let id = WaiterId(self.names.fetch_add(1, Ordering::Relaxed));
        let _seat = Seat {
            waits: self,
            group,
            id,
        };
        // First, so that the task sees whatever comes behind this look.
        let (bell, is_first) = self.seat(group, id, &topic, since);
        if !is_first
            && self.has_missed(group, topic, since, deadline).await?
            && let Some(room) = self.rooms().get_mut(&group)
        {
            room.wakeups.missed(self.clock.now(), id);
            room.ring(self.clock.now());
            room.changed.notify_one();
        }
        match timeout_at(until, bell).await {
            Ok(rung) => rung.unwrap_or(Err(Why::Stopping.into())).map(|()| true),
            Err(_) => Ok(false),
        }
    }

    /// Also answers whether it is the first in its room, from whose entry on the task follows the events.
    fn seat(
        self: &Arc<Self>,
        group: GroupId,
        id: WaiterId,
        topic: &str,
        since: Index,
    ) -> (oneshot::Receiver<Result<(), Failure>>, bool) {
        let mut rooms = self.rooms();
        let is_first = !rooms.contains_key(&group);
        let room = rooms.entry(group).or_default();
        if is_first {
            tokio::spawn(Arc::clone(self).follow(group, since, Arc::clone(&room.changed)));
        }
        let (bell, rung) = oneshot::channel();
        room.wakeups.add(id, topic, since);
        room.bells.insert(id, bell);
        (rung, is_first)
    }

    /// Whether anything has happened from the entry `since` on that wakes a waiter of this topic.
    async fn has_missed(
        &self,
        group: GroupId,
        topic: String,
        since: Index,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let topics = [topic];
        let mut reading = Reading {
            group,
            start: Start::Index(since.saturating_sub(1)),
            topics: &topics,
            stirred: Index::MAX,
            until: Instant::now(),
        };
        loop {
            let page = match self.feeds.read(reading, deadline).await {
                Err(failure) if is_gap(&failure) => return Ok(true),
                page => page?,
            };
            let is_hit =
                page.stirred >= since || page.events.iter().any(|(_, it)| it.topic == topics[0]);
            if is_hit || !page.has_more {
                return Ok(is_hit);
            }
            reading.start = Start::After(page.next);
        }
    }

    /// The task of a room. Whatever ends it ends all waits: their clients try again, here or elsewhere.
    async fn follow(self: Arc<Self>, group: GroupId, since: Index, changed: Arc<Notify>) {
        let (mut start, mut stirred) = (Start::Index(since.saturating_sub(1)), 0);
        let ended = loop {
            let until = Instant::now() + LOOK_AGAIN;
            let reading = Reading {
                group,
                start,
                topics: &[],
                stirred,
                until,
            };
            let page = tokio::select! {
                page = self.feeds.read(reading, until + PATIENCE) => page,
                never = self.keep_time(group, &changed) => match never {},
            };
            let page = match page {
                Ok(page) => page,
                Err(failure) if is_gap(&failure) => break Ok(()),
                Err(failure) => break Err(failure),
            };
            if !self.take(group, &page, stirred) {
                return;
            }
            (start, stirred) = (Start::After(page.next), page.stirred);
        };
        let room = self.rooms().remove(&group).unwrap_or_default();
        for bell in room.bells.into_values() {
            let _gone = bell.send(ended.clone());
        }
    }

    /// Takes a page in. Answers whether the room stays.
    fn take(&self, group: GroupId, page: &Page, stirred: Index) -> bool {
        let (mut rooms, now) = (self.rooms(), self.clock.now());
        let Some(room) = rooms.get_mut(&group).filter(|it| !it.wakeups.is_empty()) else {
            rooms.remove(&group);
            return false;
        };
        if page.stirred > stirred {
            room.wakeups.stir(now, page.stirred);
        }
        for (_, event) in &page.events {
            room.wakeups.event(now, &event.topic, event.index);
        }
        room.ring(now);
        true
    }

    /// Rings for the later waves.
    async fn keep_time(&self, group: GroupId, changed: &Notify) -> std::convert::Infallible {
        loop {
            let now = self.clock.now();
            let next = self.rooms().get_mut(&group).and_then(|room| room.ring(now));
            tokio::select! {
                () = sleep(next.map_or(LOOK_AGAIN, |at| at.since(now))) => {}
                () = changed.notified() => {}
            }
        }
    }

    fn rooms(&self) -> MutexGuard<'_, BTreeMap<GroupId, Room>> {
        self.rooms.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Room {
    /// Wakes those whose time has come. Answers when that of the next does.
    fn ring(&mut self, now: coracle_proto::Instant) -> Option<coracle_proto::Instant> {
        for id in self.wakeups.poll(now) {
            let _gone = self.bells.remove(&id).map(|bell| bell.send(Ok(())));
        }
        self.wakeups.deadline()
    }
}

/// Whether events were missed, of which any may have been the one that is waited for.
fn is_gap(failure: &Failure) -> bool {
    matches!(failure.why, Why::Reset | Why::Compacted)
}
