//! Reads links from the leaders of their ends, and closes those that are empty.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). The link's *ends* are its state inside the sending and the receiving fsm.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, FsmLinks, LinkState, Outcome};
use coracle_driver::features::Feature;
use coracle_driver::links::{HoldReason, LinkEntry};
use coracle_driver::operations::{AbortReason, Obstacle, Operation, OperationPhase};
use coracle_proto::GroupId;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::time::{Instant, sleep};

use super::error::LinkError;
use super::name::LinkName;
use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::fsms::Fsms;
use crate::server::operations::outcome::failure_of;
use crate::server::relays::ends::{EndedLinks, Ends};
use crate::server::relays::{RelayManager, error_at, listing};
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, FailureKind, request};

/// The timeout for a leader whose reply is optional.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of leaders that one request queries concurrently.
const MAX_CONCURRENT_READS: usize = 32;

/// How long a backup waits for links to open. A handshake normally takes three log entries.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

const HANDSHAKE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the deadline for a leader whose reply is optional.
pub(super) fn short_deadline(deadline: Instant) -> Instant {
    halfway(deadline).min(Instant::now() + READ_TIMEOUT)
}

/// Lists links and closes empty queues, without changing the cluster directory.
#[derive(Debug)]
pub(crate) struct LinkReader {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    relays: Arc<RelayManager>,
}

impl LinkReader {
    pub(crate) fn new(parts: &Components, relays: &Arc<RelayManager>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            relays: Arc::clone(relays),
        })
    }

    pub(crate) async fn list(&self, fsm: &str, deadline: Instant) -> Result<FsmLinks, Failure> {
        // If group 0 has no leader, use the local routes, unless there are none or they disagree with the ends.
        let caught_up = self.router.catch_up(short_deadline(deadline)).await;
        let group = self.router.group_of(fsm, deadline).await?;
        match self.show(fsm, group, deadline).await {
            (all, Some(failure)) if all.is_empty() => Err(failure),
            (all, _) if all.is_empty() || is_changing(&all) => caught_up.map(|()| all),
            (all, _) => Ok(all),
        }
    }

    /// Returns a best-effort listing of an fsm's links, and the error if its own leader did not reply.
    pub(super) async fn show(
        &self,
        fsm: &str,
        group: GroupId,
        deadline: Instant,
    ) -> (FsmLinks, Option<Failure>) {
        let (ends, failure) = self.ends_or_local(group, short_deadline(deadline)).await;
        let directory = self.cluster.directory();
        let mut all = listing::list(&directory, fsm, group, &ends);
        if let Some(failure) = &failure {
            show_unknown(&mut all, failure);
        }
        let receivers = all.outgoing.iter().filter_map(|link| link.to.as_ref());
        let senders = all.incoming.iter().filter_map(|link| link.from.as_ref());
        let others = receivers
            .chain(senders)
            .filter_map(|name| Some((name.clone(), directory.fsm(name)?.group)));
        let mut responses = self.ends_of_each(others.collect(), short_deadline(deadline));
        while let Some((other, _, ends)) = responses.next().await {
            merge_other_end(&mut all, &other, &ends);
        }
        (all, failure)
    }

    /// Closes a link if it is empty. The check happens when the sender applies the log entry, because a command may
    /// send a message right after any read.
    pub(super) async fn close_if_empty(
        &self,
        name: LinkName<'_>,
        sender: GroupId,
        generation: u64,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let link = name.link.to_owned();
        let entry = LinkEntry::CloseIfEmpty { link, generation };
        match self.relays.propose(sender, entry, deadline).await {
            Ok(_) => Ok(()),
            Err(failure) if matches!(failure.why, FailureKind::Refused { .. }) => {
                Err(LinkError::InUse.of(name))
            }
            Err(failure) => Err(LinkError::MayBeClosed(error_at("sender", &failure)).of(name)),
        }
    }

    /// Closes the links between an fsm that is being removed and other fsms, and returns their number. Their routes are
    /// removed with the fsm.
    pub(crate) async fn close_all(
        &self,
        fsm: &str,
        group: GroupId,
        deadline: Instant,
    ) -> Result<usize, ApiError> {
        let directory = self.cluster.directory();
        if directory.fsm(fsm).is_none_or(|fsm| fsm.retiring) {
            return Ok(0);
        }
        // Check first, so that a refusal rarely leaves some links closed.
        self.check_no_backlog(fsm, group, deadline).await?;
        let incoming = BTreeSet::from_iter(directory.links_to(group));
        let outgoing = BTreeSet::from_iter(
            directory
                .links_of(group)
                .map(|link| (group, link.0.as_str())),
        );
        // The symmetric difference excludes links from the fsm to itself.
        let (links, mut closed) = (Vec::from_iter(&incoming ^ &outgoing), 0);
        for (sender, link) in links {
            let (Some((from, _)), Some(wanted)) =
                (directory.fsm_of(sender), directory.link(sender, link))
            else {
                continue;
            };
            let (name, generation) = (LinkName::new(from, link), wanted.route.generation);
            let closing = self.close_if_empty(name, sender, generation, deadline);
            closing
                .await
                .map_err(|error| after_closing(error, fsm, closed))?;
            closed += 1;
        }
        Ok(closed)
    }

    /// Refuses the removal of an fsm while messages wait to leave it or to reach it.
    pub(crate) async fn check_no_backlog(
        &self,
        fsm: &str,
        group: GroupId,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let directory = self.cluster.directory();
        let fsm_ends = self.ends(group, short_deadline(deadline)).await;
        // An unrecoverable fsm can be removed once it has no routes.
        let routed = directory.links_of(group).map(|(link, _)| link);
        for link in routed.chain(fsm_ends.iter().flat_map(Ends::names)) {
            check_empty(LinkName::new(fsm, link), &fsm_ends)?;
        }
        let senders = directory
            .links_to(group)
            .filter_map(|(sender, _)| Some((directory.fsm_of(sender)?.0.to_owned(), sender)));
        let mut responses = self.ends_of_each(senders.collect(), halfway(deadline));
        while let Some((name, sender, ends)) = responses.next().await {
            for (_, link) in directory.links_to(group).filter(|link| link.0 == sender) {
                check_empty(LinkName::new(&name, link), &ends)?;
            }
        }
        Ok(())
    }

    /// Waits for the handshakes of the links from `senders` to other fsms, for at most [`HANDSHAKE_TIMEOUT`].
    pub(crate) async fn wait_for_handshakes(&self, senders: &[GroupId], deadline: Instant) {
        let deadline = halfway(deadline).min(Instant::now() + HANDSHAKE_TIMEOUT);
        let wait = |sender| async move {
            while Instant::now() < deadline && self.awaits_handshake(sender, deadline).await {
                sleep(HANDSHAKE_POLL_INTERVAL).await;
            }
        };
        stream::iter(senders.iter().copied())
            .for_each_concurrent(MAX_CONCURRENT_READS, wait)
            .await;
    }

    /// Also returns false if the sender does not reply, so that an unavailable fsm does not keep the caller polling.
    async fn awaits_handshake(&self, sender: GroupId, deadline: Instant) -> bool {
        let Ok(ends) = self.ends(sender, deadline).await else {
            return false;
        };
        let directory = self.cluster.directory();
        let mut to_fsms = directory
            .links_of(sender)
            .filter(|(_, link)| !link.route.receiver.is_hook());
        to_fsms.any(|(name, link)| {
            ends.outgoing
                .get(name)
                .is_none_or(|end| end.awaits_handshake(&link.route))
        })
    }

    fn ends_of_each(
        &self,
        fsms: BTreeSet<(String, GroupId)>,
        deadline: Instant,
    ) -> BoxStream<'_, (String, GroupId, Result<Ends, Failure>)> {
        let request_ends =
            move |(fsm, group)| async move { (fsm, group, self.ends(group, deadline).await) };
        stream::iter(fsms)
            .map(request_ends)
            .buffer_unordered(MAX_CONCURRENT_READS)
            .boxed()
    }

    async fn ends_or_local(&self, group: GroupId, deadline: Instant) -> (Ends, Option<Failure>) {
        match self.ends(group, deadline).await {
            Ok(ends) => (ends, None),
            Err(failure) => {
                let local = self
                    .fsms
                    .links(group)
                    .map(|view| self.relays.ends(group, &view));
                (local.unwrap_or_default(), Some(failure))
            }
        }
    }

    /// Returns true if a group has a leader that is neither halted nor waiting for a restore.
    pub(crate) async fn is_serving(&self, group: GroupId, deadline: Instant) -> bool {
        let here = |request| self.ends_here(request, deadline);
        Box::pin(
            self.router
                .at_leader(request::LinkEnds::of(group), deadline, here),
        )
        .await
        .is_ok()
    }

    pub(super) async fn ends(&self, group: GroupId, deadline: Instant) -> Result<Ends, Failure> {
        self.request_ends(request::LinkEnds::of(group), deadline)
            .await
    }

    /// Asks the leader of a group for its ends. This node's directory must be current, because the request is skipped
    /// unless the directory shows that the feature `messages` is in use.
    pub(super) async fn request_ends(
        &self,
        request: request::LinkEnds,
        deadline: Instant,
    ) -> Result<Ends, Failure> {
        if !self.cluster.directory().uses(Feature::Messages) {
            return Ok(Ends::default());
        }
        let here = |request| self.ends_here(request, deadline);
        let JsonReply(json) = Box::pin(self.router.at_leader(request, deadline, here)).await?;
        serde_json::from_str(&json).map_err(|_| FailureKind::Nonsense.into())
    }

    /// Returns a group's link ends as JSON. This node must be the leader.
    pub(crate) async fn ends_here(
        &self,
        request::LinkEnds {
            group,
            window_of,
            compare,
        }: request::LinkEnds,
        deadline: Instant,
    ) -> Result<JsonReply, Failure> {
        self.replicas.confirm_lead(group, deadline).await?;
        self.replicas.check_serving(group)?;
        let view = self
            .fsms
            .links_for_inspection(group)
            .ok_or(FailureKind::NotHosted)?;
        let ends = Ends {
            ended: window_of.as_deref().map(|link| EndedLinks {
                outgoing: view.links.ended_outgoing(link),
                incoming: view.links.ended_incoming(link),
            }),
            window: window_of.and_then(|link| Some(view.links.outgoing(&link)?.window())),
            continues: compare.is_some_and(|(sender, window)| {
                view.links
                    .incoming(&sender)
                    .is_some_and(|end| end.continues(&window))
            }),
            ..self.relays.ends(group, &view)
        };
        let json = serde_json::to_string(&ends).map(JsonReply);
        json.map_err(|error| Failure::not_applied(Code::Internal, error.to_string()))
    }
}

/// Returns the error of an aborted removal of a link or an fsm. Nothing has changed in that case.
pub(crate) fn check_removed(operation: &Operation) -> Result<(), ApiError> {
    if let OperationPhase::Aborted(AbortReason::Refused { fsm, obstacle }) = &operation.phase
        && let Obstacle::Backlog { link, messages } = obstacle
    {
        return Err(LinkError::Backlog(*messages).of(LinkName::new(fsm, link)));
    }
    failure_of(operation).map_or(Ok(()), |failure| Err(failure.into()))
}

/// Amends the error of an fsm removal that failed after closing `closed` links.
pub(crate) fn after_closing(error: ApiError, fsm: &str, closed: usize) -> ApiError {
    match closed {
        0 => error,
        _ => error.with_outcome(Outcome::Unknown).with_hint(format!(
            "some links of {fsm} are already closed: repeat the removal, or recreate the links with `coracle fsm \
             link`"
        )),
    }
}

/// Refuses unless the sender has said that the link has no backlog.
pub(super) fn check_empty(
    name: LinkName<'_>,
    sender: &Result<Ends, Failure>,
) -> Result<(), ApiError> {
    match sender.as_ref().map(|ends| ends.backlog(name.link)) {
        Ok(0) => Ok(()),
        Ok(backlog) => Err(LinkError::Backlog(backlog).of(name)),
        Err(failure) => Err(LinkError::UnknownBacklog(error_at("sender", failure)).of(name)),
    }
}

fn show_unknown(all: &mut FsmLinks, failure: &Failure) {
    for link in &mut all.outgoing {
        (link.state, link.last_error) = (LinkState::Unknown, Some(error_at("sender", failure)));
    }
    for link in &mut all.incoming {
        link.state = LinkState::Unknown;
    }
}

/// Merges the ends of the fsm `other` into a listing. An idle sender does not learn that its receiver holds a link, and
/// a receiver never learns that its sender does.
fn merge_other_end(all: &mut FsmLinks, other: &str, ends: &Result<Ends, Failure>) {
    for link in all
        .outgoing
        .iter_mut()
        .filter(|link| link.to.as_deref() == Some(other))
    {
        let sender = LinkName::new(&all.fsm, &link.name).sender();
        match ends.as_ref().map(|ends| ends.incoming(&sender)) {
            Ok(Some(end))
                if end.is_held && matches!(link.state, LinkState::Open | LinkState::Unknown) =>
            {
                listing::show_hold(link, HoldReason::Rejected);
            }
            Err(failure) if link.last_error.is_none() => {
                link.last_error = Some(error_at("receiver", failure))
            }
            _ => {}
        }
    }
    for link in all
        .incoming
        .iter_mut()
        .filter(|link| link.from.as_deref() == Some(other))
    {
        let queue = ends
            .as_ref()
            .ok()
            .and_then(|ends| ends.outgoing.get(&link.name));
        if queue.is_some_and(|queue| queue.is_held()) {
            link.state = LinkState::Held;
        }
    }
}

/// Returns true if a link appears to be opening or closing, which a stale directory can also cause.
fn is_changing(all: &FsmLinks) -> bool {
    let outgoing = all.outgoing.iter().map(|link| link.state);
    let mut states = outgoing.chain(all.incoming.iter().map(|link| link.state));
    states.any(|state| matches!(state, LinkState::Opening | LinkState::Closed))
}

#[cfg(test)]
mod tests {
    use coracle_client::{IncomingLink, OutgoingLink};

    use super::*;
    use crate::server::relays::ends::tests::ends;

    /// The open links of `shop` to and from `bank`, given the response of `bank`.
    fn joined(bank: &Result<Ends, Failure>) -> FsmLinks {
        let (mut to, mut from) = (OutgoingLink::default(), IncomingLink::default());
        (to.name, to.to, to.state) = ("bank".into(), Some("acme/bank".into()), LinkState::Open);
        (from.name, from.from, from.state) = ("savings".into(), to.to.clone(), LinkState::Open);
        let mut all = FsmLinks::default();
        (all.fsm, all.outgoing, all.incoming) = ("acme/shop".into(), vec![to], vec![from]);
        merge_other_end(&mut all, "acme/bank", bank);
        all
    }

    #[test]
    fn a_link_that_only_the_other_end_holds_is_shown_as_held() {
        let all = joined(&Ok(ends()));
        assert_eq!(
            (all.outgoing[0].state, all.incoming[0].state),
            (LinkState::Open, LinkState::Held)
        );
        let mut restored = ends();
        restored.incoming[0].is_held = true;
        assert_eq!(joined(&Ok(restored)).outgoing[0].state, LinkState::Held);
    }

    #[test]
    fn a_receiver_without_a_leader_is_a_last_error() {
        let all = joined(&Err(FailureKind::NoLeader.into()));
        assert!(
            all.outgoing[0]
                .last_error
                .as_ref()
                .unwrap()
                .contains("no leader")
        );
    }

    #[test]
    fn a_silent_sender_is_not_taken_for_one_without_a_backlog() {
        let name = |link| LinkName::new("bank", link);
        assert!(check_empty(name("old"), &Ok(ends())).is_ok());
        assert!(check_empty(name("savings"), &Ok(ends())).is_err());
        assert!(check_empty(name("old"), &Err(FailureKind::NoLeader.into())).is_err());
    }
}
