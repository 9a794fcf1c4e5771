//! Performs the actions of outbox relays, subject to their tenants' rate limits.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *route* is a link's record in the cluster
//! directory (the replicated metadata). An *outbox relay* runs on an fsm's leader and delivers the messages that the
//! fsm has queued.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coracle_client::{Code, FsmState};
use coracle_driver::Event;
use coracle_driver::directory::{DirectoryCommand, LinkStep, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::links::{
    Action, ActionId, Attempt, LinkEntry, LinkRequest, LinkResponse, Queued, Route, Routes,
};
use coracle_driver::payload::Body;
use coracle_driver::shares::{Work, batch_limit};
use coracle_proto::{GroupId, LogId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};

use super::deferrals::Deferrals;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::data::throttle::Throttle;
use crate::server::fsms::Fsms;
use crate::server::hooks::Hooks;
use crate::server::replicas::{AWAITS_RESTORE, Replicas, state_of};
use crate::server::router::Router;
use crate::server::rpc::reply::{AppliedEntry, from_answer};
use crate::server::rpc::{Failure, FailureKind, request};

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::couriers::carrier";

/// The timeout for applying an entry or link request. It is short because duplicates are harmless and a pause must wait
/// for it.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a hook request waits for admission. Failing instead would double the retry delay.
const HOOK_ADMISSION_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval at which a hook request checks its tenant's token bucket.
const HOOK_ADMISSION_INTERVAL: Duration = Duration::from_millis(250);

/// The fixed fuel cost of a hook request, in addition to one unit per byte. A unit is about a nanosecond.
const HOOK_REQUEST_FUEL: u64 = 100_000;

/// How long an unlink has to remove its own route before the outbox relay does so. Also the retry delay of that
/// cleanup.
const REMOVAL_GRACE: Duration = Duration::from_secs(2);

const TAKES_NO_COMMANDS: &str = "the fsm takes no commands; `coracle status` shows why";

/// The last error of a link whose receiver refuses messages because it is paused.
pub(super) const RECEIVER_IS_PAUSED: &str = "at the receiver: the fsm is paused";

/// The result of an outbox relay action.
#[derive(Debug)]
pub(super) enum Completion {
    Proposed(ActionId, Result<(), String>),
    Delivered(ActionId, Result<LinkResponse, String>),
    Tried(ActionId, Attempt),
    /// [`RelayExecutor::finish_removals`] has ended.
    Removals,
}

/// Proposes entries to the logs of senders and receivers, and sends requests to hooks.
#[derive(Debug)]
pub(crate) struct RelayExecutor {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    fsms: Arc<Fsms>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    throttle: Arc<Throttle>,
    hooks: Hooks,
    deferrals: Deferrals,
}

impl RelayExecutor {
    pub(super) fn new(parts: &Components, throttle: &Arc<Throttle>, hooks: Hooks) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            fsms: Arc::clone(&parts.fsms),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            throttle: Arc::clone(throttle),
            hooks,
            deferrals: Deferrals::new(parts),
        })
    }

    /// Tells consensus that an automatic leadership transfer of `group` should wait for its webhooks.
    pub(super) fn announce_hooks(&self, group: GroupId) {
        self.inbox.push(Event::HooksStarted(group));
    }

    /// Performs one action. `routes` and `seen` must be the routes and the position of the view that the outbox relay
    /// was polled with. `draining` cancels unsent hook requests.
    pub(super) async fn perform(
        self: Arc<Self>,
        group: GroupId,
        routes: Arc<Routes>,
        seen: LogId,
        action: Action,
        mut draining: watch::Receiver<bool>,
    ) -> Completion {
        let deadline = Instant::now() + ENTRY_TIMEOUT;
        match action {
            Action::Propose { ticket, entry } => {
                let proposed = self.propose_for_relay(group, entry, seen, deadline).await;
                Completion::Proposed(
                    ticket,
                    proposed
                        .map(drop)
                        .map_err(|failure| error_at("sender", &failure)),
                )
            }
            Action::Deliver { ticket, to, parcel } => {
                let request = request::Deliver { group: to, parcel };
                let here = |request| self.deliver_here(request, deadline);
                let reply = self.router.propose(to, request, deadline, here).await;
                Completion::Delivered(
                    ticket,
                    reply.map_err(|failure| error_at("receiver", &failure)),
                )
            }
            Action::Request { ticket, message } => {
                let may_have_been_sent = AtomicBool::new(false);
                let request =
                    self.request(group, &routes, ticket.link(), &message, &may_have_been_sent);
                let cancelled = async {
                    let is_draining = draining.wait_for(|is_draining| *is_draining).await.is_ok();
                    is_draining && !may_have_been_sent.load(Ordering::Relaxed)
                };
                let tried = tokio::select! {
                    biased;
                    true = cancelled => Err(FailureKind::NotLeader.into()),
                    tried = Box::pin(request) => tried,
                };
                let attempt =
                    tried.unwrap_or_else(|failure| Attempt::NotSent(error_at("sender", &failure)));
                Completion::Tried(ticket, attempt)
            }
        }
    }

    /// Removes those `routes` whose queues the sender has permanently closed.
    ///
    /// An unlink closes the queue before it removes the route, and may be interrupted in between. The link then carries
    /// nothing, but its ends disagree, which would prevent backups from capturing a consistent state of both fsms.
    pub(super) async fn finish_removals(
        self: Arc<Self>,
        sender: GroupId,
        routes: Vec<(String, Route)>,
    ) -> Completion {
        sleep(REMOVAL_GRACE).await;
        for (link, route) in routes {
            if let Err(failure) = self.finish_removal(sender, &link, route).await {
                debug!(
                    target: LOG_TARGET, group = %sender, link, %failure,
                    "cannot finish removing a link: its queue is closed, but the cluster directory still lists \
                     the link"
                );
            }
        }
        Completion::Removals
    }

    async fn finish_removal(
        &self,
        sender: GroupId,
        link: &str,
        route: Route,
    ) -> Result<(), Failure> {
        let deadline = Instant::now() + ENTRY_TIMEOUT;
        // Test whether the link is permanently closed by trying to open it. If the sender has no queue after this
        // entry, the link was closed, and its route can be removed.
        let entry = LinkEntry::Open {
            link: link.to_owned(),
            route,
        };
        let group = sender;
        let proposed = self.propose_here(request::ProposeLink { group, entry }, deadline);
        let index = proposed.await?.index;
        let view = self.fsms.links(sender).ok_or(FailureKind::NotHosted)?;
        if view.index < index || view.links.outgoing(link).is_some() {
            return Ok(());
        }
        let step = LinkStep::Unlink {
            sender,
            link: link.to_owned(),
            expected: Some(route.generation),
        };
        let command = DirectoryCommand::Links(step);
        self.router.record(command, deadline).await?;
        info!(target: LOG_TARGET, %group, link, "the interrupted removal of a link is finished");
        Ok(())
    }

    /// Proposes an entry on which the outbox relay decided when the entry `seen` was the last applied one.
    async fn propose_for_relay(
        &self,
        group: GroupId,
        entry: LinkEntry,
        seen: LogId,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        if !matches!(entry, LinkEntry::End { .. }) {
            return self
                .propose_here(request::ProposeLink { group, entry }, deadline)
                .await;
        }
        // An `End` that followed a restore would delete the outcomes of the restored link.
        self.check_running(group)?;
        self.replicas
            .revision_entry(group, Body::Link(entry), seen, deadline)
            .await
    }

    /// Proposes a link entry. This node must lead the group.
    pub(crate) async fn propose_here(
        &self,
        request::ProposeLink { group, entry }: request::ProposeLink,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.check_running(group)?;
        match &entry {
            // Catch up first, because a stale directory could resurrect a removed link.
            LinkEntry::Open { link, route } | LinkEntry::OpenHook { link, route, .. } => {
                Box::pin(self.router.catch_up(deadline)).await?;
                if self
                    .cluster
                    .directory()
                    .link(group, link)
                    .map(|link| link.route)
                    != Some(*route)
                {
                    return Err(route_changed());
                }
            }
            // The count is zero because the worker charges for the callbacks that the receipts trigger.
            LinkEntry::Receipts { receipts, .. } | LinkEntry::PriorityReceipts { receipts, .. } => {
                let log_bytes = Some(receipts.iter().map(|receipt| receipt.answer.size()).sum());
                self.throttle
                    .wait(
                        Work {
                            group,
                            count: 0,
                            log_bytes,
                        },
                        deadline,
                    )
                    .await?;
            }
            _ => {}
        }
        self.replicas
            .host_entry(group, Body::Link(entry), deadline)
            .await
    }

    /// Proposes a link request to the receiver's log. This node must lead the receiver.
    pub(crate) async fn deliver_here(
        &self,
        request::Deliver { group, mut parcel }: request::Deliver,
        deadline: Instant,
    ) -> Result<LinkResponse, Failure> {
        self.check_running(group)?;
        let seen = match &parcel {
            LinkRequest::Accept(accept) => {
                Some(Box::pin(self.check_generation(group, accept.generation, deadline)).await?)
            }
            _ => None,
        };
        let mut delivery = None;
        let permit = if let LinkRequest::Delivery { header, commands } = &mut parcel {
            // The worker would refuse the messages too, but only after each attempt had been written to the log.
            self.check_not_paused(group)?;
            if self.deferrals.must_wait(group, &header.sender) {
                return Ok(LinkResponse::Answers(Vec::new()));
            }
            // Truncating is safe, because the outbox relay resends unanswered messages.
            let max_commands = self.batch_limit(group);
            commands.truncate(max_commands);
            header.span.digests.truncate(max_commands);
            delivery = Some((header.sender.clone(), commands.len()));
            let work = Work {
                group,
                count: commands.len(),
                log_bytes: Some(commands.iter().map(|command| command.len()).sum()),
            };
            self.throttle.wait(work, deadline).await?
        } else {
            None
        };
        let entry = parcel.into_body();
        let entry =
            entry.map_err(|error| Failure::not_applied(Code::BadRequest, error.to_string()))?;
        let entry = match self.cluster.directory().uses(Feature::Corrections) {
            true => entry.with_priority(),
            false => entry,
        };
        let event = |waiter| match seen {
            Some(seen) => Event::ProposeRevision {
                group,
                entry,
                seen,
                waiter,
            },
            None => Event::ProposeHost {
                group,
                entry,
                waiter: Some(waiter),
            },
        };
        let answer = self.inbox.request_raw(deadline, event).await?;
        let response = LinkResponse::of(&answer);
        if let Some(permit) = permit.filter(|_| response.is_some()) {
            permit.committed();
        }
        if let (Some((sender, count)), Some(LinkResponse::Answers(answers))) = (delivery, &response)
        {
            self.deferrals.record(group, sender, answers.len() < count);
        }
        response.ok_or_else(|| {
            from_answer(answer)
                .err()
                .unwrap_or_else(|| FailureKind::Nonsense.into())
        })
    }

    /// Fails unless a link to `group` has this generation. Returns a log position that precedes the check, so that the
    /// proposal can be refused if a restore has followed.
    ///
    /// A restore renews its links' generations. An `Accept` from before the restore would make the restored receiver
    /// forget outcomes that the restored sender still needs.
    async fn check_generation(
        &self,
        group: GroupId,
        generation: u64,
        deadline: Instant,
    ) -> Result<LogId, Failure> {
        let term = self.cluster.leaders.term(group);
        let term = term.ok_or(FailureKind::NotLeader)?;
        let index = self.replicas.confirm_lead(group, deadline).await?;
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        match directory.has_incoming_generation(group, generation) {
            true => Ok(LogId { term, index }),
            false => Err(route_changed()),
        }
    }

    /// Fails unless this node leads the fsm and the fsm is running. Otherwise a link entry would have no effect, or
    /// would reach an fsm without state and cause the link to be held (suspended).
    fn check_running(&self, group: GroupId) -> Result<(), Failure> {
        self.replicas.check_leads(group)?;
        self.replicas.check_serving(group)?;
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        match state_of(&self.cluster, &status) {
            FsmState::Running if status.tables.is_some() => Ok(()),
            FsmState::Running => Err(FailureKind::NoMethods.into()),
            _ => Err(Failure::not_applied(Code::Unavailable, TAKES_NO_COMMANDS)),
        }
    }

    fn check_not_paused(&self, group: GroupId) -> Result<(), Failure> {
        match self.cluster.workers.get(group) {
            Some(status) if status.pause.is_paused() => Err(FailureKind::Paused.into()),
            _ => Ok(()),
        }
    }

    fn batch_limit(&self, group: GroupId) -> usize {
        let directory = self.cluster.directory();
        let limit = directory
            .fsm_of(group)
            .map(|(name, _)| batch_limit(&directory, tenant_of(name)));
        limit
            .and_then(|limit| limit.try_into().ok())
            .unwrap_or(usize::MAX)
    }

    /// Sends a message to a hook. An error means that nothing was sent. Sets `may_have_been_sent` before sending the
    /// first byte.
    async fn request(
        &self,
        group: GroupId,
        routes: &Routes,
        link: &str,
        message: &Queued,
        may_have_been_sent: &AtomicBool,
    ) -> Result<Attempt, Failure> {
        let deadline = Instant::now() + HOOK_ADMISSION_TIMEOUT;
        // An isolated node would not learn that a host was removed from the allowlist.
        let quorum_contact = self
            .cluster
            .changes
            .wait_for(deadline, || self.cluster.contact.is_recent().then_some(()));
        quorum_contact.await.ok_or(FailureKind::NoLeader)?;
        let usage = &self.cluster.usage;
        while Instant::now() < deadline
            && !usage.with(|shares, now, directory| shares.has_tokens(now, directory, group))
        {
            sleep(HOOK_ADMISSION_INTERVAL).await;
        }
        self.throttle
            .wait(
                Work {
                    group,
                    count: 1,
                    log_bytes: None,
                },
                deadline,
            )
            .await?;
        usage.charge(group, (1, HOOK_REQUEST_FUEL + message.command.len() as u64));
        self.check_running(group)?;
        self.check_not_paused(group)?;
        let directory = self.cluster.directory();
        if directory.link(group, link).map(|link| &link.route) != routes.outgoing.get(link) {
            return Err(route_changed());
        }
        let latest = || {
            may_have_been_sent.store(true, Ordering::Relaxed);
            self.cluster.directory()
        };
        let tried = self.hooks.request(&directory, group, link, message, latest);
        Ok(tried.await)
    }
}

fn route_changed() -> Failure {
    Failure::not_applied(Code::Conflict, "the link was changed meanwhile")
}

/// Formats a failure at one end as the link's last error. The monitor role can read it, so it omits text from the
/// guest.
pub(crate) fn error_at(end: &str, failure: &Failure) -> String {
    match &failure.why {
        FailureKind::Ended { cause } if cause == AWAITS_RESTORE => format!("at the {end}: {cause}"),
        FailureKind::Ended { .. }
        | FailureKind::Suspended { .. }
        | FailureKind::Stuck { .. }
        | FailureKind::Again { .. } => {
            format!("at the {end}: {TAKES_NO_COMMANDS}")
        }
        FailureKind::Paused => format!("at the {end}: the fsm is paused"),
        why => format!("at the {end}: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listing_recognises_the_error_of_a_paused_receiver() {
        assert_eq!(
            error_at("receiver", &FailureKind::Paused.into()),
            RECEIVER_IS_PAUSED
        );
    }

    #[test]
    fn a_last_error_does_not_repeat_what_a_machine_has_said() {
        let cause = || "sesame".to_owned();
        for why in [
            FailureKind::Ended { cause: cause() },
            FailureKind::Suspended { cause: cause() },
        ] {
            assert!(!error_at("receiver", &why.into()).contains("sesame"));
        }
        assert!(
            error_at("receiver", &FailureKind::NoLeader.into())
                .starts_with("at the receiver: no leader")
        );
    }
}
