//! Serves client requests for links. A change is one write to the directory, which the outbox relays then follow.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). An *outbox relay* runs on an fsm's leader and delivers the messages that the
//! fsm has queued.

mod error;
mod gap;
mod linking;
pub(super) mod name;
pub(super) mod reader;
mod risk;

use std::sync::Arc;
use std::time::Duration;

use coracle_client::FsmLinks;
use coracle_driver::directory::{DirectoryCommand, LinkStep};
use coracle_driver::failed_work::{FailedWorkEntry, WorkAction, WorkSelection};
use coracle_driver::links::{LinkEntry, Receiver, Route, Sender};
use coracle_driver::operations::OperationKind;
use coracle_proto::GroupId;
use tokio::time::{Instant, sleep};

use self::error::{LinkError, Obstacle};
use self::name::LinkName;
use self::reader::{LinkReader, check_empty, check_removed, short_deadline};
use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::methods::Methods;
use crate::server::failed_work::FailedWork;
use crate::server::features::Features;
use crate::server::operations::{Operations, Support};
use crate::server::relays::RelayManager;
use crate::server::relays::ends::Ends;
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::Failure;

/// The initial and maximum delay between checks that a sender has applied its route.
const POLL_DELAYS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(250)];

/// Makes, changes and removes links.
#[derive(Debug)]
pub(crate) struct Links {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
    methods: Arc<Methods>,
    relays: Arc<RelayManager>,
    reader: Arc<LinkReader>,
    operations: Arc<Operations>,
    failed_work: Arc<FailedWork>,
}

impl Links {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        methods: &Arc<Methods>,
        relays: &Arc<RelayManager>,
        reader: &Arc<LinkReader>,
        operations: &Arc<Operations>,
        failed_work: &Arc<FailedWork>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            methods: Arc::clone(methods),
            relays: Arc::clone(relays),
            reader: Arc::clone(reader),
            operations: Arc::clone(operations),
            failed_work: Arc::clone(failed_work),
        })
    }

    pub(crate) async fn unlink(
        &self,
        name: LinkName<'_>,
        give_up: bool,
        deadline: Instant,
    ) -> Result<FsmLinks, ApiError> {
        let group = self.group_of(name.fsm, deadline).await?;
        self.remove(name, (group, self.route(group, name)), give_up, deadline)
            .await?;
        Ok(self.reader.show(name.fsm, group, deadline).await.0)
    }

    /// Removes a link on behalf of a caller who may deploy its receiver, `fsm`.
    pub(crate) async fn unlink_sender(
        &self,
        fsm: &str,
        name: LinkName<'_>,
        give_up: bool,
        deadline: Instant,
    ) -> Result<FsmLinks, ApiError> {
        let group = self.group_of(fsm, deadline).await?;
        let sender = self.cluster.directory().fsm(name.fsm).map(|fsm| fsm.group);
        let route = sender.and_then(|group| self.route(group, name));
        // Without a route to this fsm, the sender's queue of that name may belong to another receiver.
        let route = route.filter(|route| route.receiver == Receiver::Fsm(group));
        if let Some(sender) = sender.filter(|_| route.is_some()) {
            self.remove(name, (sender, route), give_up, deadline)
                .await?;
        } else if !self.end(group, name.sender(), deadline).await? {
            let hint = format!("`coracle fsm links {fsm}` lists the incoming links");
            return Err(LinkError::Missing.of(name).with_hint(hint));
        }
        Ok(self.reader.show(fsm, group, deadline).await.0)
    }

    async fn remove(
        &self,
        name: LinkName<'_>,
        (sender, route): (GroupId, Option<Route>),
        give_up: bool,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        // Giving up removes the route even if the sender is unrecoverable.
        if !give_up || route.is_none() {
            let ends = self.reader.ends(sender, halfway(deadline)).await;
            if !give_up {
                check_empty(name, &ends)?;
            }
            if route.is_none() && !ends?.outgoing.contains_key(name.link) {
                return Err(LinkError::Missing.of(name));
            }
        }
        // Giving up needs no reply from the sender: one entry removes the route, and the outbox relay closes the queue.
        let needs_sender = !give_up || self.is_restored_queue(name, sender, deadline).await;
        let mut closed = Ok(());
        if needs_sender && matches!(self.operations.enable(deadline).await?, Support::Enabled) {
            let (link, generation) = (
                name.link.to_owned(),
                route.map_or(0, |route| route.generation),
            );
            let kind = OperationKind::Unlink {
                sender,
                link,
                generation,
                give_up,
            };
            check_removed(&self.operations.run(kind, deadline).await?)?;
        } else {
            self.remove_route(name, (sender, route), give_up, deadline)
                .await?;
            if give_up {
                closed = self.close(name, sender, deadline).await;
            }
        }
        if let Some(Receiver::Fsm(receiver)) = route.map(|route| route.receiver) {
            // Best effort: on failure, the receiver's outbox relay ends the link, or it remains listed as held.
            let _later = self
                .end(receiver, name.sender(), short_deadline(deadline))
                .await;
        }
        closed.map_err(|obstacle| LinkError::NotClosed(obstacle).of(name))
    }

    /// Whether the sender has a queue without a generation, which no outbox relay closes.
    async fn is_restored_queue(
        &self,
        name: LinkName<'_>,
        sender: GroupId,
        deadline: Instant,
    ) -> bool {
        let ends = self.reader.ends(sender, short_deadline(deadline)).await;
        ends.is_ok_and(|ends| {
            ends.outgoing
                .get(name.link)
                .is_some_and(|queue| queue.generation == 0)
        })
    }

    /// Removes a route without an operation. Unless the backlog is given up, the queue is closed first.
    async fn remove_route(
        &self,
        name: LinkName<'_>,
        (sender, route): (GroupId, Option<Route>),
        give_up: bool,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        if !give_up {
            let generation = route.map_or(0, |route| route.generation);
            self.reader
                .close_if_empty(name, sender, generation, deadline)
                .await?;
        }
        if let Some(route) = route {
            let (link, expected) = (name.link.to_owned(), Some(route.generation));
            let step = LinkStep::Unlink {
                sender,
                link,
                expected,
            };
            let recorded = self.router.record(DirectoryCommand::Links(step), deadline);
            recorded.await.map_err(|failure| match give_up {
                true => ApiError::from(failure),
                false => LinkError::HalfRemoved(failure.why.to_string()).of(name),
            })?;
        }
        Ok(())
    }

    /// Closes a queue that has no route. The outbox relay does so if it can, because it first settles the known
    /// outcomes.
    async fn close(
        &self,
        name: LinkName<'_>,
        sender: GroupId,
        deadline: Instant,
    ) -> Result<(), Obstacle> {
        let ends = self.wait_closed(name, sender, deadline).await?;
        if ends.outgoing.contains_key(name.link) && self.route(sender, name).is_none() {
            let (link, generation) = (name.link.to_owned(), 0);
            let entry = LinkEntry::Close { link, generation };
            self.relays.propose(sender, entry, deadline).await?;
        }
        Ok(())
    }

    /// Waits until the outbox relay has closed the queue. The outbox relay ignores restored queues without a
    /// generation.
    async fn wait_closed(
        &self,
        name: LinkName<'_>,
        sender: GroupId,
        deadline: Instant,
    ) -> Result<Ends, Obstacle> {
        let is_over = |ends: &Ends| {
            ends.outgoing
                .get(name.link)
                .is_none_or(|queue| queue.generation == 0)
                || self.route(sender, name).is_some()
        };
        self.wait_for(name, sender, is_over, deadline).await
    }

    /// Removes the receiving end of a link that has no route. Returns true if that end existed.
    async fn end(
        &self,
        receiver: GroupId,
        sender: Sender,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let ends = self.reader.ends(receiver, deadline).await?;
        let Some(generation) = ends.incoming(&sender).map(|end| end.generation) else {
            return Ok(false);
        };
        // The link may have been created again.
        self.router.catch_up(deadline).await?;
        let routes = self.cluster.directory().routes(receiver);
        if routes
            .incoming
            .get(&sender.fsm)
            .is_none_or(|links| !links.contains(&sender.link))
        {
            self.relays
                .propose(receiver, LinkEntry::End { sender, generation }, deadline)
                .await?;
        }
        Ok(true)
    }

    pub(crate) async fn retry(
        &self,
        name: LinkName<'_>,
        deadline: Instant,
    ) -> Result<FsmLinks, ApiError> {
        let link = name.link.to_owned();
        let group = self.group_of(name.fsm, deadline).await?;
        let links = self
            .propose(name, LinkEntry::Retry { link }, deadline)
            .await?;
        // Failed messages need an entry of their own, because the host also proposes `Retry` without a request.
        let ends = self.reader.ends(group, deadline).await;
        if !ends
            .map_err(Failure::in_doubt)?
            .failed_messages
            .contains_key(name.link)
        {
            return Ok(links);
        }
        let entry = FailedWorkEntry {
            action: WorkAction::Retry {
                resends_unknown: false,
            },
            selection: WorkSelection {
                link: Some(name.link.to_owned()),
                ..WorkSelection::default()
            },
        };
        let retried = self.failed_work.change(name.fsm, entry, deadline).await;
        retried.map_err(Failure::in_doubt)?;
        Ok(self.reader.show(name.fsm, group, deadline).await.0)
    }

    pub(crate) async fn drop_answers(
        &self,
        name: LinkName<'_>,
        deadline: Instant,
    ) -> Result<FsmLinks, ApiError> {
        let link = name.link.to_owned();
        self.propose(name, LinkEntry::DropAnswers { link }, deadline)
            .await
    }

    /// Proposes an entry about a link to the sender's log. The link must have a queue or pending answers.
    async fn propose(
        &self,
        name: LinkName<'_>,
        entry: LinkEntry,
        deadline: Instant,
    ) -> Result<FsmLinks, ApiError> {
        let group = self.group_of(name.fsm, deadline).await?;
        let ends = self.reader.ends(group, deadline).await?;
        if !ends.names().any(|link| link == name.link) {
            return Err(LinkError::Missing.of(name));
        }
        self.relays.propose(group, entry, deadline).await?;
        Ok(self.reader.show(name.fsm, group, deadline).await.0)
    }

    /// Polls a sender until `is_wanted` holds, or returns the obstacle. Gives up early enough to answer the client.
    async fn wait_for(
        &self,
        name: LinkName<'_>,
        sender: GroupId,
        is_wanted: impl Fn(&Ends) -> bool,
        deadline: Instant,
    ) -> Result<Ends, Obstacle> {
        let ([mut delay, longest], until) = (POLL_DELAYS, halfway(deadline));
        loop {
            let mut ends = self.reader.ends(sender, halfway(deadline)).await?;
            if is_wanted(&ends) {
                return Ok(ends);
            }
            if Instant::now() + delay >= until {
                let error = ends.last_errors.remove(name.link);
                return Err(error.map_or(Obstacle::Timeout, Obstacle::Relay));
            }
            sleep(delay).await;
            delay = longest.min(2 * delay);
        }
    }

    /// Catches up the local directory, and resolves an fsm's name.
    async fn group_of(&self, fsm: &str, deadline: Instant) -> Result<GroupId, Failure> {
        self.router.catch_up(deadline).await?;
        self.router.group_of(fsm, deadline).await
    }

    fn route(&self, sender: GroupId, name: LinkName<'_>) -> Option<Route> {
        self.cluster
            .directory()
            .link(sender, name.link)
            .map(|link| link.route)
    }
}
