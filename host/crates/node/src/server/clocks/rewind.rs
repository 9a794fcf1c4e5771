//! Operator commands that accept a clock jump and rewind log time that has run ahead.
//!
//! A group's *log time* is the timestamp of its latest entry. It normally never decreases, so a leader with a fast
//! clock leaves it in the future. A node *holds* its time when it ignores a jump of its system clock.

use std::sync::Arc;

use coracle_client::{ClocksAccepted, Code, Rewound};
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::features::Feature;
use coracle_driver::links::LinkEntry;
use coracle_driver::payload::Body;
use coracle_proto::{GroupId, LogId, NodeId, ReadMode};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

use crate::server::clocks::{ANSWER_TIMEOUT, Clocks};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::fsms::Fsms;
use crate::server::peers::Peers;
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::reply::{HadClockJump, TimeIfAhead};
use crate::server::rpc::{Done, Failure, FailureKind, request};

/// The maximum number of concurrent requests to leaders.
const MAX_CONCURRENT_REQUESTS: usize = 32;

/// The maximum number of groups named in an error.
const MAX_NAMED: usize = 5;

/// The leaders' replies to one round of requests.
#[derive(Debug, Default)]
struct Round {
    /// The groups that were ahead, and their time.
    ahead: Vec<(GroupId, u64)>,
    failed: Vec<(GroupId, Failure)>,
}

/// Corrects the time of nodes and logs at an operator's request.
#[derive(Debug)]
pub(crate) struct TimeCorrector {
    node: NodeId,
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    features: Arc<Features>,
    clocks: Arc<Clocks>,
}

impl TimeCorrector {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        clocks: &Arc<Clocks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            clocks: Arc::clone(clocks),
        })
    }

    pub(crate) async fn accept_everywhere(
        &self,
        back_only: bool,
        deadline: Instant,
    ) -> ClocksAccepted {
        let mut done = ClocksAccepted::default();
        let mut answers = JoinSet::new();
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        for node in self.cluster.nodes.serving() {
            let peers = Arc::clone(&self.peers);
            let local_reply = (node == self.node).then(|| self.accept_here(back_only));
            // Older releases never hold their time back, so they have nothing to accept.
            if self.clocks.compares(node) != Some(false) {
                answers.spawn(async move {
                    let accept = request::AcceptClock { back_only };
                    match local_reply {
                        Some(reply) => (node, Ok(reply)),
                        None => (node, peers.request(node, accept, deadline).await),
                    }
                });
            }
        }
        let mut answers = answers.join_all().await;
        answers.sort_by_key(|(node, _)| *node);
        for (node, answer) in answers {
            match answer {
                Ok(HadClockJump(was_held)) => {
                    done.accepted.extend(was_held.then_some(node.0));
                }
                _ => done.silent.push(node.0),
            }
        }
        done
    }

    pub(crate) fn accept_here(&self, back_only: bool) -> HadClockJump {
        let was_held = self
            .cluster
            .time
            .with(|keeper, now| (!back_only || now.wall < keeper.time(now)) && keeper.accept(now));
        if was_held {
            warn!("an operator accepted this node's clock jump");
        }
        HadClockJump(was_held)
    }

    pub(crate) async fn rewind_all(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<Rewound, Failure> {
        self.features.use_feature(Feature::Clocks, deadline).await?;
        self.router.catch_up(deadline).await?;
        let mut done = Rewound::default();
        let before = self.cluster.time.now();
        // A clock that was corrected while its node was running has jumped backwards, and the node ignores that jump
        // until it is accepted.
        done.accepted = self.accept_everywhere(true, deadline).await.accepted;

        let directory = self.cluster.directory();
        let fsms = directory.fsms.values().filter(|fsm| !fsm.retiring);
        let groups = fsms.map(|fsm| fsm.group).chain([GroupId::SYSTEM]).collect();
        // Use only half of the remaining time, so that a group without a leader leaves time for the others.
        let probe_deadline =
            Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
        let found = self
            .request_from_leaders(groups, false, probe_deadline)
            .await;

        let (groups, times): (Vec<_>, Vec<_>) = found.ahead.into_iter().unzip();
        let (from, to) = (
            times.into_iter().fold(before, u64::max),
            self.cluster.time.now(),
        );
        // Rewind the tokens first, or an expired ticket would briefly become valid again.
        if from > self.clocks.far_ahead_of(to) {
            if !directory.histories.dated_after(to).is_empty()
                && let Err(failure) = self
                    .features
                    .use_feature(Feature::Operations, deadline)
                    .await
            {
                tracing::warn!(%failure, "cannot correct the timestamps in fsm histories");
            }
            let command = DirectoryCommand::RewindTokens { from, to };
            self.router.record(command, deadline).await?;
        }
        let rewound = self.request_from_leaders(groups, true, deadline).await;
        let failed: Vec<_> = found.failed.into_iter().chain(rewound.failed).collect();
        if !failed.is_empty() {
            return Err(self.incomplete_error(&failed));
        }
        let groups = rewound.ahead.into_iter();
        let groups = groups
            .filter_map(|(group, time)| self.clocks.time_ahead(group, time.saturating_sub(to)));
        done.groups = groups.collect();
        done.groups.sort_by(|a, b| a.fsm.cmp(&b.fsm));
        Ok(done)
    }

    async fn request_from_leaders(
        self: &Arc<Self>,
        groups: Vec<GroupId>,
        write: bool,
        deadline: Instant,
    ) -> Round {
        let (mut round, mut requests) = (Round::default(), JoinSet::new());
        let mut groups = groups.into_iter();
        loop {
            for group in groups
                .by_ref()
                .take(MAX_CONCURRENT_REQUESTS - requests.len())
            {
                let this = Arc::clone(self);
                requests.spawn(async move {
                    let here = |request| this.rewind_here(request, deadline);
                    (
                        group,
                        this.router
                            .change(request::Rewind { group, write }, deadline, here)
                            .await
                            .map(Done::reply),
                    )
                });
            }
            match requests.join_next().await {
                None => return round,
                Some(Ok((group, Ok(TimeIfAhead(time))))) => {
                    round.ahead.extend(time.map(|time| (group, time)));
                }
                Some(Ok((group, Err(failure)))) => round.failed.push((group, failure)),
                // The node is stopping.
                Some(Err(_)) => round
                    .failed
                    .push((GroupId::SYSTEM, FailureKind::Stopped.into())),
            }
        }
    }

    /// Returns the group's time if it is far ahead, and then rewinds it if `write` is set. This node must lead the
    /// group.
    pub(crate) async fn rewind_here(
        &self,
        request::Rewind { group, write }: request::Rewind,
        deadline: Instant,
    ) -> Result<TimeIfAhead, Failure> {
        self.replicas.check_leads(group)?;
        let term = self
            .cluster
            .leaders
            .term(group)
            .ok_or(FailureKind::NotLeader)?;
        let point = self
            .replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        self.replicas.wait_applied(group, point, deadline).await?;
        let logged = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?
            .totals
            .time;
        let time = (logged > self.clocks.far_ahead_of(self.cluster.time.now())).then_some(logged);
        if time.is_some() && write {
            self.rewind(group, LogId { term, index: point }, deadline)
                .await?;
        }
        Ok(TimeIfAhead(time))
    }

    /// Makes the next rewind keep the timers that wait for queue space. Returns false if that is needless or
    /// impossible.
    async fn prepare(&self, group: GroupId, deadline: Instant) -> Result<bool, Failure> {
        let view = self.fsms.links(group);
        let has_queues = view.is_some_and(|view| view.links.all_outgoing().next().is_some());
        if !has_queues
            || self
                .features
                .use_feature(Feature::Progress, halfway(deadline))
                .await
                .is_err()
        {
            return Ok(false);
        }
        let entry = Body::Link(LinkEntry::PrepareRewind);
        self.replicas.host_entry(group, entry, deadline).await?;
        Ok(true)
    }

    /// Logs the rewind. Without the feature `progress`, a second entry wakes the timers that wait for queue space.
    ///
    /// `seen` is an entry that this node has applied. The rewind is refused if the fsm is frozen for a restore, or if
    /// an entry after `seen` may freeze it.
    async fn rewind(&self, group: GroupId, seen: LogId, deadline: Instant) -> Result<(), Failure> {
        let is_prepared = self.prepare(group, deadline).await?;
        let timer_retry_entry = || self.fsms.links(group)?.entry_after_rewind();
        // Check before and after the rewind, because a queue may drain or fill in between.
        let before = timer_retry_entry();
        self.replicas
            .revision_entry(group, Body::Rewind, seen, deadline)
            .await?;
        warn!(%group, "an operator rewound the group's time");
        if !is_prepared && let Some(entry) = before.or_else(timer_retry_entry) {
            let retried = self.replicas.host_entry(group, Body::Link(entry), deadline);
            // Only warn: the time is now correct, so repeating the command would not help.
            if let Err(failure) = retried.await {
                warn!(%group, %failure, "cannot retry failed timers; they may not fire again until you run \
                     `coracle fsm link --retry`");
            }
        }
        Ok(())
    }

    fn incomplete_error(&self, failed: &[(GroupId, Failure)]) -> Failure {
        let directory = self.cluster.directory();
        let named = failed.iter().take(MAX_NAMED).map(|(group, failure)| {
            let name = directory
                .fsm_of(*group)
                .map_or("the cluster directory", |entry| entry.0);
            format!("{name}: {failure}")
        });
        let message = format!(
            "the time may still be wrong in {} of the groups; fix these errors and repeat the command: {}",
            failed.len(),
            named.collect::<Vec<_>>().join("; ")
        );
        Failure::not_applied(Code::Conflict, message).in_doubt()
    }
}
