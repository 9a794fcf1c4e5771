//! Proposes upgrades, restores and rollbacks at a group's leader, one at a time, and records them in the history.
//!
//! Each such change is a *revision*. It is recorded as pending before its entry is proposed, and *settled* once the
//! outcome is known. Here, a *plan* is the cluster directory's record of the plugin that an fsm is about to use, which
//! keeps nodes from deleting that plugin. An fsm's *spec* is its plugin, configuration and limits.

use std::sync::Arc;

use coracle_client::Outcome;
use coracle_contract::{Digest, Gate, MachineSpec};
use coracle_driver::directory::{
    Author, DirectoryCommand, HistoryStep, Refusal, Revision, RevisionKind,
};
use coracle_driver::features::Feature;
use coracle_driver::operations::OperationRefusal;
use coracle_driver::payload::Body;
use coracle_driver::rollback::Replica;
use coracle_driver::rollback::revising::{PendingRevision, ProposalOutcome, settle};
use coracle_proto::{GroupId, Index, LogId};
use coracle_runtime::CONTRACTS;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Duration, Instant, timeout_at};
use tracing::warn;

use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::group_locks::GroupLocks;
use crate::server::epochs::epochs;
use crate::server::features::Features;
use crate::server::peers::Peers;
use crate::server::replicas::{Replicas, halfway};
use crate::server::router::Router;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;

/// The timeout of a started change, independent of the client's deadline.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

/// The timeout for recording a history step in the directory.
pub(super) const HISTORY_TIMEOUT: Duration = Duration::from_secs(15);

/// Changes what groups run, and writes their histories.
#[derive(Debug)]
pub(crate) struct Revisions {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    locks: Arc<GroupLocks>,
}

impl Revisions {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        locks: &Arc<GroupLocks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            locks: Arc::clone(locks),
        })
    }

    /// Returns true if histories are recorded. If `should_enable` is set, first tries to enable the feature.
    pub(super) async fn is_history_enabled(&self, should_enable: bool, deadline: Instant) -> bool {
        if should_enable
            && self.settings.file.snapshot.rollback_ms > 0
            && let Err(failure) = self.features.use_feature(Feature::History, deadline).await
        {
            warn!(%failure, "cannot enable fsm histories, so this change will not be recorded and cannot be \
                 rolled back");
        }
        self.cluster.directory().uses(Feature::History)
    }

    /// Runs `change` under the group's lock, passing it the current spec, the commit index and its own deadline.
    ///
    /// The change continues if the client gives up. Otherwise a tenant could raise a limit from 10 MB to 300 MB,
    /// disconnect while that entry is in flight, and then request a change that fails. The second change would see the
    /// old 10 MB and record that value in the directory, so the tenant would be charged for less than the fsm may use.
    pub(super) async fn change<F>(
        &self,
        group: GroupId,
        name: &str,
        deadline: Instant,
        change: impl FnOnce(MachineSpec, Index, Instant) -> F,
    ) -> Result<AppliedEntry, Failure>
    where
        F: Future<Output = Result<AppliedEntry, Failure>> + Send + 'static,
    {
        let group_guard = self.locks.acquire(group, deadline).await?;
        self.change_in(group_guard, group, name, deadline, change)
            .await
    }

    /// Runs a [`change`](Self::change) for a caller that already holds the group's lock.
    pub(super) async fn change_in<F>(
        &self,
        group_guard: OwnedMutexGuard<()>,
        group: GroupId,
        name: &str,
        deadline: Instant,
        change: impl FnOnce(MachineSpec, Index, Instant) -> F,
    ) -> Result<AppliedEntry, Failure>
    where
        F: Future<Output = Result<AppliedEntry, Failure>> + Send + 'static,
    {
        let seen = self.replicas.confirm_lead(group, deadline).await?;
        self.replicas.check_not_retired(group)?;
        let current = self.spec_of(group);
        let current = current.ok_or_else(|| FailureKind::Starting { fsm: name.into() })?;
        self.settle(group, deadline).await?;
        let change = change(current, seen, deadline.max(Instant::now() + CHANGE_TIMEOUT));
        let task = tokio::spawn(async move {
            let _group_guard = group_guard;
            change.await
        });
        match timeout_at(deadline, task).await {
            Ok(Ok(changed)) => changed,
            _ => Err(Failure::unknown(format!(
                "the change of {name} is still under way"
            ))),
        }
    }

    /// Refuses with `busy` while a restore, an unlink or a removal has locked the fsm.
    pub(super) fn check_unlocked(&self, group: GroupId) -> Result<(), Failure> {
        let Some(id) = self
            .cluster
            .directory()
            .lock_of(group)
            .map(|operation| operation.id)
        else {
            return Ok(());
        };
        let fsm = self.cluster.events.fsm_name(group).unwrap_or_default();
        Err(FailureKind::Directory(Refusal::Operation(OperationRefusal::Locked { fsm, id })).into())
    }

    /// Has the nodes keep a plugin for a change that is about to begin.
    ///
    /// The directory holds one plan for each fsm, so the previous plan is replaced only after its entry is decided.
    /// Otherwise the nodes could delete a plugin that an entry in flight needs.
    pub(super) async fn plan(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.check_unlocked(group)?;
        let _group_guard = self.locks.acquire(group, deadline).await?;
        self.replicas.confirm_lead(group, deadline).await?;
        if self.cluster.workers.pending_migration(group).is_some() {
            let name = self.cluster.events.fsm_name(group).unwrap_or_default();
            return Ok(self
                .cluster
                .directory()
                .check_upgrade(&name, plugin)
                .map_err(FailureKind::Directory)?);
        }
        self.replace_plan(group, plugin, deadline).await
    }

    /// Sets the fsm's planned plugin. First records the running plugin, because the old plan may be its only record.
    async fn replace_plan(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let recorded = self
            .cluster
            .directory()
            .fsm_of(group)
            .map(|(_, fsm)| fsm.plugin);
        if let Some(MachineSpec { plugin, .. }) = self.spec_of(group)
            && recorded != Some(plugin)
        {
            self.router
                .prepare(DirectoryCommand::SetFsmPlugin { group, plugin }, deadline)
                .await?;
        }
        self.router
            .prepare(DirectoryCommand::PlanUpgrade { group, plugin }, deadline)
            .await
    }

    /// Records the limits that the fsm really has, in place of those that an interrupted change has reserved.
    pub(super) async fn settle_limits(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let _group_guard = self.locks.acquire(group, Instant::now()).await?;
        let seen = self.replicas.confirm_lead(group, deadline).await?;
        let limits = self.spec_of(group).ok_or(FailureKind::NotHosted)?.limits;
        self.router
            .prepare(
                DirectoryCommand::SetLimits {
                    group,
                    limits,
                    seen,
                },
                deadline,
            )
            .await
    }

    /// Returns `changed`, after withdrawing the plan if the change was refused. Otherwise the plugin would count as in
    /// use, and toward the tenant's quota, until the next upgrade.
    pub(super) async fn end_plan(
        &self,
        (group, plugin): (GroupId, Digest),
        changed: Result<AppliedEntry, Failure>,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let is_refused =
            matches!(&changed, Err(failure) if failure.outcome() == Outcome::NotApplied);
        // Leave time for the refusal to reach the client.
        let until = halfway(deadline).min(Instant::now() + HISTORY_TIMEOUT);
        if is_refused && let Err(failure) = self.withdraw_plan(group, plugin, until).await {
            warn!(%group, %plugin, %failure, "cannot release the plugin of a rejected change; will retry");
        }
        changed
    }

    /// Withdraws the plan for `plugin`. The directory has no command for that, so this plans the plugin that is still
    /// needed.
    pub(super) async fn withdraw_plan(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let _group_guard = self.locks.acquire(group, deadline).await?;
        self.replicas.confirm_lead(group, deadline).await?;
        let running_plugin = self.spec_of(group).ok_or(FailureKind::NotHosted)?.plugin;
        let pending = self.cluster.workers.pending_migration(group);
        let needed = pending.map_or(running_plugin, |operation| operation.plugin);
        if needed == plugin || !self.is_planned(group, plugin) {
            return Ok(());
        }
        let plan = DirectoryCommand::PlanUpgrade {
            group,
            plugin: needed,
        };
        self.router.prepare(plan, deadline).await
    }

    /// Records in the directory that the nodes must keep this plugin for the group.
    pub(super) async fn ensure_planned(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if self.is_planned(group, plugin) {
            return Ok(());
        }
        self.replace_plan(group, plugin, deadline).await
    }

    fn is_planned(&self, group: GroupId, plugin: Digest) -> bool {
        let directory = self.cluster.directory();
        let planned = directory.fsm_of(group).and_then(|entry| entry.1.planned);
        planned == Some(plugin)
    }

    /// Returns the local replica's spec, or its intended spec if it is waiting for a restore.
    pub(super) fn spec_of(&self, group: GroupId) -> Option<MachineSpec> {
        let status = self.cluster.workers.get(group)?;
        if !self.cluster.awaits_restore(&status) {
            return status.spec.clone();
        }
        let directory = self.cluster.directory();
        let (_, fsm) = directory.fsm_of(group)?;
        Some(MachineSpec {
            plugin: fsm.plugin,
            config: fsm.config.clone(),
            limits: fsm.limits,
            contract: directory.contract_or(CONTRACTS[0]),
            epoch: self.common_epoch()?,
        })
    }

    /// Returns the newest engine epoch that all nodes support. A node that is down has the feature `restores`, so it
    /// supports at least the first epoch with images.
    fn common_epoch(&self) -> Option<u32> {
        let local_epochs = || epochs().iter().map(|epoch| epoch.number);
        let assumed = local_epochs().find(|epoch| Gate::Images.is_open_in(*epoch));
        let mut others = self.cluster.nodes.fsm_hosts();
        others.retain(|node| *node != self.cluster.node);
        let peer_epochs = Vec::from_iter(others.into_iter().map(|node| self.peers.epochs_of(node)));
        local_epochs().rfind(|epoch| {
            Some(*epoch) == assumed || peer_epochs.iter().all(|epochs| epochs.contains(epoch))
        })
    }

    /// Creates a revision that will follow the entry `seen`.
    pub(super) fn draft(
        &self,
        kind: RevisionKind,
        by: Author,
        (from, to): (Digest, Digest),
        seen: Index,
    ) -> Revision {
        Revision {
            index: seen + 1,
            time: self.cluster.time.now(),
            by,
            kind,
            from,
            to,
            probation: None,
            dropped: Vec::new(),
        }
    }

    /// Proposes the entry of a revision, within a [`change`](Self::change).
    pub(super) async fn propose(
        &self,
        group: GroupId,
        revision: Revision,
        entry: Body,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.propose_in_term(
            (group, self.cluster.leaders.term(group)),
            revision,
            entry,
            deadline,
        )
        .await
    }

    /// Like [`propose`](Self::propose), for an entry whose preconditions the caller checked in `term`. Fails if the
    /// term has changed.
    pub(super) async fn propose_in_term(
        &self,
        (group, term): (GroupId, Option<u64>),
        revision: Revision,
        entry: Body,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        // The plan was recorded before this change took the lock, so another change may have withdrawn it.
        if revision.from != revision.to {
            self.ensure_planned(group, revision.to, deadline).await?;
        }
        if self.cluster.leaders.term(group) != term {
            return Err(FailureKind::NotLeader.into());
        }
        let seen = LogId {
            term: term.ok_or(FailureKind::NotLeader)?,
            index: revision.index - 1,
        };
        let propose = self.replicas.revision_entry(group, entry, seen, deadline);
        // Skip the history if that feature is off. The local directory may be stale, but a known author proves that the
        // feature is on, because nodes send the author only then.
        if revision.by == Author::Unknown && !self.cluster.directory().uses(Feature::History) {
            return propose.await;
        }
        let (pending_revision, begin) = PendingRevision::begin(revision, term);
        // A deposed leader's record would overwrite its successor's.
        self.replicas.check_leads(group)?;
        self.record(group, begin).await?;
        let proposed = match pending_revision.may_propose(self.cluster.leaders.term(group)) {
            true => propose.await,
            false => Err(FailureKind::NotLeader.into()),
        };
        let proposal_outcome = match &proposed {
            Ok(entry) => ProposalOutcome::Succeeded(entry.index),
            Err(failure) if failure.outcome() == Outcome::NotApplied => ProposalOutcome::Refused,
            Err(_) => ProposalOutcome::Unknown,
        };
        if let Some(step) = pending_revision.end(proposal_outcome, self.cluster.time.now())
            && let Err(failure) = self.record(group, step).await
        {
            warn!(%group, %failure, "cannot update the fsm's history; will retry");
        }
        proposed
    }

    pub(super) async fn record(&self, group: GroupId, step: HistoryStep) -> Result<(), Failure> {
        let command = DirectoryCommand::Revise { group, step };
        self.router
            .prepare(command, Instant::now() + HISTORY_TIMEOUT)
            .await
    }

    /// Settles a revision that an earlier leader has left pending, unless a change is under way.
    pub(super) async fn settle_pending(&self, group: GroupId) -> Result<(), Failure> {
        let _group_guard = self.locks.acquire(group, Instant::now()).await?;
        self.settle(group, Instant::now() + HISTORY_TIMEOUT).await
    }

    /// Waits until this node's history has every revision that the replica here has applied.
    pub(super) async fn wait_settled(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        if directory
            .histories
            .get(group)
            .is_none_or(|history| history.pending.is_none())
        {
            return Ok(());
        }
        let _group_guard = self.locks.acquire(group, deadline).await?;
        self.settle(group, deadline).await
    }

    /// Completes the history of a revision that was left pending. The caller must hold the group's lock.
    async fn settle(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        if !self.cluster.directory().uses(Feature::History) {
            return Ok(());
        }
        self.router.catch_up(deadline).await?;
        let directory = self.cluster.directory();
        let history = directory.histories.get(group);
        let Some(history) = history.filter(|history| history.pending.is_some()) else {
            return Ok(());
        };
        // Without this check, the pending revision could belong to a newer leader that is still working on it.
        self.replicas.confirm_lead(group, deadline).await?;
        let found = self.cluster.workers.get(group).zip(self.spec_of(group));
        let (status, spec) = found.ok_or(FailureKind::NotHosted)?;
        let replica = Replica::of(&status, spec.plugin, true);
        for step in settle(history, &replica, &self.artifacts.kept.marks(group)) {
            self.record(group, start_probation(step, self.cluster.time.now()))
                .await?;
        }
        Ok(())
    }
}

/// Makes the probation of a settled upgrade start at `now`. The pending revision has the time before the switch, and a
/// switch that converts rows or is interrupted can outlast the whole probation.
fn start_probation(mut step: HistoryStep, now: u64) -> HistoryStep {
    if let HistoryStep::End(revision) = &mut step
        && revision.probation.is_some()
    {
        revision.time = now;
    }
    step
}

#[cfg(test)]
mod tests {
    use coracle_driver::directory::Probation;

    use super::*;

    #[test]
    fn an_interrupted_switch_does_not_use_up_its_probation() {
        let probation = Probation {
            percent: 5,
            min_calls: 20,
            duration_ms: 1,
            end: None,
        };
        for (probation, expected) in [(Some(probation), 900), (None, 100)] {
            let upgrade = |time| {
                HistoryStep::End(Revision {
                    index: 7,
                    time,
                    by: Author::Unknown,
                    kind: RevisionKind::Upgrade,
                    from: Digest([1; 32]),
                    to: Digest([2; 32]),
                    probation: probation.clone(),
                    dropped: Vec::new(),
                })
            };
            assert_eq!(start_probation(upgrade(100), 900), upgrade(expected));
        }
    }
}
