//! Compares the methods and tables of a plugin with those of an fsm, without converting any rows.
//!
//! The result, an *outline*, is the part of an upgrade's plan that needs no dry run. A *catalog* describes a plugin's
//! tables, and the *switch* is the log entry that activates the new plugin.

use std::sync::Arc;

use coracle_client::{Code, UpgradePlan, Way, WayBack};
use coracle_contract::Digest;
use coracle_contract::catalog::Catalog;
use coracle_driver::features::Feature;
use coracle_driver::fsm::RoundTripError;
use coracle_driver::task::Step;
use coracle_proto::GroupId;
use tokio::time::Instant;

use super::Plans;
use crate::server::deploy::analysis::{UpgradeAnalysis, declared_catalog};
use crate::server::deploy::declarations;
use crate::server::deploy::histories::plugin_name;
use crate::server::deploy::migrations::{fills_own_indexes, in_progress, table_plan};
use crate::server::replicas::halfway;
use crate::server::rpc::{Failure, FailureKind};

impl Plans {
    /// The parts of a plan that follow from the declarations of the two plugins.
    pub(crate) async fn outline(
        &self,
        name: &str,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<UpgradePlan, Failure> {
        let (group, current_spec) = self.current(name, deadline).await?;
        let (directory, mut plan) = (self.cluster.directory(), UpgradePlan::default());
        directory
            .check_upgrade(name, plugin)
            .map_err(FailureKind::Directory)?;
        (plan.from, plan.to) = (
            plugin_name(&directory, current_spec.plugin),
            plugin_name(&directory, plugin),
        );
        let (old, new) = (
            self.schema(current_spec.plugin).await?,
            self.schema(plugin).await?,
        );
        let analysis = UpgradeAnalysis {
            old: old.as_deref(),
            new: new.as_deref(),
        };
        [plan.methods, plan.events, plan.types] = declarations::changes(analysis.old, analysis.new);
        let pending = self
            .cluster
            .workers
            .pending_migration(group)
            .filter(|pending| pending.is_rollback || pending.plugin != plugin);
        plan.refusal =
            pending.map(|pending| in_progress(&self.cluster, group, &pending).to_string());
        let status = self
            .cluster
            .workers
            .get(group)
            .ok_or_else(|| self.replicas.not_hosted(group))?;
        if let Some(tables) = analysis
            .new
            .and_then(|schema| table_plan(&status, plugin, schema, false))
        {
            plan.tables = analysis.table_work(&tables, &status.rows.clone().unwrap_or_default());
        }
        if self.settings.file.snapshot.rollback_ms == 0 {
            let closed = |way| WayBack::new(way, Some("`snapshot.rollback_ms` is 0".to_owned()));
            (plan.way_back, plan.way_back_by_replay) =
                (closed(Way::Code), Some(closed(Way::Replay)));
            return Ok(plan);
        }
        let before = status.catalog.clone().unwrap_or_default();
        let after = self.catalog_under(group, plugin, deadline).await?;
        plan.way_back = analysis.code(&before, after.as_ref().unwrap_or(&before));
        (plan.way_back.open, plan.way_back.untried) = (false, true);
        plan.way_back.reason = Some(
            "the rollback was not tested: this plan only compares the declared schemas".to_owned(),
        );
        plan.way_back_by_replay =
            (current_spec.plugin != plugin).then(|| analysis.replay(directory.is_linked(group)));
        Ok(plan)
    }

    /// The catalog after an upgrade. A plugin of release 0.3.0 reveals its catalog only by starting, which may fail.
    async fn catalog_under(
        &self,
        group: GroupId,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<Option<Catalog>, Failure> {
        let staged = self
            .artifacts
            .stage_here(plugin, &self.cluster.nodes.fsm_hosts())
            .await?;
        let declared = declared_catalog(plugin, staged.schema().map(Arc::as_ref));
        if declared.is_some() || !staged.imports_store() {
            return Ok(Some(declared.unwrap_or_default()));
        }
        let started = self.with_state_copy(group, deadline, move |mut relay| relay.forward(plugin));
        Ok(started
            .await
            .ok()
            .map(|state_changes| state_changes.catalog))
    }

    /// Refuses a plugin of release 0.3.0 that would serve calls with an incomplete index. The feature `schema-changes`
    /// prevents that, but also prevents a downgrade of the nodes, so the feature comes into use only where needed.
    pub(crate) async fn check_refill(
        &self,
        (name, group): (&str, GroupId),
        plugin: Digest,
        is_rollback: bool,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let status = self
            .cluster
            .workers
            .get(group)
            .filter(|status| status.rows.is_some());
        if status
            .and_then(|status| Some(status.spec.as_ref()?.plugin))
            .is_none_or(|running| running == plugin)
            || self.router.uses(Feature::SchemaChanges, deadline).await?
        {
            return Ok(());
        }
        self.cluster
            .directory()
            .check_upgrade(name, plugin)
            .map_err(FailureKind::Directory)?;
        if !self
            .schema(plugin)
            .await?
            .as_deref()
            .is_some_and(fills_own_indexes)
        {
            return Ok(());
        }
        let started =
            self.with_state_copy(
                group,
                halfway(deadline),
                move |mut relay| match is_rollback {
                    true => relay.back(plugin),
                    false => relay.forward(plugin),
                },
            );
        let is_certain = match started.await {
            Ok(state_changes) if !state_changes.catalog.has_filling_index() => return Ok(()),
            // The switch fails in the same way, and reports why.
            Err(RoundTripError::Failed(call)) if call.step == Step::Restore => return Ok(()),
            started => started.is_ok(),
        };
        let used = self.features.use_feature(Feature::SchemaChanges, deadline);
        used.await.map_err(|failure| {
            // Enabling the feature can fail because a node is down. Report that to a rollback as `Unavailable`, which
            // is retried, because an automatic rollback gives up after a `Conflict`.
            let code = if is_certain && !is_rollback {
                failure.code()
            } else {
                Code::Unavailable
            };
            let need = if is_certain { "must" } else { "may have to" };
            Failure::not_applied(
                code,
                format!("the plugin {need} build an index before it serves calls, but {failure}"),
            )
        })
    }
}
