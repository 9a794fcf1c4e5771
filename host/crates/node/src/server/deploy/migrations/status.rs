//! Reports, awaits and cancels an operation on behalf of a client. Any node can do so by asking the leader.
//!
//! Here, an *operation* is a change of plugin that first converts tables in the background, in *steps* of one log entry
//! each. The *switch* is the final entry, which activates the plugin. A *code rollback* returns to the old plugin but
//! keeps the current state.

use std::sync::Arc;

use coracle_client::{
    AbortedUpgrade, Code, PendingUpgrade, PluginChange, PluginSwitch, UpgradeStatus,
};
use coracle_contract::migration::{MigrationStatus, Operation};
use coracle_contract::{Digest, printable};
use coracle_driver::directory::{DirectoryState, RevisionKind, Role, Scope};
use coracle_driver::features::Feature;
use coracle_proto::{GroupId, Index};
use tokio::time::{Duration, Instant, sleep};

use super::{CANCELLED, Migrations};
use crate::api::{ApiError, Caller};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::histories::plugin_name;
use crate::server::replicas::{describe, is_stuck_replica};
use crate::server::router::Router;
use crate::server::rpc::reply::{AppliedEntry, JsonReply};
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::time::NANOS_PER_MILLI;

/// The pause between two polls doubles from the first value to the second, so that small upgrades return promptly.
const MIN_POLL_PAUSE: Duration = Duration::from_millis(10);
const MAX_POLL_PAUSE: Duration = Duration::from_millis(250);

/// The number of recent switches reported. A waiting client must still find its own after further changes, such as an
/// automatic rollback.
const MAX_SWITCHES: usize = 8;

#[derive(Debug)]
pub(crate) struct UpgradeTracker {
    cluster: Arc<ClusterView>,
    router: Arc<Router>,
    migrations: Arc<Migrations>,
}

impl UpgradeTracker {
    pub(crate) fn new(parts: &Components, migrations: &Arc<Migrations>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            router: Arc::clone(&parts.router),
            migrations: Arc::clone(migrations),
        })
    }

    pub(crate) async fn show(
        &self,
        caller: &Caller,
        name: String,
        deadline: Instant,
    ) -> Result<UpgradeStatus, Failure> {
        let group = self.router.group_of(&name, deadline).await?;
        let mut status = self.status(group, deadline).await?;
        if let Some(aborted) = &mut status.aborted
            && !caller.access.allows(Role::Deploy, &Scope::Fsm(name))
        {
            aborted.reason = None;
        }
        Ok(status)
    }

    pub(crate) async fn cancel(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<UpgradeStatus, Failure> {
        let group = self.router.group_of(name, deadline).await?;
        let mut status = self.status(group, deadline).await?;
        let Some(pending) = status.pending.take() else {
            let text = format!(
                "no upgrade or rollback of {name} is converting tables: see `coracle fsm history {name}`"
            );
            return Err(Failure::not_applied(Code::Conflict, text));
        };
        let here = |asked| self.migrations.cancel_here(asked, deadline);
        self.router
            .change(
                request::CancelUpgrade {
                    group,
                    id: pending.id,
                },
                deadline,
                here,
            )
            .await?
            .reply();
        let aborted = status.aborted.insert(AbortedUpgrade::default());
        (aborted.id, aborted.to, aborted.cancelled) = (pending.id, pending.to, true);
        Ok(status)
    }

    /// Takes the leader's answer to a change of plugin. If an operation is pending, waits for its switch.
    pub(crate) async fn wait(
        &self,
        (name, group): (&str, GroupId),
        change: PluginChange,
        answer: Result<AppliedEntry, Failure>,
        deadline: Instant,
    ) -> Result<AppliedEntry, ApiError> {
        let Err(Failure {
            why: FailureKind::UpgradePending { id },
            ..
        }) = answer
        else {
            return answer.map_err(|failure| failure.of(name, &self.cluster.hints));
        };
        let mut pause = MIN_POLL_PAUSE;
        while Instant::now() + pause < deadline {
            sleep(pause).await;
            pause = (pause * 2).min(MAX_POLL_PAUSE);
            if self.cluster.directory().fsm_of(group).is_none() {
                return Err(Failure::from(FailureKind::NoFsm { name: name.into() }).into());
            }
            // Ignore errors and keep polling: the operation continues even if the leader is unreachable.
            if let Ok(status) = self.status(group, deadline).await
                && let Some(index) = status
                    .outcome(id, change)
                    .map_err(|problem| Failure::not_applied(problem.code, problem.detail))?
            {
                return Ok(AppliedEntry {
                    index,
                    unsaved: None,
                });
            }
        }
        let path = format!("/v1/fsms/{}/upgrade", name.replace('/', "%2F"));
        let hint = format!("follow the progress with `coracle fsm show {name}` or `GET {path}`");
        Err(ApiError::from(Failure::from(FailureKind::UpgradePending { id })).with_hint(hint))
    }

    async fn status(&self, group: GroupId, deadline: Instant) -> Result<UpgradeStatus, Failure> {
        // Without the feature no operation exists, and the leader may not know the request.
        if !self.router.uses(Feature::SchemaChanges, deadline).await? {
            return Ok(UpgradeStatus::default());
        }
        let here = |asked| self.status_here(asked, deadline);
        let JsonReply(json) = self
            .router
            .at_leader(request::UpgradeStatus { group }, deadline, here)
            .await?;
        serde_json::from_str(&json).map_err(|_| FailureKind::Nonsense.into())
    }

    /// Returns the linearizable status as JSON; this node must lead the group.
    pub(crate) async fn status_here(
        &self,
        request::UpgradeStatus { group }: request::UpgradeStatus,
        deadline: Instant,
    ) -> Result<JsonReply, Failure> {
        self.migrations
            .replicas
            .confirm_lead(group, deadline)
            .await?;
        let worker = self
            .cluster
            .workers
            .get(group)
            .ok_or(FailureKind::NotHosted)?;
        // A replica without its state would report that the operation has ended.
        if is_stuck_replica(&worker) && worker.rows.is_none() {
            return Err(Failure::not_applied(
                Code::Unavailable,
                describe(&worker.state),
            ));
        }
        let migration = worker.migration.clone().unwrap_or_default();
        if migration.pending.is_none() {
            // A client that learns of a switch expects to find the switch in the history.
            self.migrations
                .revisions
                .wait_settled(group, deadline)
                .await?;
        }
        let (directory, mut status) = (self.cluster.directory(), UpgradeStatus::default());
        status.pending = migration
            .pending
            .as_ref()
            .map(|operation| progress(&directory, operation, &migration, self.cluster.time.now()));
        status.aborted = migration
            .aborted
            .as_ref()
            .map(|(operation, reason)| aborted(&directory, operation, reason));
        if let Some(spec) = &worker.spec {
            status.switches = switches(&directory, group, (worker.snapshot_index, spec.plugin));
        }
        Ok(JsonReply(
            serde_json::to_string(&status).expect("invariant: the value is serializable"),
        ))
    }
}

fn progress(
    directory: &DirectoryState,
    operation: &Operation,
    status: &MigrationStatus,
    now: u64,
) -> PendingUpgrade {
    let (done, remaining) = (status.conversions, status.remaining());
    let elapsed_ms = now.saturating_sub(operation.began) / NANOS_PER_MILLI;
    let mut pending = PendingUpgrade::default();
    (pending.id, pending.rollback) = (operation.id, operation.is_rollback);
    pending.to = plugin_name(directory, operation.plugin);
    (pending.rows_done, pending.rows_total) = (done, done.saturating_add(remaining));
    pending.remaining_ms = elapsed_ms.saturating_mul(remaining).checked_div(done);
    pending
}

fn aborted(directory: &DirectoryState, operation: &Operation, reason: &str) -> AbortedUpgrade {
    let mut aborted = AbortedUpgrade::default();
    (aborted.id, aborted.cancelled) = (operation.id, reason == CANCELLED);
    aborted.to = plugin_name(directory, operation.plugin);
    aborted.reason = (!aborted.cancelled).then(|| printable(reason).into_owned());
    aborted
}

/// Lists the recent plugin switches. Without a history, the running plugin and the newest snapshot are reported as the
/// last switch.
fn switches(
    directory: &DirectoryState,
    group: GroupId,
    (snapshot, running): (Index, Digest),
) -> Vec<PluginSwitch> {
    let switch = |index, plugin, is_rollback| {
        let mut switch = PluginSwitch::default();
        (switch.index, switch.rollback) = (index, is_rollback);
        switch.to = plugin_name(directory, plugin);
        switch
    };
    let Some(history) = directory.histories.get(group) else {
        return vec![switch(snapshot, running, false)];
    };
    let changes = history
        .revisions
        .iter()
        .rev()
        .filter(|revision| revision.from != revision.to);
    changes
        .take(MAX_SWITCHES)
        .map(|revision| {
            switch(
                revision.index,
                revision.to,
                revision.kind == RevisionKind::RollbackCode,
            )
        })
        .collect()
}
