//! Proposes entries to local replicas and waits for their progress. This module never contacts other nodes.
//!
//! A *worker* applies one group's committed log entries to its state machine. A *host entry* is a log entry for the
//! node itself, such as an upgrade, rather than a client's command. A *read point* is a commit index at which the
//! leader confirmed its leadership (Raft's read index).

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{Code, FsmState, Outcome};
use coracle_driver::directory::{DirectoryCommand, Refusal};
use coracle_driver::fsm::{MAX_FAILURES, WorkerState, WorkerStatus};
use coracle_driver::operations::FROZEN;
use coracle_driver::payload::Body;
use coracle_driver::task::{Command, UnknownReason};
use coracle_driver::{Event, Proposal};
use coracle_proto::{GroupId, Index, LogId, NodeId, ReadMode};
use tokio::time::{Instant, sleep, timeout_at};

use crate::metrics::{Ended, Metrics};
use crate::server::cluster::ClusterView;
pub(crate) use crate::server::cluster::workers::is_stuck_replica;
use crate::server::consensus::Inbox;
use crate::server::rpc::reply::{Applied, AppliedEntry, CallReply, RunReply};
use crate::server::rpc::{Failure, FailureKind, Reply, request};

/// The interval between checks that an awaited replica still receives entries.
const LAG_POLL_INTERVAL: Duration = Duration::from_secs(1);

const RETIRED: &str = "the fsm is retired";

/// The error text of an fsm that awaits a restore. Nodes without a replica match on it, so it must not change.
pub(super) const AWAITS_RESTORE: &str =
    "the fsm waits for a restore to give it its state; if that was interrupted, run it again";

/// The replicas of all groups that this node hosts.
#[derive(Debug)]
pub(crate) struct Replicas {
    node: NodeId,
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    metrics: Arc<Metrics>,
}

impl Replicas {
    pub(crate) fn new(
        node: NodeId,
        cluster: Arc<ClusterView>,
        inbox: Inbox,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            cluster,
            inbox,
            metrics,
        })
    }

    /// Fails with `NotLeader` unless this node leads the group.
    pub(crate) fn check_leads(&self, group: GroupId) -> Result<(), Failure> {
        let leader = self.cluster.leaders.get(group);
        if leader == Some(self.node) {
            return Ok(());
        }
        Err(Failure {
            leader: leader.map(|leader| leader.0),
            ..FailureKind::NotLeader.into()
        })
    }

    /// Fails fast on the leader if the fsm is halted, quarantined, retired or awaiting a restore.
    pub(crate) fn check_serving(&self, group: GroupId) -> Result<(), Failure> {
        let status = self.cluster.workers.get(group);
        let cause = match status.as_ref().map(|status| &status.state) {
            Some(state @ (WorkerState::Halted { .. } | WorkerState::Quarantined(_))) => {
                describe(state)
            }
            Some(WorkerState::Retired) => RETIRED.into(),
            _ if status
                .as_ref()
                .is_some_and(|status| self.cluster.awaits_restore(status)) =>
            {
                AWAITS_RESTORE.into()
            }
            _ => return Ok(()),
        };
        match self.cluster.leaders.get(group) == Some(self.node) {
            true => Err(FailureKind::Ended { cause }.into()),
            false => Ok(()),
        }
    }

    /// Fails if the local replica is waiting for a restore to provide its initial state.
    pub(crate) fn check_filled(&self, group: GroupId) -> Result<(), Failure> {
        let status = self.cluster.workers.get(group);
        if status.is_some_and(|status| self.cluster.awaits_restore(&status)) {
            let cause = AWAITS_RESTORE.into();
            return Err(FailureKind::Ended { cause }.into());
        }
        Ok(())
    }

    /// Fails if the fsm is retired. Its replicas can be removed at any time, so a new entry might never be applied and
    /// its outcome would be unknown.
    pub(crate) fn check_not_retired(&self, group: GroupId) -> Result<(), Failure> {
        let status = self.cluster.workers.get(group);
        if status.is_some_and(|status| status.state == WorkerState::Retired) {
            let cause = RETIRED.into();
            return Err(FailureKind::Ended { cause }.into());
        }
        Ok(())
    }

    /// Whether a local replica exists and, according to its applied log, is neither being added nor removed.
    pub(crate) fn is_settled(&self, group: GroupId) -> bool {
        let Some(status) = self.cluster.workers.get(group) else {
            return false;
        };
        let set = &status.configuration;
        let stays_learner = || {
            let directory = self.cluster.directory();
            let fsm = directory.fsm_of(group);
            fsm.is_some_and(|(_, fsm)| directory.wanted(fsm).learners.contains(&self.node))
        };
        group == GroupId::SYSTEM
            || set.voters.iter().any(|voter| voter.node == self.node)
            || self.cluster.leaders.get(group) == Some(self.node)
            || (set.learners.iter().any(|learner| learner.node == self.node) && stays_learner())
    }

    /// Whether the replica here is settled and keeps up.
    pub(crate) fn serves_reads(&self, group: GroupId) -> bool {
        self.is_settled(group) && self.keeps_up(group)
    }

    /// Whether an fsm is to run on other nodes only. A replica that is still here may never hear of its removal.
    pub(crate) fn is_elsewhere(&self, group: GroupId) -> bool {
        let directory = self.cluster.directory();
        let fsm = directory.fsm_of(group);
        fsm.is_some_and(|(_, fsm)| self.cluster.is_elsewhere(&directory, fsm))
    }

    /// Whether a read may have failed here only because the replica moves, so that the leader should answer it.
    pub(crate) fn is_due_to_move(&self, group: GroupId, failure: &Failure) -> bool {
        matches!(
            failure.code(),
            Code::Unavailable | Code::Busy | Code::TooStale
        ) && (failure.why == FailureKind::NotHosted
            || !self.is_settled(group)
            || self.is_elsewhere(group))
    }

    /// Returns the error for a group that has no local worker.
    pub(crate) fn not_hosted(&self, group: GroupId) -> Failure {
        let directory = self.cluster.directory();
        let fsm = directory.fsm_of(group);
        let Some((name, fsm)) = fsm.filter(|(_, fsm)| self.cluster.is_elsewhere(&directory, fsm))
        else {
            return FailureKind::NotHosted.into();
        };
        let wanted = directory.wanted(fsm);
        let nodes = wanted.voters.iter().chain(&wanted.learners);
        FailureKind::Elsewhere {
            fsm: name.to_owned(),
            node: self.node.0,
            nodes: nodes.map(|node| node.0).collect(),
        }
        .into()
    }

    /// Puts commands into a group's log and waits for their outcome.
    pub(crate) async fn propose<T: Reply>(
        &self,
        group: GroupId,
        proposal: Proposal,
        deadline: Instant,
    ) -> Result<T, Failure> {
        let (commands, began) = (proposal.bodies().len(), std::time::Instant::now());
        let proposed = self.inbox.request(deadline, |waiter| Event::Propose {
            group,
            proposal,
            waiter,
        });
        let result = proposed.await;
        self.count(&result, commands, began);
        T::from_wire(result?)
    }

    fn count(
        &self,
        result: &Result<CallReply, Failure>,
        mut commands: usize,
        began: std::time::Instant,
    ) {
        let (ended, replayed) = match result {
            Ok(CallReply::Applied { replayed, .. }) => (Ended::Applied, usize::from(*replayed)),
            Ok(CallReply::Run { each, .. }) => {
                let count = |is: fn(&&RunReply) -> bool| each.iter().filter(is).count();
                let failed = count(|reply| matches!(reply, RunReply::Failed(..)));
                self.metrics.raft.proposed(Ended::NotApplied, failed);
                commands = each.len() - failed;
                (
                    Ended::Applied,
                    count(|reply| matches!(reply, RunReply::Ok { replayed: true, .. })),
                )
            }
            Ok(_) => (Ended::Applied, 0),
            Err(failure) if failure.code() == Code::NotLeader => return,
            Err(failure) => {
                let ended = match failure.outcome() {
                    Outcome::Applied => Ended::Applied,
                    Outcome::NotApplied => Ended::NotApplied,
                    Outcome::Unknown => Ended::Unknown,
                };
                (ended, usize::from(failure.replayed))
            }
        };
        self.metrics.raft.proposed(ended, commands);
        self.metrics.api.replays.inc_by(replayed as u64);
        // A command that failed in the guest was still committed.
        let was_committed = result
            .as_ref()
            .err()
            .is_none_or(|failure| failure.index.is_some());
        if ended == Ended::Applied || was_committed {
            let took = began.elapsed().as_secs_f64();
            self.metrics.raft.commit_latency.observe(took);
        }
    }

    /// Applies a command of the directory; this node must lead group 0.
    pub(crate) async fn directory_here(
        &self,
        command: &DirectoryCommand,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        let command = command.encode();
        let applied = self.encoded_here(request::Directory { command }, deadline);
        applied.await.map_err(directory_refusal)
    }

    /// Applies an encoded directory command. A refusal is returned undecoded.
    pub(crate) async fn encoded_here(
        &self,
        request: request::Directory,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        self.check_serving(GroupId::SYSTEM)?;
        let command = Command {
            body: request.command.into(),
            key: None,
            caller: None,
        };
        self.propose(GroupId::SYSTEM, Proposal::Command(command), deadline)
            .await
    }

    /// Puts a host entry into a group's log and waits for its outcome.
    pub(crate) async fn host_entry(
        &self,
        group: GroupId,
        entry: Body,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.check_entry(group, &entry)?;
        self.inbox
            .request(deadline, |waiter| Event::ProposeHost {
                group,
                entry,
                waiter: Some(waiter),
            })
            .await
    }

    /// Like [`host_entry`](Self::host_entry), for an entry whose outcome has a result.
    pub(crate) async fn host_entry_with_result(
        &self,
        group: GroupId,
        entry: Body,
        deadline: Instant,
    ) -> Result<Applied, Failure> {
        self.check_entry(group, &entry)?;
        let propose = |waiter| Event::ProposeHost {
            group,
            entry,
            waiter: Some(waiter),
        };
        self.inbox.request(deadline, propose).await
    }

    /// Like [`host_entry`](Self::host_entry), under the conditions of [`Event::ProposeRevision`].
    pub(crate) async fn revision_entry(
        &self,
        group: GroupId,
        entry: Body,
        seen: LogId,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.check_entry(group, &entry)?;
        let propose = |waiter| Event::ProposeRevision {
            group,
            entry,
            seen,
            waiter,
        };
        self.inbox.request(deadline, propose).await
    }

    fn check_entry(&self, group: GroupId, entry: &Body) -> Result<(), Failure> {
        // The commit of a restore returns to the time of its preparation, which would undo the rewind.
        if *entry == Body::Rewind
            && self
                .cluster
                .workers
                .get(group)
                .is_some_and(|status| status.is_frozen())
        {
            return Err(Failure::not_applied(Code::Unavailable, FROZEN));
        }
        if *entry != Body::Retire {
            self.check_not_retired(group)?;
        }
        if matches!(
            entry,
            Body::Activate(_) | Body::ActivateDroppingTimers(_) | Body::Checkpoint | Body::Export
        ) {
            self.check_filled(group)?;
        }
        Ok(())
    }

    /// Begins, renews or ends a write pause, and returns the last index of the log; this node must lead the group.
    pub(crate) async fn pause_writes_here(
        &self,
        asked: request::PauseWrites,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let request::PauseWrites {
            group,
            id,
            is_paused,
        } = asked;
        let pause = |waiter| Event::PauseWrites {
            group,
            id,
            is_paused,
            waiter,
        };
        self.inbox.request(deadline, pause).await
    }

    /// Confirms that this node leads, and waits until what was committed by then is applied.
    pub(crate) async fn read_point(
        &self,
        group: GroupId,
        mode: ReadMode,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let read = self.inbox.request(deadline, |waiter| Event::Read {
            group,
            mode,
            waiter,
        });
        // The worker answers once it has applied the read index. If it stalls, leadership soon moves.
        let is_passed_on = async {
            loop {
                sleep(LAG_POLL_INTERVAL).await;
                if self
                    .cluster
                    .workers
                    .get(group)
                    .is_some_and(|status| is_stuck_replica(&status))
                {
                    self.check_leads(group)?;
                }
            }
        };
        tokio::select! {
            biased;
            point = read => point.map_err(retry_if_removed),
            refused = is_passed_on => refused,
        }
    }

    /// Confirms leadership and waits until all committed entries are applied. Returns the read index.
    pub(crate) async fn confirm_lead(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        self.check_leads(group)?;
        let point = self.read_point(group, ReadMode::Index, deadline).await?;
        self.wait_as_leader(group, point, deadline).await?;
        // A node that was deposed meanwhile gets a read point too, as a follower.
        self.check_leads(group)?;
        Ok(point)
    }

    /// Answers a request for a read point.
    pub(crate) async fn read_point_here(
        &self,
        request: request::ReadPoint,
        deadline: Instant,
    ) -> Result<Index, Failure> {
        let mode = match request.lease {
            true => ReadMode::Lease,
            false => ReadMode::Index,
        };
        self.read_point(request.group, mode, deadline).await
    }

    /// Whether the replica here applies what is committed, as far as this node knows.
    pub(crate) fn keeps_up(&self, group: GroupId) -> bool {
        let status = self
            .cluster
            .workers
            .get(group)
            .filter(|status| is_active(&status.state));
        let lags =
            |status: Arc<WorkerStatus>| self.cluster.lag.lags(&status, Instant::now()).is_some();
        !status.is_none_or(lags) && !self.takes_no_entries(group)
    }

    /// Completes when the local replica falls behind.
    pub(crate) async fn falls_behind(&self, group: GroupId) {
        while self.keeps_up(group) {
            sleep(LAG_POLL_INTERVAL).await;
        }
    }

    /// Whether the log of this node is stalled, or has no room for what the leader of an fsm sends.
    fn takes_no_entries(&self, group: GroupId) -> bool {
        let follows = || {
            group != GroupId::SYSTEM && self.cluster.leaders.get(group) != Some(self.cluster.node)
        };
        self.cluster.lag.is_stalled() || (self.inbox.is_full() && follows())
    }

    /// Waits, on a best-effort basis, until the local replica has applied `index`, so that the client can read its own
    /// write.
    pub(crate) async fn follow(&self, group: GroupId, index: Index, deadline: Instant) {
        let status = self.cluster.workers.watch(group);
        if let Some(mut status) = status {
            let ended =
                status.wait_for(|status| status.applied >= index || !is_active(&status.state));
            tokio::select! {
                _ = timeout_at(halfway(deadline), ended) => {}
                () = self.falls_behind(group) => {}
            }
        }
    }

    /// Waits until `index` is applied or this node loses leadership. A stalled leader hands its group over, and the
    /// request must then move to the new leader.
    pub(crate) async fn wait_as_leader(
        &self,
        group: GroupId,
        index: Index,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let deposed = self
            .cluster
            .changes
            .wait_for(deadline, || self.check_leads(group).err());
        tokio::select! {
            biased;
            applied = self.wait_applied(group, index, deadline) => applied,
            Some(failure) = deposed => Err(failure),
        }
    }

    /// Waits until `index` is applied. A stalled follower fails, so that the client tries another node. A stalled
    /// leader keeps waiting.
    pub(crate) async fn wait_while_active(
        &self,
        group: GroupId,
        index: Index,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let stuck = self.cluster.changes.wait_for(deadline, || {
            let follows = self.cluster.leaders.get(group) != Some(self.node);
            self.cluster
                .workers
                .get(group)
                .filter(|status| follows && is_stuck_replica(status))
        });
        tokio::select! {
            biased;
            Some(status) = stuck => {
                let (applied, cause) = (status.applied, describe(&status.state));
                Err(FailureKind::Stuck { applied, cause }.into())
            }
            applied = self.wait_applied(group, index, deadline) => applied,
        }
    }

    /// Waits until this node has applied `index` of a group.
    pub(crate) async fn wait_applied(
        &self,
        group: GroupId,
        index: Index,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let status = self.cluster.workers.watch(group);
        let mut status = status.ok_or_else(|| self.not_hosted(group))?;
        let ready = status.wait_for(|status| {
            let waits = is_active(&status.state) || is_waiting(&status.state);
            !waits || status.applied >= index
        });
        let gives_up = async {
            sleep(LAG_POLL_INTERVAL).await;
            while !self.takes_no_entries(group) {
                sleep(LAG_POLL_INTERVAL).await;
            }
        };
        let (applied, state) = tokio::select! {
            biased;
            ready = ready => match ready {
                Ok(status) => (status.applied, status.state.clone()),
                Err(_) => return Err(FailureKind::NotHosted.into()),
            },
            _ = timeout_at(deadline, gives_up) => return Err(FailureKind::Behind { index }.into()),
        };
        if applied < index {
            let cause = describe(&state);
            return Err(FailureKind::Stuck { applied, cause }.into());
        }
        Ok(())
    }
}

/// Makes the permanent failure of a removed worker retryable, because the fsm may still run on other nodes.
fn retry_if_removed(failure: Failure) -> Failure {
    match &failure.why {
        FailureKind::Ended { cause } if *cause == UnknownReason::Removed.to_string() => {
            FailureKind::NotHosted.into()
        }
        _ => failure,
    }
}

/// Decodes the directory's refusal inside a failure.
pub(crate) fn directory_refusal(failure: Failure) -> Failure {
    let why = match failure.why {
        FailureKind::Refused { reply } => {
            Refusal::decode(&reply).map_or(FailureKind::Refused { reply }, FailureKind::Directory)
        }
        why => why,
    };
    Failure { why, ..failure }
}

/// Returns the midpoint between now and `deadline`.
pub(crate) fn halfway(deadline: Instant) -> Instant {
    deadline - deadline.saturating_duration_since(Instant::now()) / 2
}

/// Whether a worker applies entries, or will in a moment.
fn is_active(state: &WorkerState) -> bool {
    matches!(state, WorkerState::Starting | WorkerState::Running)
}

fn is_waiting(state: &WorkerState) -> bool {
    matches!(
        state,
        WorkerState::WaitingForPlugin { .. }
            | WorkerState::WaitingForSnapshot { .. }
            | WorkerState::WaitingForRoom { .. }
    )
}

/// Returns a human-readable description of a worker's state.
pub(crate) fn describe(state: &WorkerState) -> String {
    match state {
        WorkerState::Starting => "it is starting".to_owned(),
        WorkerState::Running => "it runs".to_owned(),
        WorkerState::Failed { reason } => {
            let reason = reason.lines().next().unwrap_or_default();
            format!("it never started: {reason}")
        }
        WorkerState::Halted { reason } => format!("it is halted on this node: {reason}"),
        WorkerState::Quarantined(why) => format!("it is quarantined: {why}"),
        WorkerState::Retired => "it is retired".to_owned(),
        WorkerState::WaitingForPlugin { plugin } => format!("it waits for the plugin {plugin}"),
        WorkerState::WaitingForRoom { reason } => {
            format!("it waits for room on this node: {reason}")
        }
        WorkerState::WaitingForSnapshot { reason, .. } => {
            format!("it waits for another node's snapshot: {reason}")
        }
        WorkerState::WaitingForUpgrade { reason } => {
            format!("it waits for a newer build of the node: {reason}")
        }
    }
}

/// Converts a worker's state to its API representation.
pub(crate) fn state_of(cluster: &ClusterView, status: &WorkerStatus) -> FsmState {
    match &status.state {
        _ if cluster.awaits_restore(status) => FsmState::Waiting,
        WorkerState::Running if status.failures >= MAX_FAILURES => FsmState::Suspended,
        WorkerState::Starting => FsmState::Starting,
        WorkerState::Running => FsmState::Running,
        WorkerState::WaitingForPlugin { .. } => FsmState::AwaitingPlugin,
        WorkerState::WaitingForRoom { .. }
        | WorkerState::WaitingForSnapshot { .. }
        | WorkerState::WaitingForUpgrade { .. } => FsmState::Waiting,
        WorkerState::Failed { .. } | WorkerState::Halted { .. } => FsmState::Halted,
        WorkerState::Quarantined(quarantine) if quarantine.is_outvoted() => FsmState::Quarantined,
        WorkerState::Quarantined(_) => FsmState::Diverged,
        WorkerState::Retired => FsmState::Retired,
    }
}
