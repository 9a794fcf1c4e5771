//! Wakes commands that have returned "not yet" and must be retried after an event on some topic. One task per fsm reads
//! the events, and the driver's `WaitQueue` decides when to retry each command.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::events::Page;
use coracle_driver::task::WaiterId;
use coracle_driver::wakeups::{Read, WaitQueue};
use coracle_proto::{GroupId, Index};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::feeds::{EventPoll, Feeds};
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};

/// The interval at which an fsm's task checks that it still has waiters and a leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a read of events may take beyond its wait, to find the leader.
const LEADER_LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Wakes the commands that wait.
#[derive(Debug)]
pub(crate) struct Waits {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    feeds: Arc<Feeds>,
    clock: Clock,
    next_id: AtomicU64,
    by_group: Mutex<BTreeMap<GroupId, Waiters>>,
}

/// The commands that wait for one fsm. The value exists as long as the task of that fsm.
#[derive(Debug, Default)]
struct Waiters {
    /// Decides when to wake each waiter.
    queue: WaitQueue,
    senders: BTreeMap<WaiterId, oneshot::Sender<Result<(), Failure>>>,
    /// Tells the task that a waiter was added.
    arrived: Arc<Notify>,
}

/// Removes a waiter on drop, including when its client disconnects.
struct WaiterGuard<'a> {
    waits: &'a Waits,
    group: GroupId,
    id: WaiterId,
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        if let Some(waiters) = self.waits.by_group().get_mut(&self.group) {
            waiters.queue.remove(self.id);
            waiters.senders.remove(&self.id);
        }
    }
}

impl Waits {
    pub(crate) fn new(parts: &Components, feeds: &Arc<Feeds>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            feeds: Arc::clone(feeds),
            clock: Clock::start(),
            next_id: AtomicU64::new(0),
            by_group: Mutex::default(),
        })
    }

    /// Waits for an event on `topic`, for a command that returned "not yet" at index `since`. Returns true if the
    /// command should be retried, and false if `until` has passed.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        fsm: &str,
        (topic, since): (String, Index),
        until: Instant,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let id = WaiterId(self.next_id.fetch_add(1, Ordering::Relaxed));
        let _guard = WaiterGuard {
            waits: self,
            group,
            id,
        };
        let woken = self.add(group, id, &topic, since);
        match timeout_at(until, woken).await {
            Ok(Ok(Err(_))) if self.is_removed(fsm) => Err(FailureKind::NoFsm {
                name: fsm.to_owned(),
            }
            .into()),
            Ok(result) => result
                .unwrap_or(Err(FailureKind::Stopping.into()))
                .map(|()| true),
            Err(_) => Ok(false),
        }
    }

    fn is_removed(&self, name: &str) -> bool {
        self.cluster
            .directory()
            .fsm(name)
            .is_none_or(|fsm| fsm.retiring)
    }

    fn add(
        self: &Arc<Self>,
        group: GroupId,
        id: WaiterId,
        topic: &str,
        since: Index,
    ) -> oneshot::Receiver<Result<(), Failure>> {
        let mut by_group = self.by_group();
        let waiters = by_group.entry(group).or_insert_with(|| {
            let waiters = Waiters::default();
            tokio::spawn(Arc::clone(self).follow(group, Arc::clone(&waiters.arrived)));
            waiters
        });
        let (sender, receiver) = oneshot::channel();
        waiters.queue.add(id, topic, since);
        waiters.senders.insert(id, sender);
        waiters.arrived.notify_one();
        receiver
    }

    /// Reads an fsm's events for its waiters. A failed read fails all waiters, whose clients then retry on any node.
    async fn follow(self: Arc<Self>, group: GroupId, arrived: Arc<Notify>) {
        while let Some(read) = self.next_read(group) {
            let page = tokio::select! {
                page = self.read(group, read) => page,
                () = arrived.notified(), if read.is_none_or(|read| read.may_wait) => continue,
                never = self.wake_on_time(group) => match never {},
            };
            let (mut by_group, now) = (self.by_group(), self.clock.now());
            let Some(waiters) = by_group.get_mut(&group) else {
                return;
            };
            match (read, page) {
                (Some(read), Ok(Some(page))) => waiters.queue.take(now, read, &page),
                (Some(read), Err(failure)) if is_gap(&failure) => waiters.queue.take_gap(now, read),
                (_, Ok(_)) => {}
                (_, Err(failure)) => {
                    for sender in std::mem::take(&mut waiters.senders).into_values() {
                        let _ignored = sender.send(Err(failure.clone()));
                    }
                    by_group.remove(&group);
                    return;
                }
            }
            waiters.wake_due(now);
        }
    }

    /// Returns the next read that the waiters need, if any. Without waiters, removes the group and returns the outer
    /// `None`.
    fn next_read(&self, group: GroupId) -> Option<Option<Read>> {
        let mut by_group = self.by_group();
        let waiters = by_group
            .get_mut(&group)
            .filter(|waiters| !waiters.queue.is_empty());
        let read = waiters.map(|waiters| waiters.queue.next_read());
        if read.is_none() {
            by_group.remove(&group);
        }
        read
    }

    /// Reads a page. With nothing to read it only waits, so that the remaining waiters are woken meanwhile.
    async fn read(&self, group: GroupId, read: Option<Read>) -> Result<Option<Page>, Failure> {
        let Some(read) = read else {
            sleep(CHECK_INTERVAL).await;
            return Ok(None);
        };
        // Yield explicitly: a local read that finds events never yields, and would starve other tasks.
        tokio::task::yield_now().await;
        let wait = CHECK_INTERVAL * u32::from(read.may_wait);
        let reading = EventPoll {
            group,
            start: read.start,
            topics: &[],
            stirred: read.stirred,
            until: Instant::now() + wait,
        };
        let deadline = reading.until + LEADER_LOOKUP_TIMEOUT;
        let page = self.feeds.read(reading, deadline).await;
        if page.as_ref().is_err_and(|failure| {
            matches!(
                failure.why,
                FailureKind::Ended { .. } | FailureKind::NotHosted
            )
        }) {
            // The fsm may have been removed before this node has applied that decision.
            let _stale = self.router.catch_up(Instant::now() + CHECK_INTERVAL).await;
        }
        page.map(Some)
    }

    /// Wakes each waiter at its scheduled time, until the future is dropped.
    async fn wake_on_time(&self, group: GroupId) -> std::convert::Infallible {
        loop {
            let now = self.clock.now();
            let next = self
                .by_group()
                .get_mut(&group)
                .and_then(|waiters| waiters.wake_due(now));
            sleep(next.map_or(CHECK_INTERVAL, |at| at.since(now))).await;
        }
    }

    fn by_group(&self) -> MutexGuard<'_, BTreeMap<GroupId, Waiters>> {
        self.by_group.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiters {
    /// Wakes the waiters that are due, and returns the next wakeup time.
    fn wake_due(&mut self, now: coracle_proto::Instant) -> Option<coracle_proto::Instant> {
        for id in self.queue.poll(now) {
            let _ignored = self.senders.remove(&id).map(|sender| sender.send(Ok(())));
        }
        self.queue.deadline()
    }
}

/// Returns true if the failure means that events were missed, possibly including an awaited one.
fn is_gap(failure: &Failure) -> bool {
    matches!(failure.why, FailureKind::Reset | FailureKind::Compacted)
}
