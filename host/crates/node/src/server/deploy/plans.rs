//! Predicts the effect of an upgrade, using a copy of the fsm's state on the node that received the request.
//!
//! The resulting report is a *plan*. A timer or the answer to a message is *stranded* if the new plugin lacks the
//! method that should handle it.

mod misread_calls;
mod outline;
mod rejected_calls;
mod removed_methods;

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_client::{Code, LimitUse, TakeSnapshot, UpgradePlan, Verification, Way, WayBack};
use coracle_contract::catalog::{Catalog, unrecoverable_data};
use coracle_contract::{Digest, MachineSpec, Schema, migration, takes_answers};
use coracle_driver::SnapshotReader;
use coracle_driver::directory::tenant_of;
use coracle_driver::fsm::{
    RoundTrip, RoundTripError, StateChanges, StateRelay, Unverified, stranded_answers,
    stranded_timers,
};
use coracle_driver::task::Step;
use coracle_proto::GroupId;
use tokio::time::Instant;

use crate::api::ApiError;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::checkpoints::Checkpoints;
use crate::server::deploy::differences;
use crate::server::deploy::replays::Replays;
use crate::server::deploy::snapshots::Snapshots;
use crate::server::deploy::verifier::Verifier;
use crate::server::deploy::write_pauses::WritePauses;
use crate::server::features::Features;
use crate::server::fsms::Fsms;
use crate::server::fsms::checks::Checks;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::{Failure, FailureKind};
use crate::server::settings::Settings;

/// The maximum fuel (Wasm execution budget) that a plan spends on converting rows. It lasts a second or two.
const PLAN_FUEL: u64 = 4_000_000_000;

/// Counts the stranded timers or answers in a snapshot, by method name.
type CountStranded =
    fn(&mut dyn SnapshotReader, Option<&Schema>) -> Result<BTreeMap<String, u64>, String>;

/// The result of a dry run of an upgrade and its rollback.
#[derive(Debug)]
pub(super) struct DryRun {
    state_changes: Option<StateChanges>,
    /// Why the new plugin cannot take over the rows.
    refusal: Option<String>,
    /// Why the old plugin would not get its state back.
    rollback_error: Option<String>,
    /// The tables and row fields that a rollback would not restore once the new plugin has written rows.
    lost_table_data: Vec<String>,
}

impl DryRun {
    /// Returns why an automatic rollback would fail, or would not give the old plugin all its data back.
    pub(super) fn probation_error(self) -> Option<String> {
        if self.rollback_error.is_some() {
            return self.rollback_error;
        }
        // The rollback's own dry run misses these losses. That run starts from the old tables, and cannot notice a
        // missing field that the old plugin omits when the field is empty.
        let mut lost = self.state_changes?.removed;
        lost.extend(self.lost_table_data);
        unrecoverable_fields(&lost)
    }
}

/// Tries other plugins on the states of fsms.
#[derive(Debug)]
pub(crate) struct Plans {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    checks: Arc<Checks>,
    fsms: Arc<Fsms>,
    settings: Arc<Settings>,
    features: Arc<Features>,
    verifier: Arc<Verifier>,
    replays: Arc<Replays>,
    checkpoints: Arc<Checkpoints>,
    snapshots: Arc<Snapshots>,
    write_pauses: WritePauses,
}

impl Plans {
    pub(crate) fn new(
        parts: &Components,
        features: &Arc<Features>,
        verifier: &Arc<Verifier>,
        replays: &Arc<Replays>,
        checkpoints: &Arc<Checkpoints>,
        snapshots: &Arc<Snapshots>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            checks: Arc::clone(&parts.checks),
            fsms: Arc::clone(&parts.fsms),
            settings: Arc::clone(&parts.settings),
            features: Arc::clone(features),
            verifier: Arc::clone(verifier),
            replays: Arc::clone(replays),
            checkpoints: Arc::clone(checkpoints),
            snapshots: Arc::clone(snapshots),
            write_pauses: WritePauses::new(parts, features),
        })
    }

    pub(crate) async fn plan_upgrade(
        &self,
        name: &str,
        plugin: Digest,
        deadline: Instant,
    ) -> Result<UpgradePlan, ApiError> {
        let (group, current_spec) = self.current(name, deadline).await?;
        self.cluster
            .usage
            .check(tenant_of(name))
            .map_err(Failure::from)?;
        let mut plan = self.outline(name, plugin, deadline).await?;
        plan.rehearsal = Some(
            match self
                .verifier
                .rehearse((name, group), plugin, deadline)
                .await
            {
                Err(error)
                    if matches!(
                        error.problem().code,
                        Code::RestoreFailed | Code::CheckpointFailed
                    ) =>
                {
                    let problem = error.problem();
                    // Include the hint only if a plugin call failed, because the hint then names the limit to raise.
                    // Only those errors have details.
                    plan.refusal = Some(
                        match problem
                            .hint
                            .as_ref()
                            .filter(|_| !problem.details.is_empty())
                        {
                            Some(hint) => format!("{}; {hint}", problem.detail),
                            None => problem.detail.clone(),
                        },
                    );
                    Verification::not_verified(problem.detail.clone())
                }
                other => other?,
            },
        );
        let new = self.schema(plugin).await?;
        if let (None, timers @ 1..) = (new, self.timers(group)) {
            plan.refusal.get_or_insert(format!(
                "the new plugin declares no methods, but the fsm has {timers} timers"
            ));
        }
        if let Some(cause) = self
            .stranded_answers((name, group), plugin, deadline)
            .await?
        {
            plan.refusal.get_or_insert(format!("the plugin {cause}"));
        }
        if let Some(cause) = self.removed_timer_method(group, plugin, deadline).await? {
            plan.refusal.get_or_insert(cause);
        }
        let contract = self.cluster.directory().contract_or(&current_spec.contract);
        let spec = MachineSpec {
            plugin,
            contract,
            ..current_spec.clone()
        };
        if let Some(cause) = self
            .misread_argument(group, current_spec.plugin, spec, deadline)
            .await?
        {
            plan.refusal.get_or_insert(cause);
        }
        let rejected = self
            .rejected_calls(group, [current_spec.plugin, plugin], false, deadline)
            .await?;
        if !rejected.is_empty() {
            plan.rehearsal = Some(Verification::not_verified(rejected.join("; ")));
        }
        let rows = self
            .cluster
            .workers
            .get(group)
            .and_then(|status| Some(status.rows.as_ref()?.bytes()));
        if let Some(rows) = rows.filter(|bytes| *bytes > current_spec.limits.store_bytes) {
            let max_bytes = current_spec.limits.store_bytes;
            plan.refusal.get_or_insert(format!(
                "the tables use {rows} bytes, but `store_bytes` is {max_bytes}: raise \
                 the limit with `coracle fsm limits`"
            ));
        }
        let dry_run_result = self.dry_run(name, plugin, false, deadline).await?;
        plan.refusal = plan.refusal.or(dry_run_result.refusal);
        if dry_run_result.rollback_error.is_some() {
            plan.way_back = WayBack::new(Way::Code, dry_run_result.rollback_error);
        } else if plan.way_back.untried {
            (
                plan.way_back.open,
                plan.way_back.untried,
                plan.way_back.reason,
            ) = (true, false, None);
        }
        let is_converted = dry_run_result
            .state_changes
            .as_ref()
            .map_or(plan.tables.is_empty(), |state_changes| {
                state_changes.unconverted_rows == 0
            });
        plan.sampled = dry_run_result
            .state_changes
            .as_ref()
            .map_or(!is_converted && plan.refusal.is_none(), is_sampled);
        if let Some(state_changes) = dry_run_result.state_changes {
            plan.limits = vec![
                limit_use(
                    "memory_bytes",
                    current_spec.limits.memory_bytes,
                    state_changes.memory_bytes,
                ),
                limit_use(
                    "snapshot_bytes",
                    current_spec.limits.snapshot_bytes,
                    state_changes.state_bytes,
                ),
            ];
            if state_changes.store_bytes != [0; 2] {
                let used = limit_use(
                    "store_bytes",
                    current_spec.limits.store_bytes,
                    state_changes.store_bytes,
                );
                plan.limits.push(used);
            }
            plan.changed_values = Some(differences::values(&state_changes.changed));
            (plan.added_fields, plan.removed_fields) = (state_changes.added, state_changes.removed);
            if plan.way_back.open {
                plan.way_back
                    .losses
                    .extend(unrecoverable_fields(&plan.removed_fields));
            }
        }
        if !is_converted {
            plan.no_replay =
                Some("skipped, because a replay must first convert all rows".to_owned());
            return Ok(plan);
        }
        match self
            .replays
            .forward(group, (current_spec.plugin, plugin), deadline)
            .await
        {
            Ok(replayed) => plan.replay = Some(replayed),
            Err(failure) => plan.no_replay = Some(failure.to_string()),
        }
        Ok(plan)
    }

    /// Returns an fsm's group and spec, once this node has applied every acknowledged write.
    pub(super) async fn current(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<(GroupId, MachineSpec), Failure> {
        self.router.catch_up(deadline).await?;
        let group = self.router.group_of(name, deadline).await?;
        let acknowledged = self.router.confirm(group, false, deadline).await?;
        self.replicas
            .wait_while_active(group, acknowledged, deadline)
            .await?;
        let spec = self
            .cluster
            .workers
            .get(group)
            .and_then(|status| status.spec.clone());
        Ok((
            group,
            spec.ok_or_else(|| FailureKind::Starting { fsm: name.into() })?,
        ))
    }

    /// Stages a plugin on this node, and returns its schema.
    pub(super) async fn schema(&self, plugin: Digest) -> Result<Option<Arc<Schema>>, Failure> {
        let staged = self
            .artifacts
            .stage_here(plugin, &self.cluster.nodes.fsm_hosts())
            .await?;
        Ok(staged.schema().cloned())
    }

    /// Performs a dry run of an upgrade and its rollback.
    pub(super) async fn dry_run(
        &self,
        name: &str,
        new: Digest,
        has_probation: bool,
        deadline: Instant,
    ) -> Result<DryRun, Failure> {
        let (group, MachineSpec { plugin: old, .. }) = self.current(name, deadline).await?;
        let schema = self.schema(new).await?;
        let round_trip = self.with_state_copy(group, deadline, move |mut relay| {
            // An upgrade that converts tables keeps the old tables, and a real rollback starts from them. Save the rows
            // here so that the dry run can do the same.
            let retained = relay.rows().cloned().filter(|rows| {
                migration::plan(rows, new, schema.as_deref(), false)
                    .is_ok_and(|plan| !plan.jobs.is_empty())
            });
            let mut rows = relay.rows().cloned().unwrap_or_default();
            let catalog =
                Catalog::read(&mut rows).map_err(|error| Unverified::Host(error.to_string()))?;
            let stored = rows.summary().unwrap_or_default();
            let state_changes = relay.forward(new)?;
            let lost = unrecoverable_data(&catalog, &state_changes.catalog, &stored);
            if retained.is_some() {
                relay.set_rows(retained);
            }
            let back = match has_probation {
                true => relay.back_checking_variants(old),
                false => relay.back(old),
            };
            Ok((state_changes, lost, back))
        });
        let (state_changes, lost_table_data, back) = match round_trip.await {
            Ok((state_changes, lost, back)) => (Some(state_changes), lost, back),
            Err(round_trip_error) => (None, Vec::new(), Err(round_trip_error)),
        };
        let refusal = match (&state_changes, &back) {
            (None, Err(RoundTripError::Failed(call))) if call.step == Step::Restore => {
                Some(call.to_string())
            }
            _ => None,
        };
        let rollback_error = match (back, self.cluster.directory().check_upgrade(name, old)) {
            _ if old == new => Some("the fsm already runs this plugin".to_owned()),
            (_, Err(refusal)) => Some(refusal.to_string()),
            (Err(round_trip_error), _) => Some(round_trip_error.to_string()),
            (Ok(back), _) => unrecoverable_fields(&back.added),
        };
        Ok(DryRun {
            state_changes,
            refusal,
            rollback_error,
            lost_table_data,
        })
    }

    /// Runs `work` on a copy of the fsm's current state.
    pub(super) async fn with_state_copy<T: Send + 'static>(
        &self,
        group: GroupId,
        deadline: Instant,
        work: impl FnOnce(StateRelay<'_>) -> Result<T, RoundTripError> + Send + 'static,
    ) -> Result<T, RoundTripError> {
        let now = self.cluster.time.now();
        let done = self.checks.run_on_copy(group, deadline, move |check| {
            let trip = RoundTrip::new(&*check.context.machines, None, check.allowance)
                .with_conversion_fuel(PLAN_FUEL);
            work(StateRelay::begin(
                trip,
                check.context,
                (group, check.published),
                now,
            )?)
        });
        done.await?
    }

    fn timers(&self, group: GroupId) -> u64 {
        let status = self.cluster.workers.get(group);
        let tables = status.as_ref().and_then(|status| status.tables.as_ref());
        tables.map_or(0, |tables| {
            tables.timers.pending + tables.timers.dormant + tables.timers.refused
        })
    }

    /// Counts the timers for which `plugin` has no method. This takes a snapshot if the fsm has any timers.
    pub(super) async fn stranded_timers(
        &self,
        (name, group): (&str, GroupId),
        plugin: Digest,
        deadline: Instant,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        if self.timers(group) == 0 {
            // A replica that has just moved to another node also shows no timers, so check that it is still here.
            return match self.cluster.workers.get(group) {
                Some(_) => Ok(BTreeMap::new()),
                None => Err(self.replicas.not_hosted(group).into()),
            };
        }
        self.count_in_snapshot(name, plugin, stranded_timers, deadline)
            .await
    }

    /// Describes what `plugin` lacks to handle the fsm's links or pending answers. The text continues "the plugin ...".
    pub(super) async fn stranded_answers(
        &self,
        (name, group): (&str, GroupId),
        plugin: Digest,
        deadline: Instant,
    ) -> Result<Option<String>, ApiError> {
        if !self.may_strand_answers(group, plugin).await? {
            return Ok(None);
        }
        if self.schema(plugin).await?.is_none() {
            return Ok(Some(
                "has no methods, and the fsm has links: unlink them first".into(),
            ));
        }
        let counts = self
            .count_in_snapshot(name, plugin, stranded_answers, deadline)
            .await?;
        let descriptions = counts
            .iter()
            .map(|(method, count)| format!("`{}` ({count})", differences::preview(method)));
        let all = Vec::from_iter(descriptions).join(", ");
        Ok((!all.is_empty()).then(|| format!("has no timer method for the answers to {all}: wait until they are \
                                              taken. If `coracle fsm links` shows dormant answers that hold them \
                                              up, raise `--queue-bytes`")))
    }

    /// Whether [`stranded_answers`](Self::stranded_answers) may find anything. This takes no snapshot.
    pub(super) async fn may_strand_answers(
        &self,
        group: GroupId,
        plugin: Digest,
    ) -> Result<bool, Failure> {
        let Some(view) = self.fsms.links(group) else {
            return Ok(false);
        };
        let schema = self.schema(plugin).await?;
        let queued = view
            .links
            .all_outgoing()
            .flat_map(|link| link.1.messages(0));
        let mut callbacks = queued.filter_map(|queued| queued.1.callback.as_ref());
        Ok(!view.answers.is_empty()
            || (schema.is_none() && !view.links.is_empty())
            || callbacks.any(|callback| !takes_answers(schema.as_deref(), &callback.command)))
    }

    async fn count_in_snapshot(
        &self,
        name: &str,
        plugin: Digest,
        count: CountStranded,
        deadline: Instant,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        let schema = self.schema(plugin).await?;
        self.checkpoints
            .take(name.into(), TakeSnapshot::default(), true, deadline)
            .await?;
        let mut file = self.snapshots.opened(name, None, deadline).await?.reader;
        let read = blocking(move || count(file.as_mut(), schema.as_deref())).await;
        read.map_err(|reason| ApiError::new(Code::Internal, reason))
    }
}

/// Returns true if a dry run left rows unconverted or unindexed.
pub(super) fn is_sampled(handover: &StateChanges) -> bool {
    handover.unconverted_rows > 0 || handover.catalog.has_filling_index()
}

/// Explains why an automatic rollback is refused if it would reset fields that the upgrade renamed or dropped.
pub(super) fn unrecoverable_fields(reset: &[String]) -> Option<String> {
    (!reset.is_empty()).then(|| {
        format!(
            "a rollback would not recover these fields of the old plugin: {}",
            reset.join(", ")
        )
    })
}

fn limit_use(name: &str, limit: u64, [before, after]: [u64; 2]) -> LimitUse {
    let mut used = LimitUse::default();
    (used.name, used.limit, used.before, used.after) = (name.into(), limit, before, after);
    used
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_field_rules_out_a_probation_even_if_the_old_plugin_accepts_the_state() {
        let error = |removed| {
            let changes = StateChanges {
                removed,
                added: vec!["/manager".into()],
                ..StateChanges::default()
            };
            let dry_run = DryRun {
                state_changes: Some(changes),
                refusal: None,
                rollback_error: None,
                lost_table_data: Vec::new(),
            };
            dry_run.probation_error()
        };
        assert_eq!(error(Vec::new()), None);
        assert!(error(vec!["/owner".into()]).unwrap().ends_with("/owner"));
    }
}
