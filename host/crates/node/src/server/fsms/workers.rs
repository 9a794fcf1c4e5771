//! The driver's workers as actors of the pools.
//!
//! A *worker* applies one group's committed log entries to its state machine. A *turn* is one batch of that work. A
//! replica whose results differ from the others' is *quarantined*: it stops serving, and writes a diagnostic dump
//! called a *bundle*.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coracle_client::Happening;
use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_driver::Event;
use coracle_driver::directory::tenant_of;
use coracle_driver::fsm::{Published, Saver, Totals, Worker, WorkerState, WorkerStatus};
use coracle_driver::task::{Progress, Report, Task};
use coracle_proto::{GroupId, Index};
use coracle_runtime::Share;
use prometheus_client::metrics::histogram::Histogram;
use tracing::{error, info, trace, warn};

use super::busy::Busy;
use crate::metrics::{Cost, Metrics};
use crate::server::alarm::Alarm;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::removed::RemovedFsms;
use crate::server::artifacts::rollback_store::RollbackStore;
use crate::server::artifacts::skip_holds::{RESUMED_HOLD, SkipHolds};
use crate::server::cluster::ClusterView;
use crate::server::consensus::Inbox;
use crate::server::fsms::Fsms;
use crate::server::fsms::bundles::Bundles;
use crate::server::fsms::pool::{Actor, processor_time};
use crate::server::fsms::quarantines::{self, Quarantines};
use crate::server::fsms::savers::Savers;
use crate::server::settings::Settings;

/// The maximum number of entries that a worker applies per turn.
const ENTRIES_PER_TURN: usize = 64;

/// The components that receive a worker's reports.
#[derive(Debug, Clone)]
pub(crate) struct Reports {
    pub(crate) inbox: Inbox,
    pub(crate) cluster: Arc<ClusterView>,
    settings: Arc<Settings>,
    pub(crate) alarm: Alarm,
    pub(super) metrics: Arc<Metrics>,
    kept: Arc<RollbackStore>,
    removed_fsms: Arc<RemovedFsms>,
    skip_holds: Arc<SkipHolds>,
    quarantines: Arc<Quarantines>,
    pub(super) bundles: Arc<Bundles>,
    savers: Arc<Savers>,
}

impl Reports {
    /// Connects to the node's components, and loads the quarantines of the hosted `groups`.
    pub(crate) fn connect(
        (inbox, alarm): (&Inbox, &Alarm),
        cluster: &Arc<ClusterView>,
        settings: &Arc<Settings>,
        metrics: &Arc<Metrics>,
        artifacts: &ArtifactStore,
        fsms: &Fsms,
        groups: impl Iterator<Item = GroupId>,
    ) -> anyhow::Result<Self> {
        let data = &settings.file.data_dir;
        let bundles = Bundles {
            node: cluster.node,
            folder: data.join(quarantines::FOLDER).into(),
            log: artifacts.log.clone(),
            files: artifacts.files.clone(),
            plugins: Arc::clone(&artifacts.plugins),
            room: artifacts.room.clone(),
        };
        Ok(Self {
            inbox: inbox.clone(),
            cluster: Arc::clone(cluster),
            settings: Arc::clone(settings),
            alarm: alarm.clone(),
            metrics: Arc::clone(metrics),
            kept: Arc::clone(&artifacts.kept),
            removed_fsms: Arc::clone(&artifacts.removed_fsms),
            skip_holds: Arc::clone(&artifacts.skip_holds),
            quarantines: Arc::new(Quarantines::open(data, groups)?),
            bundles: Arc::new(bundles),
            savers: Arc::clone(&fsms.savers),
        })
    }
}

/// A message for a group's worker.
pub(crate) enum WorkerMessage {
    Task(Task),
    /// Read the worker's state at the end of its turn.
    Visit {
        wakes: bool,
        read: Box<dyn FnOnce(&Worker) + Send>,
    },
}

/// A group's worker.
pub(crate) struct WorkerActor {
    group: GroupId,
    worker: Worker,
    pub(super) reports: Reports,
    times: Histogram,
    /// The worker's share of guest memory, excluding its instance.
    memory: Share,
    /// The number of entries applied as of the last turn.
    entries: u64,
    /// The last entry that may have been applied and reported before the node restarted.
    inherited: Index,
    applied: Index,
    busy: Busy,
    has_links: bool,
}

impl WorkerActor {
    pub(crate) fn new(
        group: GroupId,
        mut worker: Worker,
        reports: Reports,
        times: Histogram,
        memory: Share,
        inherited: Index,
    ) -> Self {
        worker.repeat_through(inherited);
        if let Some(quarantine) = reports.quarantines.take(group) {
            worker.resume_quarantine(quarantine);
        }
        if let Some(event) = worker.quarantine_event() {
            reports.inbox.push(event);
        }
        if let Some(&(index, _)) = reports.skip_holds.list().get(&group) {
            worker.push(Task::Hold {
                waiter: RESUMED_HOLD,
                index,
            });
        }
        reports.cluster.add_worker(group, worker.status());
        Self {
            group,
            worker,
            reports,
            times,
            memory,
            entries: 0,
            inherited,
            applied: 0,
            busy: Busy::default(),
            has_links: false,
        }
    }

    pub(super) fn published(&self) -> Published {
        self.worker.published()
    }

    pub(super) fn saver(&self) -> Saver {
        self.worker.saver()
    }

    /// Persists and reports a quarantine change. This must happen before the reconciler sees it, because repairing the
    /// replica deletes the files needed for the bundle.
    fn record_quarantine(&self, before: &WorkerStatus, now: &WorkerStatus) {
        let (group, reports) = (self.group, &self.reports);
        let (old_quarantine, new_quarantine) = (before.quarantine(), now.quarantine());
        let kept = match (old_quarantine, new_quarantine) {
            _ if old_quarantine == new_quarantine => return,
            (_, Some(new_quarantine)) => reports.quarantines.store(group, &new_quarantine),
            // Keep the quarantine file, because the log may not refer to the new snapshot yet. Once the log does, the
            // file has no effect.
            (Some(old_quarantine), None) if now.snapshot_index > old_quarantine.through => Ok(()),
            _ => reports.quarantines.forget(group),
        };
        if let Err(error) = kept {
            error!(%group, %error, "cannot persist a quarantine change; the change will be lost at a restart");
        }
        let Some(new_quarantine) = new_quarantine else {
            info!(%group, "the quarantine of an fsm has ended");
            return self.publish_event(Happening::FsmQuarantineEnded);
        };
        if old_quarantine.is_none() {
            reports.metrics.fsms.quarantines.inc();
            match reports
                .bundles
                .write(now, &new_quarantine, &self.published().trail())
            {
                Ok(path) => {
                    warn!(%group, "`coracle replay {}` shows where the fsm has diverged", path.display())
                }
                Err(error) => {
                    warn!(%group, "cannot write the diagnostic bundle of the diverged replica: {error:#}")
                }
            }
        }
        self.publish_event(Happening::FsmQuarantined {
            index: new_quarantine.ruling.index,
            outvoted: new_quarantine.is_outvoted(),
        });
    }

    /// Records the final index of a retired fsm with methods, before its name can be reused.
    fn record_removal(&self, before: &WorkerStatus, now: &WorkerStatus) {
        let has_ended = before.tables.is_some() && now.state == WorkerState::Retired;
        if has_ended
            && let Some(name) = self.reports.cluster.events.fsm_name(self.group)
            && let Err(error) = self.reports.removed_fsms.record(&name, now.applied)
        {
            warn!(fsm = name, %error, "cannot persist the last log index of a removed fsm; the index will be lost \
                 at a restart");
        }
    }

    /// Notifies the outbox relays when the fsm gains or loses links. A change of the cluster directory normally does
    /// that, but a restored state can have links that the directory does not list.
    fn notify_link_changes(&mut self, now: &WorkerStatus) {
        let has_links = now.tables.is_some() && self.published().has_links();
        if std::mem::replace(&mut self.has_links, has_links) != has_links {
            self.reports.cluster.link_changes.add(self.group);
        }
    }

    /// Retains new snapshots that a rollback may need. This must finish before their entries are published as applied.
    fn keep_snapshots(&self, reports: &[Report]) {
        let (group, to) = (self.group, &self.reports);
        for report in reports {
            if let Report::Progress(Progress::Checkpointed(snapshot)) = report
                && let Err(error) = to.kept.retain_if_needed(group, snapshot, &to.inbox)
            {
                warn!(%group, %error, "cannot retain a snapshot for rollback on this node");
            }
        }
    }

    fn deliver(&self, report: Report) {
        trace!(?report);
        let group = self.group;
        match report {
            Report::Answer { waiter, answer } => {
                #[cfg(feature = "failpoints")]
                crate::server::failpoints::pass(crate::server::failpoints::Place::BeforeAnswer);
                self.reports.inbox.answer(waiter, answer);
            }
            Report::SaveDue => self.reports.savers.notify_image_ready(group),
            Report::LogFailed(reason) => {
                self.reports.alarm.raise(format!("group {group}: {reason}"));
            }
            Report::Progress(Progress::NextTimer(Some(due))) => {
                let progress = Progress::NextTimer(Some(due.max(self.throttled_until())));
                self.reports.inbox.push(Event::Worker { group, progress });
            }
            // The applied index is urgent only on a leader, and for group 0, which must persist it.
            Report::Progress(progress @ Progress::Applied(_)) if group != GroupId::SYSTEM => {
                let event = Event::Worker { group, progress };
                match self.reports.cluster.leaders.is_local(group) {
                    true => self.reports.inbox.push_soon(event),
                    false => self.reports.inbox.enqueue_quietly(event),
                }
            }
            Report::Progress(progress) => {
                match &progress {
                    Progress::Halted(reason) => {
                        error!(%group, reason, "an fsm is halted on this node");
                    }
                    Progress::Quarantined(cause) => {
                        error!(%group, "an fsm is quarantined: {cause}")
                    }
                    Progress::CheckpointFailed { tail } => {
                        warn!(%group, tail, "cannot take a snapshot of an fsm: `coracle snapshot take` shows the \
                             reason");
                    }
                    Progress::Checkpointed(snapshot) => {
                        self.publish_event(Happening::SnapshotTaken {
                            index: snapshot.last.index,
                        });
                        self.report_row_bytes();
                    }
                    _ => {}
                }
                self.reports.inbox.push(Event::Worker { group, progress });
            }
        }
    }

    /// Reports the size of the rows, which determines how much log is retained before a new snapshot.
    fn report_row_bytes(&self) {
        let group = self.group;
        if let Some(status) = self
            .reports
            .cluster
            .workers
            .get(group)
            .filter(|status| status.tables.is_some())
        {
            let progress = Progress::RowBytes(status.rows.as_ref().map_or(0, |rows| rows.bytes()));
            self.reports.inbox.push(Event::Worker { group, progress });
        }
    }

    /// Returns the time until which the tenant's rate limit delays timers, in nanoseconds since the Unix epoch.
    fn throttled_until(&self) -> u64 {
        let cluster = &self.reports.cluster;
        let directory = cluster.directory();
        let tenant = directory
            .fsm_of(self.group)
            .map(|(name, _)| tenant_of(name));
        let throttled = tenant.and_then(|tenant| cluster.usage.check(tenant).err());
        throttled.map_or(0, |throttled| {
            let wait = throttled.retry_seconds.saturating_mul(1_000_000_000);
            cluster.time.now().saturating_add(wait)
        })
    }

    /// Charges the tenant for the fsm's usage since `before`. Old entries that are replayed after a restart are not
    /// charged.
    fn count(
        &mut self,
        before: Option<&WorkerStatus>,
        now: &WorkerStatus,
        (began, took): (Instant, Duration),
    ) {
        let (Some(before), Some(spec)) = (before, &now.spec) else {
            return;
        };
        let (before, now) = (&before.totals, &now.totals);
        if self.group == GroupId::SYSTEM || before.entries == now.entries {
            return;
        }
        let max_charged_age = self.busy.record_turn(began, Instant::now());
        let age = self.reports.cluster.time.now().checked_sub(now.time);
        if age.is_none_or(|age| Duration::from_nanos(age) >= max_charged_age) {
            return;
        }
        let commands = now.commands.saturating_sub(before.commands);
        // The engine undercounts a trapped call, so charge its limit, up to the default. Processor time covers any
        // excess.
        let fuel_per_failure = spec.limits.command_fuel.min(Limits::default().command_fuel);
        let failed = now.failed.saturating_sub(before.failed);
        let fuel =
            (now.fuel + now.fuel_of_undone).saturating_sub(before.fuel + before.fuel_of_undone);
        let fuel = fuel.saturating_add(
            failed
                .saturating_mul(fuel_per_failure)
                .max(now.fuel_of_failed.saturating_sub(before.fuel_of_failed)),
        );
        // Starts, snapshots and rebuilds report no fuel here, so charge at least one unit per nanosecond.
        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let fuel = fuel.max(took);
        self.reports
            .cluster
            .usage
            .charge(self.group, (commands, fuel));
    }

    fn record_cost(&self, before: &WorkerStatus, now: &WorkerStatus, began: Instant) {
        let more = |of: fn(&Totals) -> u64| of(&now.totals).saturating_sub(of(&before.totals));
        let cost = Cost {
            time: began.elapsed(),
            commands: more(|totals| totals.commands),
            fuel: more(|totals| totals.fuel + totals.fuel_of_failed + totals.fuel_of_undone),
        };
        self.reports
            .metrics
            .timeline
            .applied(self.group, now.applied, cost);
    }

    fn publish_event(&self, what: Happening) {
        self.reports.cluster.events.publish(self.group, what);
    }

    /// Publishes events for the fsm's changes since `before`.
    fn publish_changes(&self, before: &WorkerStatus, now: &WorkerStatus) {
        let plugin = |status: &WorkerStatus| status.spec.as_ref().map(|spec| spec.plugin);
        let native = |plugin: &Digest| *plugin == MachineSpec::NATIVE;
        match (plugin(before), plugin(now)) {
            (None, Some(plugin)) if !native(&plugin) => self.publish_event(Happening::FsmStarted {
                plugin: plugin.to_string(),
            }),
            (Some(from), Some(plugin)) if from != plugin && before.applied >= self.inherited => {
                self.publish_event(Happening::FsmUpgraded {
                    from: from.to_string(),
                    plugin: plugin.to_string(),
                    index: now.applied,
                })
            }
            _ => {}
        }
        match &now.state {
            WorkerState::Halted { reason }
            | WorkerState::WaitingForSnapshot { reason, .. }
            | WorkerState::WaitingForUpgrade { reason }
                if before.state != now.state =>
            {
                self.publish_event(Happening::FsmHalted {
                    reason: reason.clone(),
                });
            }
            _ => {}
        }
    }
}

impl Actor for WorkerActor {
    type Message = WorkerMessage;

    /// Defers the registration of waiters, which matters only once their entry is applied.
    fn can_wait(message: &WorkerMessage) -> bool {
        matches!(message, WorkerMessage::Task(Task::Expect { .. }))
    }

    fn handle(&mut self, mailbox: &mut VecDeque<WorkerMessage>) -> bool {
        let (mut visits, mut must_wake) = (Vec::new(), false);
        for message in mailbox.drain(..) {
            match message {
                WorkerMessage::Task(task) => self.worker.push(task),
                WorkerMessage::Visit { wakes, read } => {
                    must_wake |= wakes;
                    visits.push(read);
                }
            }
        }
        // This comes last so that it cancels a `Sleep` of the same turn.
        if must_wake {
            self.worker.push(Task::Wake);
        }
        let options = self.reports.settings.worker_options();
        self.worker.set_options(options);
        let (began, before_run) = (Instant::now(), processor_time());
        // End the turn at the next answer, so that it does not wait for later entries.
        let entries = match self.worker.until_an_answer() {
            // A command's entry gets a turn of its own, so that its time and fuel are known.
            Some(entries @ 2..) if self.reports.metrics.timeline.follows(self.group) => entries - 1,
            entries => entries.unwrap_or(ENTRIES_PER_TURN),
        };
        // Apply replayed and new entries in separate turns, so that events are published for the new ones.
        let repeated = self.inherited.saturating_sub(self.applied);
        let repeated = usize::try_from(repeated).ok().filter(|count| *count > 0);
        let entries = entries.min(repeated.unwrap_or(entries));
        let (reports, more) = self.worker.run(entries.min(ENTRIES_PER_TURN));
        let took = processor_time().saturating_sub(before_run);
        self.memory.set(self.worker.remembered_bytes());
        let status = Arc::new(self.worker.status());
        self.applied = status.applied;
        let entries = status.totals.entries - self.entries;
        if entries > 0 {
            let mean = began.elapsed().as_secs_f64() / entries as f64;
            self.times.observe(mean);
            self.entries = status.totals.entries;
        }
        let before = self.reports.cluster.workers.get(self.group);
        #[cfg(feature = "failpoints")]
        if before.as_ref().map_or(0, |before| before.totals.forgotten) < status.totals.forgotten {
            crate::server::failpoints::pass(crate::server::failpoints::Place::SessionExpiry);
        }
        let state_changed = before.as_ref().map(|before| &before.state) != Some(&status.state);
        if let WorkerState::WaitingForSnapshot { reason, .. } = &status.state
            && state_changed
        {
            error!(group = %self.group, reason, "an fsm is waiting for a snapshot from another node");
        }
        if let WorkerState::WaitingForRoom { reason } = &status.state
            && state_changed
        {
            error!(group = %self.group, reason, "an fsm is waiting for memory or disk space on this node");
        }
        let operation_changed = before
            .as_ref()
            .is_some_and(|before| before.operation != status.operation);
        let changed = state_changed || operation_changed || self.group == GroupId::SYSTEM;
        self.count(before.as_deref(), &status, (began, took));
        if let Some(before) = &before {
            self.record_cost(before, &status, began);
            self.record_quarantine(before, &status);
            self.record_removal(before, &status);
        }
        self.keep_snapshots(&reports);
        self.notify_link_changes(&status);
        // Publish the status before the answers, because a client may read it immediately.
        self.reports
            .cluster
            .set_worker(self.group, Arc::clone(&status));
        if let Some(before) = before {
            self.publish_changes(&before, &status);
        }
        for report in reports {
            self.deliver(report);
        }
        if changed {
            self.reports.cluster.changes.notify();
        }
        visits.into_iter().for_each(|read| read(&self.worker));
        more
    }

    fn end(&mut self, mailbox: VecDeque<WorkerMessage>) {
        if let Err(error) = self.reports.quarantines.forget(self.group) {
            warn!(group = %self.group, %error, "cannot delete the quarantine file of a removed fsm");
        }
        for message in mailbox {
            if let WorkerMessage::Task(task) = message {
                self.worker.push(task);
            }
        }
        for report in self.worker.end() {
            self.deliver(report);
        }
    }
}
