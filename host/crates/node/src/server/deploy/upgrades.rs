//! Changes the plugin or limits of a running fsm, at its leader. Both changes use the same log entry, which carries the
//! complete new spec.
//!
//! An fsm's *spec* is its plugin, configuration and limits. A *probation* is a period after an upgrade in which too
//! many failed calls trigger an automatic rollback.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::{Checked, Code, DigestHex, LimitsSet, Outcome, PluginChange, Upgraded};
use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_driver::directory::{Author, DirectoryCommand, Probation, Quota, tenant_of};
use coracle_driver::features::Feature;
use coracle_driver::payload::{Attachment, Body};
use coracle_proto::{GroupId, Index, ReadMode};
use tokio::time::Instant;
use tracing::warn;

use crate::api::{ApiError, UpgradeMode};
use crate::server::artifacts::ArtifactStore;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::migrations::intent::{Change, Intent};
use crate::server::deploy::migrations::status::UpgradeTracker;
use crate::server::deploy::migrations::{Migrations, in_progress};
use crate::server::deploy::plans::Plans;
use crate::server::deploy::revisions::Revisions;
use crate::server::deploy::verifier::{Verifier, forced};
use crate::server::features::Features;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Done, Failure, request};
use crate::server::settings::Settings;

/// Changes the plugin and the limits of fsms.
#[derive(Debug)]
pub(crate) struct Upgrades {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    revisions: Arc<Revisions>,
    plans: Arc<Plans>,
    verifier: Arc<Verifier>,
    migrations: Arc<Migrations>,
    tracker: Arc<UpgradeTracker>,
}

impl Upgrades {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        revisions: &Arc<Revisions>,
        verifier: &Arc<Verifier>,
        plans: &Arc<Plans>,
        (migrations, tracker): (&Arc<Migrations>, &Arc<UpgradeTracker>),
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            revisions: Arc::clone(revisions),
            plans: Arc::clone(plans),
            verifier: Arc::clone(verifier),
            migrations: Arc::clone(migrations),
            tracker: Arc::clone(tracker),
        })
    }

    pub(crate) async fn upgrade(
        self: &Arc<Self>,
        by: Author,
        name: String,
        plugin: DigestHex,
        mode: UpgradeMode,
        deadline: Instant,
    ) -> Result<Checked<Upgraded>, ApiError> {
        let (group, plugin) = (
            self.router.group_of(&name, deadline).await?,
            Digest(plugin.0),
        );
        self.revisions.check_unlocked(group)?;
        let drops_timers = matches!(mode, UpgradeMode::DroppingTimers { .. });
        if drops_timers {
            self.features
                .require_version("dropping timers in an upgrade", deadline)
                .await?;
        }
        let is_forced = matches!(
            mode,
            UpgradeMode::Forced | UpgradeMode::DroppingTimers { is_forced: true }
        );
        let verification = match is_forced {
            true => forced(),
            false => {
                self.verifier
                    .rehearse((&name, group), plugin, deadline)
                    .await?
            }
        };
        let upgrade = request::Upgrade {
            group,
            name: name.clone(),
            plugin,
        };
        let changes_plugin = self.current_plugin(group) != Some(plugin);
        let probation = match mode {
            UpgradeMode::Probation(terms) => {
                Some(self.probation(&upgrade, &terms, deadline).await?)
            }
            _ => None,
        };
        // The leader checks this too, unless it runs an earlier release.
        if !self.cluster.leaders.is_local(group) {
            self.plans
                .check_refill((&name, group), plugin, false, deadline)
                .await?;
        }
        let has_history = self
            .revisions
            .is_history_enabled(changes_plugin, deadline)
            .await;
        let upgraded = if drops_timers {
            let here = |request| self.upgrade_dropping_timers_here(request, deadline);
            self.router
                .change(request::UpgradeDroppingTimers(upgrade, by), deadline, here)
                .await
        } else if has_history {
            let here = |request| self.upgrade_here_by(request, deadline);
            self.router
                .change(request::UpgradeBy(upgrade, by, probation), deadline, here)
                .await
        } else {
            let here = |request| self.upgrade_here(request, deadline);
            self.router.change(upgrade, deadline, here).await
        };
        let change = PluginChange::Upgrade(DigestHex(plugin.0));
        let switched =
            self.tracker
                .wait((&name, group), change, upgraded.map(Done::reply), deadline);
        let AppliedEntry { index, unsaved } = switched.await?;
        let unsaved = unsaved.map(|reason| reason.to_string());
        self.replicas.follow(group, index, deadline).await;
        Ok(Checked::new(
            Upgraded { index, unsaved },
            Some(verification),
        ))
    }

    fn current_plugin(&self, group: GroupId) -> Option<Digest> {
        let here = self
            .cluster
            .workers
            .get(group)
            .and_then(|status| Some(status.spec.as_ref()?.plugin));
        here.or_else(|| Some(self.cluster.directory().fsm_of(group)?.1.plugin))
    }

    /// Validates a probation, and refuses it if its automatic rollback could not work.
    async fn probation(
        &self,
        upgrade: &request::Upgrade,
        terms: &coracle_client::Probation,
        deadline: Instant,
    ) -> Result<Probation, Failure> {
        let (percent, duration_ms) = (terms.percent, terms.duration_ms);
        let max_ms = self.settings.file.snapshot.rollback_ms;
        if percent >= 100 || !(1..=max_ms).contains(&duration_ms) {
            let message = format!(
                "invalid probation of {percent}% for {duration_ms} ms: the share of calls that may fail before an \
                 automatic rollback must be 0 to 99%, and the duration must be 1 to {max_ms} ms (the maximum is set \
                 by `snapshot.rollback_ms`)"
            );
            return Err(Failure::not_applied(Code::BadRequest, message));
        }
        let tried = self
            .plans
            .dry_run(&upgrade.name, upgrade.plugin, true, deadline);
        if let Some(reason) = tried.await?.probation_error() {
            let message = format!(
                "cannot upgrade with a probation, because the rollback fails its dry run: {reason}; nothing was \
                 changed"
            );
            return Err(Failure::not_applied(Code::Conflict, message));
        }
        self.features
            .use_feature(Feature::History, deadline)
            .await?;
        Ok(Probation {
            percent,
            min_calls: terms.min_calls,
            duration_ms,
            end: None,
        })
    }

    pub(crate) async fn set_limits(
        self: &Arc<Self>,
        name: String,
        limits: BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<LimitsSet, ApiError> {
        let group = self.router.group_of(&name, deadline).await?;
        let set = request::SetLimits {
            group,
            name: name.clone(),
            limits,
        };
        let set = self
            .router
            .change(set, deadline, |request| self.limit_here(request, deadline));
        let index = set
            .await
            .map_err(|failure| failure.of(&name, &self.cluster.hints))?
            .reply()
            .index;
        self.replicas.follow(group, index, deadline).await;
        Ok(LimitsSet { index })
    }

    pub(crate) async fn upgrade_here(
        self: &Arc<Self>,
        upgrade: request::Upgrade,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.upgrade_here_by(request::UpgradeBy(upgrade, Author::Unknown, None), deadline)
            .await
    }

    pub(crate) async fn upgrade_here_by(
        self: &Arc<Self>,
        request::UpgradeBy(upgrade, by, probation): request::UpgradeBy,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.change_here(upgrade, by, Change::Upgrade { probation }, deadline)
            .await
    }

    pub(crate) async fn upgrade_dropping_timers_here(
        self: &Arc<Self>,
        request::UpgradeDroppingTimers(upgrade, by): request::UpgradeDroppingTimers,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let dropped = Vec::new();
        self.change_here(
            upgrade,
            by,
            Change::UpgradeDroppingTimers { dropped },
            deadline,
        )
        .await
    }

    async fn change_here(
        self: &Arc<Self>,
        upgrade: request::Upgrade,
        by: Author,
        change: Change,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let request::Upgrade {
            group,
            name,
            plugin,
        } = upgrade;
        self.replicas.check_leads(group)?;
        self.replicas
            .read_point(group, ReadMode::Index, deadline)
            .await?;
        let intent = Intent { change, plugin, by };
        self.migrations.check_compatible(group, &intent)?;
        self.plans
            .check_refill((&name, group), plugin, false, deadline)
            .await?;
        // Protect the local plugin file, because a competing request can replace the reservation below while the plugin
        // is being distributed.
        let held = self.artifacts.uses.hold(Attachment::Plugin(plugin)).await;
        // Reserve the plugin in the cluster directory, so that no node deletes it.
        self.revisions.plan(group, plugin, deadline).await?;
        let migrations = Arc::clone(&self.migrations);
        let upgrade = move |current, seen, deadline| async move {
            let _held = held;
            migrations
                .change_plugin(group, intent, (current, seen), deadline)
                .await
        };
        let staged = self
            .artifacts
            .stage_everywhere(plugin, Some(group), deadline)
            .await;
        let changed = match staged.map(drop) {
            Ok(()) => self.revisions.change(group, &name, deadline, upgrade).await,
            Err(failure) => Err(failure),
        };
        self.revisions
            .end_plan((group, plugin), changed, deadline)
            .await
    }

    /// Changes an fsm's limits from its next entry on. On failure, the old limits remain.
    pub(crate) async fn limit_here(
        self: &Arc<Self>,
        request::SetLimits {
            group,
            name,
            limits,
        }: request::SetLimits,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.replicas.check_leads(group)?;
        let this = Arc::clone(self);
        let limit = move |current, seen, deadline| async move {
            this.limit(group, current, seen, &limits, deadline).await
        };
        self.revisions.change(group, &name, deadline, limit).await
    }

    fn has_snapshot_quota(&self, group: GroupId) -> bool {
        let directory = self.cluster.directory();
        let quotas = directory
            .fsm_of(group)
            .and_then(|(name, _)| directory.tenants.get(tenant_of(name)));
        quotas.is_some_and(|quotas| quotas.contains_key(&Quota::SnapshotBytes))
    }

    async fn limit(
        &self,
        group: GroupId,
        current: MachineSpec,
        seen: Index,
        changes: &BTreeMap<String, u64>,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        self.revisions.check_unlocked(group)?;
        // New limits restart the plugin, which would discard the converted rows.
        if let Some(pending) = self.cluster.workers.pending_migration(group) {
            return Err(in_progress(&self.cluster, group, &pending));
        }
        let old_limits = current.limits;
        let bad_request =
            |wrong| Failure::not_applied(Code::BadRequest, format!("limits: {wrong}"));
        let limits = old_limits
            .with(changes)
            .map_err(|error| bad_request(error.to_string()))?;
        let allowed = self.settings.file.check_limits(&limits, Some(&old_limits));
        allowed.map_err(bad_request)?;
        if limits.need_version() {
            self.features
                .require_version("setting `key_ms` or `key_bytes`", deadline)
                .await?;
        }
        if limits.need_store() {
            self.features.use_feature(Feature::Store, deadline).await?;
        }
        if !limits.suit_older_nodes() {
            self.features
                .use_feature(Feature::Methods, deadline)
                .await?;
        }
        let may_evict_rollback_data =
            limits.snapshot_bytes > old_limits.snapshot_bytes && self.has_snapshot_quota(group);
        if may_evict_rollback_data
            && let Err(failure) = self
                .features
                .use_feature(Feature::Operations, deadline)
                .await
        {
            warn!(%group, %failure, "rollback data may be deleted even if the new limits are rejected");
        }
        // Charge the tenant for the larger of the old and new limits until the outcome is known.
        let reserved_limits = Limits {
            memory_bytes: limits.memory_bytes.max(old_limits.memory_bytes),
            snapshot_bytes: limits.snapshot_bytes.max(old_limits.snapshot_bytes),
            store_bytes: limits.store_bytes.max(old_limits.store_bytes),
            ..limits
        };
        let record_limits = |limits, seen| {
            self.router.prepare(
                DirectoryCommand::SetLimits {
                    group,
                    limits,
                    seen,
                },
                deadline,
            )
        };
        let name = self.cluster.events.fsm_name(group).unwrap_or_default();
        record_limits(reserved_limits, seen).await?;
        let spec = MachineSpec { limits, ..current };
        let entry = Body::Activate(spec);
        let activated = self.replicas.host_entry(group, entry, deadline).await;
        let final_limits = match &activated {
            Ok(_) => limits,
            Err(failure) if failure.outcome() == Outcome::NotApplied => old_limits,
            Err(_) => reserved_limits,
        };
        // Recording the limits again with a later index confirms them. Only then does the directory release rollback
        // data to keep the tenant within its quota.
        let decided = activated.as_ref().map_or(seen, |entered| entered.index);
        if (final_limits != reserved_limits || may_evict_rollback_data)
            && let Err(failure) = record_limits(final_limits, decided).await
        {
            warn!(%group, %failure, "cannot update the cluster directory, which still lists the fsm's temporary \
                 limits");
        }
        // A restore that replaces a halted fsm copies its limits from the directory. It may have done so before or
        // after the updates above, so the outcome is unknown in that case.
        self.router
            .catch_up(deadline)
            .await
            .map_err(Failure::in_doubt)?;
        if self.cluster.directory().is_superseded(&name, group) {
            return Err(Failure::unknown(format!(
                "a restore is replacing fsm {name}: check `coracle fsm limits {name}` when the restore has ended"
            )));
        }
        activated
    }
}
