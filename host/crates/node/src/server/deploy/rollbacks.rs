//! Rolls back an upgrade, by code or by replay. The node that received the request prepares one entry, and the leader
//! proposes it. Nothing changes before that entry, so a crash at any step loses nothing.
//!
//! There are two rollback options (`Way`): *code* gives the current state to the old plugin, and *replay* reapplies the
//! commands since the upgrade to the earlier state. A *probation* is a period after an upgrade in which too many failed
//! calls trigger an automatic rollback.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use coracle_client::{Code, PluginChange, Rollback as Order, RollbackPlan, RolledBack, Way};
use coracle_contract::catalog::{
    dropped_table_loss, dropped_table_losses, reset_fields, unrecoverable_data,
};
use coracle_contract::rows::RowsSummary;
use coracle_contract::{Digest, MachineSpec, migration};
use coracle_driver::SnapshotStore as _;
use coracle_driver::directory::{Author, Dropped, Revision, RevisionKind, tenant_of};
use coracle_driver::fsm::{RoundTripError, SnapshotHeader};
use coracle_driver::payload::Body;
use coracle_driver::rollback::{
    Field, Rollback, RollbackUnavailable, StateAfter, overtakes_replay, undoable,
};
use coracle_driver::task::Step;
use coracle_proto::{GroupId, Index};
use futures_util::future::join_all;
use tokio::time::{Duration, Instant, sleep};
use tracing::info;

use crate::api::ApiError;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::blocking;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::analysis::{UpgradeAnalysis, declared_catalog, dropped_from_rows};
use crate::server::deploy::differences::{self, preview};
use crate::server::deploy::histories::{Histories, plugin_name, way_of};
use crate::server::deploy::migrations::Migrations;
use crate::server::deploy::migrations::intent::{Change, Intent};
use crate::server::deploy::migrations::status::UpgradeTracker;
use crate::server::deploy::plans::{Plans, is_sampled, unrecoverable_fields};
use crate::server::deploy::replays::{Replays, RollbackParams, body, read_log};
use crate::server::deploy::revisions::Revisions;
use crate::server::deploy::write_pauses::WritePause;
use crate::server::relays::{MAX_PAUSE, Pause, RelayManager};
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::AppliedEntry;
use crate::server::rpc::{Done, Failure, FailureKind, request};

/// The maximum number of dropped fields and timers that the history lists for one rollback.
const MAX_DROPPED: usize = 16;

/// The timeout for pausing outbox relays. A sender without a leader cannot be paused, but delivers nothing anyway.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a probation waits for its rollback to convert the tables. Each timeout counts as one attempt.
const PROBATION_WAIT: Duration = Duration::from_secs(24 * 3600);

/// The reason for running a rollback on a copy of the fsm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Only tests whether the rollback works. Nothing is written to the fsm's log.
    Trial,
    Plan,
    /// The entry of the rollback is going to be proposed.
    Rollback,
    /// Like `Rollback`, but for a failed probation, so no operator reviews the losses.
    Automatic,
}

/// Undoes upgrades.
#[derive(Debug)]
pub(crate) struct Rollbacks {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    artifacts: Arc<ArtifactStore>,
    revisions: Arc<Revisions>,
    histories: Arc<Histories>,
    plans: Arc<Plans>,
    replays: Arc<Replays>,
    relays: Arc<RelayManager>,
    migrations: Arc<Migrations>,
    tracker: Arc<UpgradeTracker>,
}

impl Rollbacks {
    pub(crate) fn new(
        parts: &Components,
        revisions: &Arc<Revisions>,
        histories: &Arc<Histories>,
        plans: &Arc<Plans>,
        replays: &Arc<Replays>,
        relays: &Arc<RelayManager>,
        (migrations, tracker): (&Arc<Migrations>, &Arc<UpgradeTracker>),
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            artifacts: Arc::clone(&parts.artifacts),
            revisions: Arc::clone(revisions),
            histories: Arc::clone(histories),
            plans: Arc::clone(plans),
            replays: Arc::clone(replays),
            relays: Arc::clone(relays),
            migrations: Arc::clone(migrations),
            tracker: Arc::clone(tracker),
        })
    }

    pub(crate) async fn plan(
        &self,
        name: &str,
        way: Way,
        deadline: Instant,
    ) -> Result<RollbackPlan, ApiError> {
        self.cluster
            .usage
            .check(tenant_of(name))
            .map_err(Failure::from)?;
        let (_, plan, ..) = self
            .prepare(name, &Order::new(way, false), Purpose::Plan, deadline)
            .await?;
        Ok(plan)
    }

    pub(crate) async fn roll_back(
        self: &Arc<Self>,
        by: Author,
        name: &str,
        order: &Order,
        deadline: Instant,
    ) -> Result<RolledBack, ApiError> {
        let mut done = pin!(self.prepare_and_propose(by, name, order, deadline));
        if order.way != Way::Replay {
            return done.await;
        }
        // Only a replay is throttled, so a tenant whose bad upgrade has exhausted its fuel can still roll back the
        // code.
        self.cluster
            .usage
            .check(tenant_of(name))
            .map_err(Failure::from)?;
        self.router.catch_up(deadline).await?;
        let mut _paused = self.pause_relays(name, deadline).await;
        loop {
            let renewed = async {
                sleep(MAX_PAUSE / 2).await;
                self.pause_relays(name, deadline).await
            };
            tokio::select! {
                done = &mut done => return done,
                pauses = renewed => _paused = pauses,
            }
        }
    }

    /// Pauses deliveries and receipts to an fsm, which would invalidate every replay. Any that still arrive are
    /// detected.
    async fn pause_relays(&self, name: &str, deadline: Instant) -> Vec<Pause> {
        let (directory, mut groups) = (self.cluster.directory(), BTreeSet::new());
        // Pause nothing unless there is an upgrade to undo.
        if let Some(group) = directory.fsm(name).map(|fsm| fsm.group)
            && directory.is_linked(group)
            && undoable(&directory, group, way_of(Way::Replay), None).is_ok()
        {
            groups.extend(directory.links_to(group).map(|link| link.0).chain([group]));
        }
        let by = deadline.min(Instant::now() + PAUSE_TIMEOUT);
        let pauses = groups
            .into_iter()
            .map(|group| self.relays.pause(group, MAX_PAUSE, by));
        join_all(pauses).await.into_iter().flatten().collect()
    }

    async fn prepare_and_propose(
        self: &Arc<Self>,
        by: Author,
        name: &str,
        order: &Order,
        deadline: Instant,
    ) -> Result<RolledBack, ApiError> {
        let purpose = match by {
            Author::Probation => Purpose::Automatic,
            _ => Purpose::Rollback,
        };
        let (group, plan, entry, pause) = self.prepare(name, order, purpose, deadline).await?;
        if !plan.losses.is_empty() && !order.accept_losses {
            let error = ApiError::new(
                Code::Conflict,
                "this rollback would lose data; nothing was changed",
            );
            return Err(error
                .with_details(plan.losses)
                .with_hint("accept the losses with `--yes`, or with `accept_losses` in the API"));
        }
        if let Some(why) =
            unrecoverable_fields(&plan.reset_fields).filter(|_| by == Author::Probation)
        {
            return Err(ApiError::new(Code::Conflict, why));
        }
        let fields = plan.dropped_fields.iter().map(preview).map(Dropped::Field);
        // An automatic rollback takes place only if these timers are gone by the time of the switch.
        let timers = plan
            .dropped_timers
            .keys()
            .filter(|_| purpose != Purpose::Automatic);
        let timers = timers.map(preview).map(Dropped::Timers);
        let dropped = fields.chain(timers).take(MAX_DROPPED).collect();
        if order.way != Way::Replay {
            self.plans
                .check_refill((name, group), entry.plugin, true, deadline)
                .await?;
        }
        let until = if by == Author::Probation {
            deadline + PROBATION_WAIT
        } else {
            deadline
        };
        let params = request::RollBack {
            group,
            name: name.into(),
            upgrade: plan.upgrade,
            entry,
            by,
            dropped,
        };
        let proposed = self.router.change(params, deadline, |request| {
            self.roll_back_here(request, deadline)
        });
        let proposed = proposed.await.map(Done::reply);
        drop(pause);
        // The leader reports several problems as a conflict. If no conversion is pending and the upgrade can still be
        // undone, the cause must be that new commands arrived after the replay, so add the hint for that.
        if let Err(failure) = &proposed
            && (order.way, failure.code()) == (Way::Replay, Code::Conflict)
            && self.cluster.workers.pending_migration(group).is_none()
            && undoable(
                &self.cluster.directory(),
                group,
                way_of(Way::Replay),
                Some(plan.upgrade),
            )
            .is_ok()
        {
            return Err(with_remedy(failure.clone().into(), name, order));
        }
        let index = self
            .tracker
            .wait((name, group), PluginChange::Rollback, proposed, until)
            .await?
            .index;
        self.replicas.follow(group, index, deadline).await;
        let mut done = RolledBack::default();
        (done.index, done.plan) = (index, plan);
        Ok(done)
    }

    /// Runs the rollback on a copy of the fsm, and returns its plan and log entry.
    pub(super) async fn prepare(
        &self,
        name: &str,
        order: &Order,
        purpose: Purpose,
        deadline: Instant,
    ) -> Result<(GroupId, RollbackPlan, Rollback, Option<WritePause>), ApiError> {
        let (group, current_spec) = self.plans.current(name, deadline).await?;
        self.revisions.check_unlocked(group)?;
        let directory = self.cluster.directory();
        let upgrade =
            undoable(&directory, group, way_of(order.way), order.upgrade).map_err(Failure::from)?;
        let (plugin, mut plan) = (upgrade.from, RollbackPlan::default());
        (plan.way, plan.upgrade) = (order.way, upgrade.index);
        (plan.from, plan.to) = (
            plugin_name(&directory, current_spec.plugin),
            plugin_name(&directory, plugin),
        );
        let (old, new) = (
            self.plans.schema(upgrade.from).await?,
            self.plans.schema(upgrade.to).await?,
        );
        let analysis = UpgradeAnalysis {
            old: old.as_deref(),
            new: new.as_deref(),
        };
        self.check_answers((name, group), plugin, purpose, deadline)
            .await?;
        let plugins = [current_spec.plugin, plugin];
        let mut pause = None;
        let state = if order.way == Way::Replay {
            let Some(snapshot) = self.artifacts.kept.get(group, upgrade.index) else {
                return Err(self
                    .missing_state_error(group, upgrade.index, deadline)
                    .await
                    .into());
            };
            let params = RollbackParams {
                snapshot,
                old: plugin,
                through: order.through,
                is_wanted: purpose == Purpose::Rollback,
            };
            let (replayed, image, paused) =
                match self.replays.backward(group, params, deadline).await {
                    Err(_) if self.artifacts.kept.get(group, upgrade.index).is_none() => {
                        return Err(self
                            .missing_state_error(group, upgrade.index, deadline)
                            .await
                            .into());
                    }
                    replayed => replayed?,
                };
            pause = paused;
            if let Some(why) = differences::irrevocable(&replayed) {
                return Err(ApiError::new(Code::Conflict, why));
            }
            if current_spec.plugin != plugin {
                plan.closes_when = analysis.replay(directory.is_linked(group)).closes_when;
            }
            StateAfter::Replayed {
                image,
                after: plan.replay.insert(replayed).through,
            }
        } else {
            if let Some(why) = self
                .plans
                .misread_argument(
                    group,
                    plugins[0],
                    MachineSpec {
                        plugin,
                        ..current_spec
                    },
                    deadline,
                )
                .await?
            {
                return Err(ApiError::new(
                    Code::Conflict,
                    format!("the old plugin is refused, because {why}"),
                ));
            }
            let dropped = self
                .dry_run_code_rollback((group, plugin), analysis, purpose, &mut plan, deadline)
                .await?;
            if purpose != Purpose::Trial {
                plan.dropped_timers = self
                    .plans
                    .stranded_timers((name, group), plugin, deadline)
                    .await?;
                let rejected = self.plans.rejected_calls(group, plugins, true, deadline);
                plan.losses.extend(rejected.await?);
            }
            StateAfter::Present {
                dropped,
                drops_timers: order.accept_losses,
            }
        };
        plan.losses.extend(losses(&plan));
        Ok((group, plan, Rollback { plugin, state }, pause))
    }

    /// Hands a copy of the state and rows to the old plugin, and notes the results in `plan`. Returns the fields of the
    /// state that the old plugin does not know.
    async fn dry_run_code_rollback(
        &self,
        (group, plugin): (GroupId, Digest),
        analysis: UpgradeAnalysis<'_>,
        purpose: Purpose,
        plan: &mut RollbackPlan,
        deadline: Instant,
    ) -> Result<Vec<Field>, Failure> {
        let schema = analysis.old.cloned();
        let tried = self.plans.with_state_copy(group, deadline, move |relay| {
            // Ignore a planning error here, because `relay.back` below reports the same error.
            let tables = relay
                .rows()
                .and_then(|rows| migration::plan(rows, plugin, schema.as_ref(), true).ok());
            let back = match purpose {
                Purpose::Automatic => relay.back_checking_variants(plugin)?,
                _ => relay.back(plugin)?,
            };
            Ok((back, tables.unwrap_or_default()))
        });
        let (back, tables) = tried.await.map_err(restore_failed_error)?;
        plan.sampled = is_sampled(&back);
        let fields = back
            .dropped
            .iter()
            .map(Field::to_string)
            .chain(back.removed);
        plan.dropped_fields = fields.chain(dropped_from_rows(&tables)).collect();
        plan.reset_fields = back.added;
        for job in &tables.jobs {
            // In the plan of a rollback, `new` is the catalog of the old plugin.
            plan.reset_fields
                .extend(reset_fields(&tables.new, &tables.old, &job.table.name));
        }
        plan.changed_values = Some(differences::values(&back.changed));
        let old = declared_catalog(plugin, analysis.old).unwrap_or(back.catalog);
        let new = self
            .cluster
            .workers
            .get(group)
            .and_then(|status| status.catalog.clone())
            .unwrap_or_default();
        plan.closes_when = analysis.code(&old, &new).closes_when;
        plan.losses = match self.rows_before(group, plan.upgrade).await {
            Some(rows) => {
                let lost = unrecoverable_data(&old, &new, &rows);
                rows.visible()
                    .filter(|table| lost.contains(&format!("{}[*]", table.name)))
                    .map(|table| dropped_table_loss(&table.name))
                    .collect()
            }
            None => dropped_table_losses(&old, &new),
        };
        Ok(back.dropped)
    }

    /// Returns the sizes of the tables at an upgrade, if this node has retained that state.
    async fn rows_before(&self, group: GroupId, upgrade: Index) -> Option<RowsSummary> {
        let kept = Arc::clone(&self.artifacts.kept);
        let snapshot = kept.get(group, upgrade)?;
        let read = tokio::task::spawn_blocking(move || {
            let file = kept
                .files
                .open(group, snapshot.last, &snapshot.digest)
                .ok()?;
            let header = SnapshotHeader::decode(file.header()).ok()?;
            Some(header.rows.unwrap_or_default())
        });
        read.await.ok()?
    }

    /// Refuses any rollback while the old plugin lacks a pending answer's callback. The callback may be a refund, so
    /// its loss cannot be accepted.
    async fn check_answers(
        &self,
        fsm: (&str, GroupId),
        old: Digest,
        purpose: Purpose,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        if purpose == Purpose::Trial {
            return match self.plans.may_strand_answers(fsm.1, old).await? {
                true => Err(ApiError::new(
                    Code::Unavailable,
                    "only a snapshot shows the pending answers",
                )),
                false => Ok(()),
            };
        }
        match self.plans.stranded_answers(fsm, old, deadline).await? {
            Some(why) => Err(ApiError::new(
                Code::Conflict,
                format!("the old plugin {why}"),
            )),
            None => Ok(()),
        }
    }

    /// Discards the local starting state of a replay if it is corrupt, and returns true in that case.
    pub(super) async fn detect_damage(&self, group: GroupId) -> bool {
        self.replays.detect_damage(group).await
    }

    /// Returns the error that sends the client to a node with the retained state. This node lacks it if its file was
    /// corrupt, or if it joined or installed a snapshot after the upgrade.
    async fn missing_state_error(
        &self,
        group: GroupId,
        upgrade: Index,
        deadline: Instant,
    ) -> Failure {
        let nodes = self.histories.holders(group, upgrade, deadline).await;
        let nodes: Vec<_> = nodes.iter().map(|node| format!("n{node}")).collect();
        if nodes.is_empty() {
            return RollbackUnavailable::Nowhere.into();
        }
        let message = format!(
            "{} lacks the state from before the upgrade: send the request to {}",
            self.cluster.node,
            nodes.join(" or ")
        );
        Failure::not_applied(Code::Unavailable, message)
    }

    pub(crate) async fn roll_back_here(
        self: &Arc<Self>,
        params: request::RollBack,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let (group, plugin) = (params.group, params.entry.plugin);
        self.replicas.check_leads(group)?;
        self.revisions.plan(group, plugin, deadline).await?;
        let changed = self.stage_and_propose(params, deadline).await;
        self.revisions
            .end_plan((group, plugin), changed, deadline)
            .await
    }

    async fn stage_and_propose(
        self: &Arc<Self>,
        params: request::RollBack,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let (group, plugin, name) = (params.group, params.entry.plugin, params.name.clone());
        self.artifacts
            .stage_everywhere(plugin, Some(group), deadline)
            .await?;
        if let StateAfter::Replayed { image, after } = params.entry.state {
            // Check early, to avoid transferring a large file for nothing.
            let applied = self
                .cluster
                .workers
                .get(group)
                .map_or(0, |status| status.applied);
            self.check_replay_is_current(group, (after, applied))
                .await?;
            self.artifacts
                .image_everywhere(group, image, deadline)
                .await?;
        }
        let this = Arc::clone(self);
        let enter = move |current_spec, commit_index, deadline| async move {
            this.propose(params, current_spec, commit_index, deadline)
                .await
        };
        self.revisions.change(group, &name, deadline, enter).await
    }

    async fn propose(
        &self,
        params: request::RollBack,
        current_spec: MachineSpec,
        commit_index: Index,
        deadline: Instant,
    ) -> Result<AppliedEntry, Failure> {
        let request::RollBack {
            group,
            upgrade,
            mut entry,
            by,
            dropped,
            ..
        } = params;
        match &mut entry.state {
            StateAfter::Present {
                dropped: fields,
                drops_timers,
            } => {
                let change = Change::Rollback {
                    upgrade,
                    fields: std::mem::take(fields),
                    drops_timers: *drops_timers,
                    dropped,
                };
                let intent = Intent {
                    change,
                    plugin: entry.plugin,
                    by,
                };
                return self
                    .migrations
                    .change_plugin(group, intent, (current_spec, commit_index), deadline)
                    .await;
            }
            StateAfter::Replayed { after, .. } => {
                self.check_replay_is_current(group, (*after, commit_index))
                    .await?;
                *after = commit_index;
            }
        }
        let (way, kind) = (Way::Replay, RevisionKind::RollbackReplay);
        undoable(&self.cluster.directory(), group, way_of(way), Some(upgrade))?;
        let revision = Revision {
            dropped,
            ..self
                .revisions
                .draft(kind, by, (current_spec.plugin, entry.plugin), commit_index)
        };
        match self
            .revisions
            .propose(group, revision, Body::Rollback(entry), deadline)
            .await
        {
            Err(Failure {
                why: FailureKind::HostEntry {
                    step: Step::Begin, ..
                },
                ..
            }) => Err(replay_outdated_error(commit_index)),
            proposed => proposed.inspect(
                |entry| info!(%group, upgrade, index = entry.index, %way, "an upgrade was rolled back"),
            ),
        }
    }

    /// Refuses a replay unless it was followed only by elections, membership changes and snapshots.
    async fn check_replay_is_current(
        &self,
        group: GroupId,
        range: (Index, Index),
    ) -> Result<(), Failure> {
        let (log, mut is_current) = (self.artifacts.log.clone(), true);
        let read = blocking(move || {
            read_log(&log, group, range, |entry| {
                is_current = !overtakes_replay(body(entry).as_ref());
                Ok(is_current)
            })
            .map(|()| is_current)
        });
        match read.await {
            Ok(true) => Ok(()),
            // A read error also counts as outdated, because entries that were compacted may have been commands.
            _ => Err(replay_outdated_error(range.0)),
        }
    }
}

fn replay_outdated_error(after: Index) -> Failure {
    let message = format!(
        "commands or timers came after index {after}, where the replay ends; everything is as before"
    );
    Failure::not_applied(Code::Conflict, message)
}

/// Adds the hint for an outdated replay. The hint depends on the client's request, which the leader does not see.
fn with_remedy(error: ApiError, name: &str, order: &Order) -> ApiError {
    error.with_hint(match order.through {
        Some(_) => "the accepted plan is outdated: `--yes`, or a request without `through`, also replays the later \
                    commands and accepts their losses".to_owned(),
        None => format!("the leader could not keep writes paused: stop the clients that write and retry, or check \
             `coracle fsm history {name}` for another rollback option"),
    })
}

fn restore_failed_error(cause: RoundTripError) -> Failure {
    match cause.refuses() {
        true => Failure::not_applied(
            Code::Conflict,
            format!("the old plugin cannot take today's state: {cause}"),
        ),
        false => Failure::not_applied(
            Code::Unavailable,
            format!("the way back cannot be tried now: {cause}"),
        ),
    }
}

fn losses(plan: &RollbackPlan) -> Vec<String> {
    let dropped = plan
        .dropped_fields
        .iter()
        .map(|field| format!("the field {field} is dropped"));
    let reset = plan
        .reset_fields
        .iter()
        .map(|field| format!("the field {field} is reset to its default"));
    let timers = plan.dropped_timers.iter();
    let timers = timers
        .map(|(method, count)| format!("the timers of `{}` are dropped: {count}", preview(method)));
    let answers = plan.replay.iter().filter(|replay| replay.differences > 0);
    let answers = answers.map(|replay| {
        format!(
            "{} of {} acknowledged answers would differ",
            replay.differences, replay.commands
        )
    });
    let changed = plan.changed_values.iter();
    let changed = changed.filter_map(|values| differences::loss("values of the state", values));
    let replayed = plan.replay.iter().flat_map(differences::losses);
    let fields = dropped.chain(reset).chain(changed);
    fields
        .chain(timers)
        .chain(answers)
        .chain(replayed)
        .collect()
}
