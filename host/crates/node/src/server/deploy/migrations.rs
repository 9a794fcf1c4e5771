//! Begins and aborts upgrades and code rollbacks that convert tables while the old plugin serves.
//!
//! An operation is stored in the fsm's replicated state, so any leader can finish it. Every entry of an operation is
//! proposed under the group's lock. A switch that followed an abort would still take effect, and would convert all rows
//! in one entry. Therefore the leader appends a switch only if its log has no abort and no election since the operation
//! was last seen pending.
//!
//! Here, an *operation* is a change of plugin that first converts tables in the background, in *steps* of one log entry
//! each. The *switch* is the final entry, which activates the plugin. A *code rollback* returns to the old plugin but
//! keeps the current state.

pub(crate) mod backfill;
pub(crate) mod intent;
pub(crate) mod status;

use std::sync::Arc;

use coracle_client::Code;
use coracle_contract::catalog::{Job, Plan};
use coracle_contract::migration::Operation;
use coracle_contract::rows::RowsSummary;
use coracle_contract::{Digest, FILL_INDEXES, MachineSpec, Schema};
use coracle_driver::directory::Author;
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerStatus;
use coracle_driver::migration::MigrationEntry;
use coracle_driver::payload::Body;
use coracle_proto::{GroupId, Index};
use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant};
use tracing::info;

use self::intent::Intent;
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::plans::Plans;
use crate::server::deploy::revisions::Revisions;
use crate::server::features::Features;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Failure, FailureKind, request};

/// The stored reason that distinguishes a cancellation from a failure. The text must never change.
const CANCELLED: &str = "cancelled by an operator";

const SUPERSEDED: &str = "the previous upgrade is being rolled back";

/// A replica that does not report its free space within this time does not hold up the operation.
const DISK_SPACE_TIMEOUT: Duration = Duration::from_secs(2);

/// The assumed size of an index entry, and of the record that tracks a converted row.
const ENTRY_BYTES: u64 = 64;

/// Changes the plugins of the fsms that this node leads.
#[derive(Debug)]
pub(crate) struct Migrations {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    artifacts: Arc<ArtifactStore>,
    features: Arc<Features>,
    revisions: Arc<Revisions>,
    plans: Arc<Plans>,
    /// Wakes the backfill task.
    begun: Notify,
}

impl Migrations {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        revisions: &Arc<Revisions>,
        plans: &Arc<Plans>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            artifacts: Arc::clone(&parts.artifacts),
            features: Arc::clone(features),
            revisions: Arc::clone(revisions),
            plans: Arc::clone(plans),
            begun: Notify::new(),
        })
    }

    /// Switches to the plugin at once if no table needs work. Otherwise begins an operation, or joins an equal one, and
    /// returns [`FailureKind::UpgradePending`]. Call this within [`Revisions::change`], which provides `current_spec`
    /// and `commit_index`.
    pub(super) async fn change_plugin(
        &self,
        group: GroupId,
        mut intent: Intent,
        (current_spec, mut commit_index): (MachineSpec, Index),
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.revisions.check_unlocked(group)?;
        intent.check(&self.cluster.directory(), group)?;
        self.check_compatible(group, &intent)?;
        if let Some(Operation {
            id, is_rollback, ..
        }) = self.cluster.workers.pending_migration(group)
        {
            if is_rollback == intent.is_rollback() {
                return Err(FailureKind::UpgradePending { id }.into());
            }
            let reason = SUPERSEDED.to_owned();
            commit_index = self
                .propose(group, MigrationEntry::Abort { id, reason }, deadline)
                .await?
                .index;
        }
        self.plans
            .check_timers(group, &mut intent, deadline)
            .await?;
        if current_spec.plugin == intent.plugin
            || !self.needs_operation(group, &intent, deadline).await?
        {
            return self
                .switch(
                    (group, self.cluster.leaders.term(group)),
                    intent,
                    (current_spec, commit_index),
                    deadline,
                )
                .await;
        }
        self.revisions
            .ensure_planned(group, intent.plugin, deadline)
            .await?;
        let id = self.propose(group, intent.begin(), deadline).await?.index;
        info!(%group, id, plugin = %intent.plugin, "a table conversion has begun");
        self.begun.notify_one();
        Err(FailureKind::UpgradePending { id }.into())
    }

    /// Refuses an upgrade unless it can join the pending operation. A rollback takes precedence over an upgrade.
    pub(super) fn check_compatible(&self, group: GroupId, intent: &Intent) -> Result<(), Failure> {
        match self.cluster.workers.pending_migration(group) {
            Some(pending) if !intent.is_rollback() && !intent.joins(&pending) => {
                Err(in_progress(&self.cluster, group, &pending))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the change needs an operation, and checks that the replicas have room for the operation.
    async fn needs_operation(
        &self,
        group: GroupId,
        intent: &Intent,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        let Some(rows) = &status.rows else {
            return Ok(false);
        };
        let Some(schema) = self.schema(intent.plugin).await? else {
            return Ok(false);
        };
        if schema.tables.is_none() {
            return Ok(
                fills_own_indexes(&schema) && self.cluster.directory().uses(Feature::SchemaChanges)
            );
        }
        // The old tables of this plugin were kept for a rollback. The status does not describe them, so begin an
        // operation, whose first step finds out how many rows need converting.
        if status
            .migration
            .as_ref()
            .and_then(|migration| migration.retained_for)
            == Some(intent.plugin)
        {
            return Ok(true);
        }
        // Without a plan the tables are incompatible, and the switch reports why.
        let plan =
            table_plan(&status, intent.plugin, &schema, intent.is_rollback()).unwrap_or_default();
        if plan.jobs.is_empty() {
            return Ok(false);
        }
        let bytes = plan
            .jobs
            .iter()
            .map(|job| conversion_bytes(job, rows))
            .fold(0, u64::saturating_add);
        self.check_capacity(group, bytes, deadline).await?;
        // Without this feature, a migration that reads other data could store outdated values.
        if !intent.is_rollback() && plan.jobs.iter().any(Job::runs_migration) {
            self.features
                .use_feature_soon(Feature::Safeguards, deadline)
                .await?;
        }
        Ok(true)
    }

    async fn schema(&self, plugin: Digest) -> Result<Option<Arc<Schema>>, Failure> {
        let nodes = self.cluster.nodes.fsm_hosts();
        Ok(self
            .artifacts
            .stage_here(plugin, &nodes)
            .await?
            .schema()
            .cloned())
    }

    /// Refuses if a reachable replica lacks disk space for this many more bytes.
    async fn check_capacity(
        &self,
        group: GroupId,
        bytes: u64,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.artifacts.room.check_copy(bytes, 0)?;
        let members = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?
            .configuration
            .members();
        let deadline = deadline.min(Instant::now() + DISK_SPACE_TIMEOUT);
        let mut nodes = Vec::from_iter(members.iter().map(|member| member.node));
        let hosts = self.cluster.nodes.fsm_hosts();
        nodes.retain(|node| {
            *node != self.cluster.node && hosts.contains(node) && self.peers.reaches(*node)
        });
        let asked = nodes.into_iter().map(|node| {
            self.peers
                .request(node, request::CheckRoom { bytes }, deadline)
        });
        let mut failures = join_all(asked).await.into_iter().filter_map(Result::err);
        failures
            .find(|failure| failure.code() == Code::DiskFull)
            .map_or(Ok(()), Err)
    }

    /// Proposes the switch and records it in the history, provided that the group is still in the given term.
    async fn switch(
        &self,
        (group, term): (GroupId, Option<u64>),
        intent: Intent,
        (current_spec, commit_index): (MachineSpec, Index),
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let is_rollback = intent.is_rollback();
        // Clients kept writing while the rollback was prepared and its tables were converted.
        let mut pause = None;
        let plugins = [current_spec.plugin, intent.plugin];
        if intent.by == Author::Probation {
            pause = self.plans.pause_new_calls(group, plugins, deadline).await?;
            self.plans
                .check_pending_calls(group, plugins, deadline)
                .await?;
        }
        self.plans
            .check_strings(group, plugins, &mut pause, deadline)
            .await?;
        let contract = self.cluster.directory().contract_or(&current_spec.contract);
        let spec = MachineSpec {
            contract,
            ..current_spec
        };
        let (revision, entry) = intent.into_switch(&self.revisions, spec, commit_index);
        let applied_entry = self
            .revisions
            .propose_in_term((group, term), revision, entry, deadline)
            .await?;
        if is_rollback {
            info!(%group, index = applied_entry.index, way = %"code", "an upgrade was rolled back");
        }
        Ok(applied_entry)
    }

    /// Cancels an operation; this node must lead the group.
    pub(crate) async fn cancel_here(
        self: &Arc<Self>,
        asked: request::CancelUpgrade,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.abort(asked.group, asked.id, CANCELLED.to_owned(), deadline)
            .await
    }

    /// Ends an operation without a switch. Also succeeds if the operation has already been aborted.
    async fn abort(
        self: &Arc<Self>,
        group: GroupId,
        id: Index,
        reason: String,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let this = Arc::clone(self);
        let abort = move |_, index, deadline| async move {
            let status = this.cluster.workers.migration(group).unwrap_or_default();
            if status
                .pending
                .as_ref()
                .is_some_and(|pending| pending.id == id)
            {
                return this
                    .propose(group, MigrationEntry::Abort { id, reason }, deadline)
                    .await;
            }
            if status
                .aborted
                .as_ref()
                .is_some_and(|(aborted, _)| aborted.id == id)
            {
                return Ok(AppliedEntry {
                    index,
                    unsaved: None,
                });
            }
            Err(Failure::not_applied(
                Code::Conflict,
                "the upgrade or rollback has already ended: see `coracle fsm history`",
            ))
        };
        let name = self.cluster.events.fsm_name(group).unwrap_or_default();
        self.revisions
            .change(group, &name, deadline, abort)
            .await
            .map(drop)
    }

    /// Proposes an entry, and waits until the worker's status reflects the entry.
    async fn propose(
        &self,
        group: GroupId,
        entry: MigrationEntry,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let applied_entry = self
            .replicas
            .host_entry(group, Body::Migration(entry), deadline)
            .await?;
        self.replicas
            .wait_applied(group, applied_entry.index, deadline)
            .await
            .map_err(Failure::in_doubt)?;
        Ok(applied_entry)
    }
}

/// Returns the error for a change that would discard the pending operation.
pub(super) fn in_progress(cluster: &ClusterView, group: GroupId, pending: &Operation) -> Failure {
    let (name, plugin) = (
        cluster.events.fsm_name(group).unwrap_or_default(),
        pending.plugin.to_string(),
    );
    let operation = if pending.is_rollback {
        "a rollback"
    } else {
        "an upgrade"
    };
    let text = format!(
        "{operation} of {name} to plugin {plugin:.12} is in progress: follow it with `coracle fsm show {name}`, or \
         stop it with `coracle upgrade {name} --cancel`"
    );
    Failure::not_applied(Code::Conflict, text)
}

/// Whether the plugin builds its indexes itself, as the SDKs of release 0.3.0 do.
pub(super) fn fills_own_indexes(schema: &Schema) -> bool {
    schema.tables.is_none() && schema.method(FILL_INDEXES.as_bytes()).is_some()
}

/// Plans the work on a replica's tables. Returns `None` if the plugin declares no tables, or incompatible ones.
pub(super) fn table_plan(
    status: &WorkerStatus,
    plugin: Digest,
    schema: &Schema,
    is_rollback: bool,
) -> Option<Plan> {
    let catalog = status.catalog.as_deref().cloned().unwrap_or_default();
    let rows = status.rows.clone().unwrap_or_default();
    Plan::new(catalog, &rows, schema.tables.as_ref()?, plugin, is_rollback).ok()
}

/// Estimates the disk space that a job needs until the switch.
fn conversion_bytes(job: &Job, rows: &RowsSummary) -> u64 {
    let rewritten = rows
        .visible()
        .find(|table| job.rewrites && table.name == job.table.name);
    let entries = job
        .rows
        .saturating_mul(ENTRY_BYTES * (job.indexes.len() as u64 + 1));
    entries.saturating_add(rewritten.map_or(0, |table| table.bytes))
}
