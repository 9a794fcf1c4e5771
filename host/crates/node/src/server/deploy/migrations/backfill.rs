//! Drives the pending operations of the fsms that this node leads, and releases tables that no rollback can use.
//!
//! Here, an *operation* is a change of plugin that first converts tables in the background, in *steps* of one log entry
//! each. The *switch* is the final entry, which activates the plugin. A *code rollback* returns to the old plugin but
//! keeps the current state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coracle_client::{Code, Outcome};
use coracle_contract::Digest;
use coracle_contract::migration::Operation;
use coracle_driver::directory::{DirectoryState, History};
use coracle_driver::features::Feature;
use coracle_driver::migration::{MigrationEntry, Next, Pacer};
use coracle_driver::payload::Attachment;
use coracle_driver::shares::Work;
use coracle_driver::task::Step;
use coracle_proto::{GroupId, Index};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Duration, Instant, sleep, timeout};
use tracing::{debug, warn};

use super::Migrations;
use super::intent::Intent;
use crate::server::cluster::ClusterView;
use crate::server::cluster::workers::Subscriber;
use crate::server::components::Components;
use crate::server::data::throttle::Throttle;
use crate::server::deploy::group_locks::GroupLocks;
use crate::server::deploy::revisions::HISTORY_TIMEOUT;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};

/// How often the node looks for operations that it has inherited or must retry.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often an operation checks the disks of the replicas.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The pause while the tenant has exhausted its quota.
const QUOTA_PAUSE: Duration = Duration::from_millis(100);

/// How long one step or switch is awaited before the task starts again.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs at most one task for each fsm. An operation is retried until it switches, fails or is cancelled.
#[derive(Debug)]
pub(crate) struct Backfills {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    throttle: Arc<Throttle>,
    locks: Arc<GroupLocks>,
    migrations: Arc<Migrations>,
}

impl Backfills {
    pub(crate) fn new(
        parts: &Components,
        throttle: &Arc<Throttle>,
        locks: &Arc<GroupLocks>,
        migrations: &Arc<Migrations>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            throttle: Arc::clone(throttle),
            locks: Arc::clone(locks),
            migrations: Arc::clone(migrations),
        })
    }

    /// Spawns tasks for pending operations and unneeded retained tables, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut watched, mut tasks) = (BTreeSet::new(), JoinSet::new());
        let mut running = BTreeMap::<GroupId, AbortHandle>::new();
        loop {
            let _elapsed = timeout(POLL_INTERVAL, self.migrations.begun.notified()).await;
            while tasks.try_join_next().is_some() {}
            running.retain(|_, task| !task.is_finished());
            watched.append(&mut self.cluster.workers.take_changed(Subscriber::Backfill));
            watched.retain(|&group| {
                let Some(status) = self
                    .cluster
                    .workers
                    .migration(group)
                    .filter(|_| self.cluster.leaders.is_local(group))
                else {
                    return false;
                };
                let this = Arc::clone(&self);
                if let Some(operation) = &status.pending {
                    running
                        .entry(group)
                        .or_insert_with(|| tasks.spawn(this.drive(group, operation.clone())));
                } else if let Some(plugin) = status.retained_for
                    && !may_roll_back(&self.cluster.directory(), group, plugin)
                {
                    running
                        .entry(group)
                        .or_insert_with(|| tasks.spawn(this.release(group, plugin)));
                }
                status.pending.is_some() || status.retained_for.is_some()
            });
        }
    }

    /// Drives an operation, and aborts it on a permanent failure. Logs only error codes, because messages can contain
    /// keys and values.
    async fn drive(self: Arc<Self>, group: GroupId, operation: Operation) {
        let (migrations, id, plugin) = (&self.migrations, operation.id, operation.plugin);
        let _plugin_guard = migrations
            .artifacts
            .uses
            .hold(Attachment::Plugin(plugin))
            .await;
        let Err(failure) = self.finish(group, &operation).await else {
            return;
        };
        let (code, deadline) = (failure.code(), Instant::now() + HISTORY_TIMEOUT);
        // Return without aborting, so that the operation is retried. This includes a rollback on a full disk, because
        // an automatic rollback is not started again once it has been aborted.
        if is_transient(&failure) || (operation.is_rollback && code == Code::DiskFull) {
            return debug!(%group, id, ?code, "a table conversion was interrupted");
        }
        if migrations
            .abort(group, id, reason_of(&failure), deadline)
            .await
            .is_ok()
        {
            warn!(%group, id, %plugin, ?code, "a table conversion was aborted: `coracle fsm show` shows the reason");
        }
        let _logged = migrations
            .revisions
            .end_plan((group, plugin), Err(failure), deadline)
            .await;
    }

    async fn finish(
        self: &Arc<Self>,
        group: GroupId,
        operation: &Operation,
    ) -> Result<(), Failure> {
        let intent = Intent::decode(&operation.request)?;
        let schema = self.migrations.schema(operation.plugin).await?;
        // Only a plugin that declares its tables needs steps. Other plugins build their indexes during the switch.
        if schema.is_some_and(|schema| schema.tables.is_some()) {
            if self
                .cluster
                .workers
                .migration(group)
                .is_some_and(|status| status.remaining() > 0)
            {
                self.migrations
                    .check_capacity(group, 0, Instant::now() + HISTORY_TIMEOUT)
                    .await?;
            }
            tokio::select! {
                converted = self.convert(group, operation) => converted?,
                failure = self.supervise(group, operation) => return Err(failure),
            }
        }
        // Allow the switch only in the current term. Otherwise another leader could cancel the operation between the
        // check below and the proposal.
        let (this, id, term) = (
            Arc::clone(self),
            operation.id,
            self.cluster.leaders.term(group),
        );
        let switch = move |current_spec, commit_index, deadline| async move {
            this.check_pending(group, id)?;
            intent.check(&this.cluster.directory(), group)?;
            this.migrations
                .switch(
                    (group, term),
                    intent,
                    (current_spec, commit_index),
                    deadline,
                )
                .await
        };
        let (name, deadline) = (
            self.cluster.events.fsm_name(group).unwrap_or_default(),
            Instant::now() + ENTRY_TIMEOUT,
        );
        self.migrations
            .revisions
            .change(group, &name, deadline, switch)
            .await
            .map(drop)
    }

    /// Proposes steps until few enough rows remain for the switch.
    async fn convert(&self, group: GroupId, operation: &Operation) -> Result<(), Failure> {
        let (id, plugin, mut pacer) = (operation.id, operation.plugin, Pacer::default());
        let deadline = Instant::now() + ENTRY_TIMEOUT;
        // The previous leader may have enabled the feature for this operation, and the local directory may lag.
        if self.router.uses(Feature::Safeguards, deadline).await? {
            let _group_guard = self.locks.acquire(group, deadline).await?;
            self.check_pending(group, id)?;
            self.migrations
                .propose(group, MigrationEntry::TrackInputs { id }, deadline)
                .await?;
        }
        while let Next::Step { rows, after } = pacer.next() {
            sleep(after).await;
            // A rollback is charged too, but must proceed even if the bad plugin exhausts the quota.
            while !operation.is_rollback && !self.is_admitted(group).await {
                self.check_pending(group, id)?;
                sleep(QUOTA_PAUSE).await;
            }
            let deadline = Instant::now() + ENTRY_TIMEOUT;
            let _group_guard = self.locks.acquire(group, deadline).await?;
            self.check_pending(group, id)?;
            let began = Instant::now();
            self.migrations
                .propose(group, MigrationEntry::Step { id, plugin, rows }, deadline)
                .await?;
            let status = self
                .cluster
                .workers
                .migration(group)
                .ok_or(FailureKind::NotHosted)?;
            pacer.stepped(began.elapsed(), &status);
        }
        Ok(())
    }

    /// Waits for the tenant's share of the node. The worker charges each step to the tenant.
    async fn is_admitted(&self, group: GroupId) -> bool {
        let work = Work {
            group,
            count: 0,
            log_bytes: None,
        };
        self.cluster
            .usage
            .with(|shares, now, directory| shares.has_tokens(now, directory, group))
            && self
                .throttle
                .wait(work, Instant::now() + CHECK_INTERVAL)
                .await
                .is_ok()
    }

    /// Returns when the operation cannot continue.
    async fn supervise(&self, group: GroupId, operation: &Operation) -> Failure {
        loop {
            sleep(CHECK_INTERVAL).await;
            let deadline = Instant::now() + HISTORY_TIMEOUT;
            let checked = async {
                self.check_pending(group, operation.id)?;
                self.migrations.check_capacity(group, 0, deadline).await?;
                // A competing request or a recovery can replace the record that keeps the plugin on the nodes.
                self.migrations
                    .revisions
                    .ensure_planned(group, operation.plugin, deadline)
                    .await
            };
            if let Err(failure) = checked.await {
                return failure;
            }
        }
    }

    fn check_pending(&self, group: GroupId, id: Index) -> Result<(), Failure> {
        self.migrations.replicas.check_leads(group)?;
        // A replica that is reloading its state reports no operation, which must not be mistaken for the operation's
        // end.
        self.cluster
            .workers
            .get(group)
            .filter(|status| status.rows.is_some())
            .ok_or(FailureKind::NotHosted)?;
        match self.cluster.workers.pending_migration(group) {
            Some(pending) if pending.id == id => Ok(()),
            _ => Err(Failure::not_applied(
                Code::Conflict,
                "the operation has ended",
            )),
        }
    }

    async fn release(self: Arc<Self>, group: GroupId, plugin: Digest) {
        let this = Arc::clone(&self);
        // Decide under the group's lock, because only then is the history certain to include the last switch.
        let release = move |_, _, deadline| async move {
            if may_roll_back(&this.cluster.directory(), group, plugin) {
                return Err(Failure::not_applied(
                    Code::Conflict,
                    "a rollback needs the tables",
                ));
            }
            this.migrations
                .propose(group, MigrationEntry::Release { plugin }, deadline)
                .await
        };
        let (name, deadline) = (
            self.cluster.events.fsm_name(group).unwrap_or_default(),
            Instant::now() + HISTORY_TIMEOUT,
        );
        if let Err(failure) = self
            .migrations
            .revisions
            .change(group, &name, deadline, release)
            .await
        {
            debug!(%group, code = ?failure.code(), "cannot delete the old tables that were kept for a rollback yet");
        }
    }
}

fn may_roll_back(directory: &DirectoryState, group: GroupId, plugin: Digest) -> bool {
    let upgrade = directory.histories.get(group).and_then(History::upgrade);
    upgrade.is_some_and(|upgrade| upgrade.from == plugin)
}

fn is_transient(failure: &Failure) -> bool {
    failure.outcome() == Outcome::Unknown
        || matches!(
            failure.code(),
            Code::NotLeader
                | Code::Transferring
                | Code::Unavailable
                | Code::Busy
                | Code::Uncommitted
        )
}

/// Formats a failure as an abort reason. Omits that nothing has changed, which the abort report already says.
fn reason_of(failure: &Failure) -> String {
    let text = match &failure.why {
        // A failed conversion is reported as a failed `restore`, but its message stands alone.
        FailureKind::HostEntry {
            step: Step::Restore,
            class: None,
            message,
        } if !message.is_empty() => String::from_utf8_lossy(message).into_owned(),
        _ => failure.to_string(),
    };
    let text = text.trim_end_matches("; everything is as before");
    match failure.limit() {
        Some(limit) => format!(
            "{text}: raise `{}` above {} with `coracle fsm limits`",
            coracle_contract::Limits::public_name(&limit.name),
            limit.value
        ),
        None => text.to_owned(),
    }
}
