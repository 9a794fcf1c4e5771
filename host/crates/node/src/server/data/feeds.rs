//! Serves pages of fsm events from the local replica, falling back to the leader.
//!
//! Commands emit events on topics, for clients that watch or wait. A replica is *settled* if it is neither being added
//! nor removed.

use std::sync::Arc;
use std::time::Duration;

use coracle_driver::events::{FeedError, Page, Start};
use coracle_driver::features::Feature;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::task::Task;
use coracle_proto::{GroupId, Index};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::api::Wanted;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::liveness::{LEADER_SILENCE_TIMEOUT, LivenessProbes, PROBE_INTERVAL};
use crate::server::fsms::Fsms;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind, request};

/// The maximum number of event requests in flight to leaders. Further readers queue.
const MAX_REMOTE_REQUESTS: usize = 128;

/// How long a request for events waits at a leader.
const REMOTE_WAIT: Duration = Duration::from_millis(250);

/// Serves the events of fsms.
#[derive(Debug)]
pub(crate) struct Feeds {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
    liveness: Arc<LivenessProbes>,
    remote: Semaphore,
    /// True once the node is stopping and readers should switch to another node.
    closed: watch::Sender<bool>,
}

/// The parameters of a long poll for a group's events.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EventPoll<'a> {
    pub(crate) group: GroupId,
    pub(crate) start: Start,
    pub(crate) topics: &'a [String],
    /// An empty page is returned once its `stirred` index exceeds this value. That index is the last entry after which
    /// a waiting command may succeed even without an event.
    pub(crate) stirred: Index,
    /// The time after which an empty page is returned.
    pub(crate) until: Instant,
}

impl Feeds {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
            liveness: LivenessProbes::new(parts),
            remote: Semaphore::new(MAX_REMOTE_REQUESTS),
            closed: watch::Sender::new(false),
        })
    }

    /// Ends all streams and waits.
    pub(crate) fn close(&self) {
        self.closed.send_replace(true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Returns the next page of an fsm's events for a client.
    pub(crate) async fn events(
        &self,
        fsm: &str,
        wanted: Wanted,
        deadline: Instant,
    ) -> Result<Page, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let start = match wanted.start {
            // Use the leader's read index, because this replica may be far behind.
            Start::Now => Start::Index(self.router.confirm(group, false, deadline).await?),
            start => start,
        };
        let poll = EventPoll {
            group,
            start,
            topics: &wanted.topics,
            stirred: Index::MAX,
            until: wanted.until,
        };
        self.read(poll, deadline).await
    }

    /// Reads the next page. An empty page asserts that no events occurred, so it requires a known leader.
    pub(crate) async fn read(
        &self,
        mut poll: EventPoll<'_>,
        deadline: Instant,
    ) -> Result<Page, Failure> {
        // An index below the base belongs to an earlier fsm of this name, or to the fsm that this one was restored
        // from.
        let base = || self.cluster.directory().base_of(poll.group);
        if matches!(poll.start, Start::Index(index) if index > 0 && index < base()) {
            return Err(FailureKind::Reset.into());
        }
        let mut closed = self.closed.subscribe();
        let read = async {
            loop {
                let page = match self.read_here(poll, deadline).await {
                    Ok(Some(page)) => page,
                    Err(failure) if !self.replicas.is_due_to_move(poll.group, &failure) => {
                        return Err(failure);
                    }
                    _ => Box::pin(self.forward_to_leader(poll, deadline)).await?,
                };
                if poll.is_served_by(&page) {
                    return Ok(page);
                }
                poll.start = Start::After(page.next);
            }
        };
        tokio::select! {
            biased;
            _ = closed.wait_for(|is_closed| *is_closed) => Err(FailureKind::Stopping.into()),
            page = read => page,
        }
    }

    /// Serves an event request from another node. This node must be the leader.
    pub(crate) async fn read_at_leader(
        &self,
        request: request::Events,
        deadline: Instant,
    ) -> Result<Page, Failure> {
        self.replicas.check_leads(request.group)?;
        self.replicas.check_filled(request.group)?;
        let wait = Duration::from_millis(request.wait_ms.into()).min(REMOTE_WAIT);
        let poll = EventPoll {
            group: request.group,
            start: request.start,
            topics: &request.topics,
            stirred: request.stirred,
            until: Instant::now() + wait,
        };
        let page = self.read_here(poll, deadline).await?;
        page.ok_or(FailureKind::NotHosted.into())
    }

    async fn forward_to_leader(
        &self,
        poll: EventPoll<'_>,
        deadline: Instant,
    ) -> Result<Page, Failure> {
        if !self.router.uses(Feature::Methods, deadline).await? {
            return Err(FailureKind::NoMethods.into());
        }
        let permit = timeout_at(deadline, self.remote.acquire()).await;
        let _permit = permit.map_err(|_| FailureKind::Busy)?;
        let wait = poll.until.saturating_duration_since(Instant::now());
        let request = request::Events {
            group: poll.group,
            start: poll.start,
            topics: poll.topics.to_vec(),
            stirred: poll.stirred,
            wait_ms: wait.min(REMOTE_WAIT).as_millis() as u32,
        };
        let here = |request| self.read_at_leader(request, deadline);
        self.router.at_leader(request, deadline, here).await
    }

    /// Reads the next page from the local replica. Returns `None` unless the replica is settled and running.
    async fn read_here(
        &self,
        mut poll: EventPoll<'_>,
        deadline: Instant,
    ) -> Result<Option<Page>, Failure> {
        let group = poll.group;
        let Some((mut status, feed)) = self.cluster.workers.watch(group).zip(self.fsms.feed(group))
        else {
            return Ok(None);
        };
        let mut is_current = false;
        loop {
            let seen = Arc::clone(&status.borrow_and_update());
            if seen.state != WorkerState::Running || !self.replicas.is_settled(group) {
                return Ok(None);
            }
            self.liveness.check(&seen)?;
            let until = match feed.read(poll.start, poll.topics) {
                Ok(page) if poll.is_served_by(&page) => {
                    self.check_quorum_contact(group, &page, deadline).await?;
                    return Ok(Some(page));
                }
                Ok(page) => {
                    poll.start = Start::After(page.next);
                    if page.has_more {
                        tokio::task::yield_now().await;
                        continue;
                    }
                    poll.until
                }
                Err(FeedError::Asleep) if Instant::now() < deadline => {
                    let _ignored = self.fsms.send(group, Task::Wake);
                    deadline
                }
                Err(FeedError::Behind(_) | FeedError::NoMethods) if !is_current => {
                    Box::pin(self.catch_up(group, deadline)).await?;
                    is_current = true;
                    continue;
                }
                Err(error) => return Err(failure_kind(error, &seen).into()),
            };
            if let Ok(Err(_)) =
                timeout_at(until.min(Instant::now() + PROBE_INTERVAL), status.changed()).await
            {
                return Ok(None);
            }
        }
    }

    /// Waits until this replica has applied the leader's read index.
    async fn catch_up(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        let point = self.router.confirm(group, false, deadline).await?;
        self.replicas.wait_applied(group, point, deadline).await
    }

    async fn check_quorum_contact(
        &self,
        group: GroupId,
        page: &Page,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if !page.events.is_empty() {
            return Ok(());
        }
        let deadline = deadline.min(Instant::now() + LEADER_SILENCE_TIMEOUT);
        let has_leader = || match self.cluster.leaders.get(group) {
            Some(_) => Some(true),
            None => self.replicas.is_elsewhere(group).then_some(false),
        };
        match self.cluster.changes.wait_for(deadline, has_leader).await {
            Some(true) => Ok(()),
            _ => Err(FailureKind::NoLeader.into()),
        }
    }
}

impl EventPoll<'_> {
    fn is_served_by(&self, page: &Page) -> bool {
        !page.events.is_empty() || page.stirred > self.stirred || Instant::now() >= self.until
    }
}

fn failure_kind(error: FeedError, status: &WorkerStatus) -> FailureKind {
    match error {
        // An entry that the leader does not have belongs to a different history.
        FeedError::Reset | FeedError::Behind(_) => FailureKind::Reset,
        FeedError::Compacted => FailureKind::Compacted,
        FeedError::NoMethods => FailureKind::NoMethods,
        FeedError::Asleep => FailureKind::Behind {
            index: status.applied,
        },
    }
}
