//! The driver's workers as actors of the pools.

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
use crate::server::consensus::Inbox;
use crate::server::fsms::Fsms;
use crate::server::fsms::bundles::Bundles;
use crate::server::fsms::pool::{Actor, processor_time};
use crate::server::fsms::quarantines::{self, Quarantines};
use crate::server::fsms::savers::Savers;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::kept::KeptStates;
use crate::server::library::removed::RemovedFsms;
use crate::server::library::skip_holds::{RESUMED_HOLD, SkipHolds};
use crate::server::settings::Settings;

/// Entries one fsm may apply before another has its turn on the thread.
const ENTRIES_PER_TURN: usize = 64;

/// Where a worker's reports go.
#[derive(Debug, Clone)]
pub(crate) struct Reports {
    pub(crate) inbox: Inbox,
    pub(crate) known: Arc<Known>,
    settings: Arc<Settings>,
    pub(crate) alarm: Alarm,
    pub(super) metrics: Arc<Metrics>,
    kept: Arc<KeptStates>,
    removed_fsms: Arc<RemovedFsms>,
    skip_holds: Arc<SkipHolds>,
    quarantines: Arc<Quarantines>,
    pub(super) bundles: Arc<Bundles>,
    savers: Arc<Savers>,
}

impl Reports {
    /// To the parts of this node, which hosts these groups.
    pub(crate) fn to(
        (inbox, alarm): (&Inbox, &Alarm),
        known: &Arc<Known>,
        settings: &Arc<Settings>,
        metrics: &Arc<Metrics>,
        library: &Library,
        fsms: &Fsms,
        groups: impl Iterator<Item = GroupId>,
    ) -> anyhow::Result<Self> {
        let data = &settings.file.data_dir;
        let bundles = Bundles {
            node: known.node,
            folder: data.join(quarantines::FOLDER).into(),
            log: library.log.clone(),
            files: library.files.clone(),
            plugins: Arc::clone(&library.plugins),
            room: library.room.clone(),
        };
        Ok(Self {
            inbox: inbox.clone(),
            known: Arc::clone(known),
            settings: Arc::clone(settings),
            alarm: alarm.clone(),
            metrics: Arc::clone(metrics),
            kept: Arc::clone(&library.kept),
            removed_fsms: Arc::clone(&library.removed_fsms),
            skip_holds: Arc::clone(&library.skip_holds),
            quarantines: Arc::new(Quarantines::open(data, groups)?),
            bundles: Arc::new(bundles),
            savers: Arc::clone(&fsms.savers),
        })
    }
}

/// A message for a group's worker.
pub(crate) enum Mail {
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
    /// What it has of the memory for guests, beside its instance.
    memory: Share,
    /// Entries it had applied after its last turn.
    entries: u64,
    /// The last entry that an earlier run of the node may have applied, and told of.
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
        if let Some(&(index, _)) = reports.skip_holds.list().get(&group) {
            worker.push(Task::Hold {
                waiter: RESUMED_HOLD,
                index,
            });
        }
        reports.known.add_worker(group, worker.status());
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

    /// Keeps and tells a change of the quarantine. It does so before the steward sees it, because healing removes the
    /// files that a bundle is made of.
    fn note_quarantine(&self, before: &WorkerStatus, now: &WorkerStatus) {
        let (group, reports) = (self.group, &self.reports);
        let (was, is) = (before.quarantine(), now.quarantine());
        let kept = match (was, is) {
            _ if was == is => return,
            (_, Some(is)) => reports.quarantines.keep(group, &is),
            // The floor may not name the new snapshot yet. Once it does, the file has no effect.
            (Some(was), None) if now.snapshot_index > was.through => Ok(()),
            _ => reports.quarantines.forget(group),
        };
        if let Err(error) = kept {
            error!(%group, %error, "a restart will not know what has become of a quarantine");
        }
        let Some(is) = is else {
            info!(%group, "the quarantine of an fsm has ended");
            return self.tell(Happening::FsmQuarantineEnded);
        };
        if was.is_none() {
            reports.metrics.fsms.quarantines.inc();
            match reports.bundles.write(now, &is, &self.published().trail()) {
                Ok(path) => {
                    warn!(%group, "`coracle replay {}` shows where the fsm has diverged", path.display())
                }
                Err(error) => warn!(%group, "no bundle is left of the divergence: {error:#}"),
            }
        }
        self.tell(Happening::FsmQuarantined {
            index: is.ruling.index,
            outvoted: is.is_outvoted(),
        });
    }

    /// Remembers where an fsm with methods has ended. Nobody can create the next one of its name before.
    fn note_removal(&self, before: &WorkerStatus, now: &WorkerStatus) {
        let has_ended = before.tables.is_some() && now.state == WorkerState::Retired;
        if has_ended
            && let Some(name) = self.reports.known.name_of(self.group)
            && let Err(error) = self.reports.removed_fsms.note(&name, now.applied)
        {
            warn!(fsm = name, %error, "a restart will not know where a removed fsm has ended");
        }
    }

    /// An fsm may have links without routes, and then the directory does not start its courier.
    fn note_links(&mut self, now: &WorkerStatus) {
        let has_links = now.tables.is_some() && self.published().has_links();
        if std::mem::replace(&mut self.has_links, has_links) != has_links {
            self.reports.known.link_news.add(self.group);
        }
    }

    /// Keeps what a rollback needs of new snapshots. Whoever sees their entries as applied finds that done.
    fn keep_snapshots(&self, reports: &[Report]) {
        let (group, to) = (self.group, &self.reports);
        for report in reports {
            if let Report::Progress(Progress::Checkpointed(snapshot)) = report
                && let Err(error) = to.kept.note(group, snapshot, &to.inbox)
            {
                warn!(%group, %error, "this node cannot keep a state for a rollback");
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
            Report::SaveDue => self.reports.savers.tell_due(group),
            Report::LogFailed(reason) => {
                self.reports.alarm.raise(format!("group {group}: {reason}"));
            }
            Report::Progress(Progress::NextTimer(Some(due))) => {
                let progress = Progress::NextTimer(Some(due.max(self.throttled_until())));
                self.reports.inbox.push(Event::Worker { group, progress });
            }
            // Only a leader acts on it at once, and group 0, whose mark must be written.
            Report::Progress(progress @ Progress::Applied(_)) if group != GroupId::SYSTEM => {
                let event = Event::Worker { group, progress };
                match self.reports.known.leads(group) {
                    true => self.reports.inbox.push_soon(event),
                    false => self.reports.inbox.leave(event),
                }
            }
            Report::Progress(progress) => {
                match &progress {
                    Progress::Halted(reason) => {
                        error!(%group, reason, "an fsm is halted on this node");
                    }
                    Progress::Quarantined(why) => error!(%group, "an fsm is quarantined: {why}"),
                    Progress::CheckpointFailed { tail } => {
                        warn!(%group, tail, "an fsm could not be saved: `coracle snapshot take` says why");
                    }
                    Progress::Checkpointed(snapshot) => {
                        self.tell(Happening::SnapshotTaken {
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

    /// How much log stays below a new snapshot depends on them.
    fn report_row_bytes(&self) {
        let group = self.group;
        if let Some(status) = self
            .reports
            .known
            .worker(group)
            .filter(|it| it.tables.is_some())
        {
            let progress = Progress::RowBytes(status.rows.as_ref().map_or(0, |it| it.bytes()));
            self.reports.inbox.push(Event::Worker { group, progress });
        }
    }

    /// Until when its timers wait because its tenant has used a rate up, in nanoseconds since the Unix epoch.
    fn throttled_until(&self) -> u64 {
        let known = &self.reports.known;
        let directory = known.directory();
        let tenant = directory
            .fsm_of(self.group)
            .map(|(name, _)| tenant_of(name));
        let throttled = tenant.and_then(|tenant| known.usage.check(tenant).err());
        throttled.map_or(0, |it| {
            let wait = it.retry_seconds.saturating_mul(1_000_000_000);
            known.time.now().saturating_add(wait)
        })
    }

    /// Counts for its tenant what the fsm has used since `before`. What happened long ago and is only repeated does
    /// not count: the node has just started.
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
        let oldest = self.busy.note(began, Instant::now());
        let age = self.reports.known.time.now().checked_sub(now.time);
        if age.is_none_or(|age| Duration::from_nanos(age) >= oldest) {
            return;
        }
        let commands = now.commands.saturating_sub(before.commands);
        // The engine's count of a call that trapped is too low. What a high limit allows beyond this shows in the time.
        let each = spec.limits.command_fuel.min(Limits::default().command_fuel);
        let failed = now.failed.saturating_sub(before.failed);
        let fuel =
            (now.fuel + now.fuel_of_undone).saturating_sub(before.fuel + before.fuel_of_undone);
        let fuel = fuel.saturating_add(
            failed
                .saturating_mul(each)
                .max(now.fuel_of_failed.saturating_sub(before.fuel_of_failed)),
        );
        // Starts, snapshots and rebuilds have no fuel here. A nanosecond is worth a unit and more.
        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let fuel = fuel.max(took);
        self.reports
            .known
            .usage
            .charge(self.group, (commands, fuel));
    }

    fn note_cost(&self, before: &WorkerStatus, now: &WorkerStatus, began: Instant) {
        let more = |of: fn(&Totals) -> u64| of(&now.totals).saturating_sub(of(&before.totals));
        let cost = Cost {
            time: began.elapsed(),
            commands: more(|it| it.commands),
            fuel: more(|it| it.fuel + it.fuel_of_failed + it.fuel_of_undone),
        };
        self.reports
            .metrics
            .timeline
            .applied(self.group, now.applied, cost);
    }

    fn tell(&self, what: Happening) {
        self.reports.known.tell(self.group, what);
    }

    /// Tells those who follow what has become of the fsm since `before`.
    fn tell_changes(&self, before: &WorkerStatus, now: &WorkerStatus) {
        let plugin = |status: &WorkerStatus| status.spec.as_ref().map(|spec| spec.plugin);
        let native = |plugin: &Digest| *plugin == MachineSpec::NATIVE;
        match (plugin(before), plugin(now)) {
            (None, Some(plugin)) if !native(&plugin) => self.tell(Happening::FsmStarted {
                plugin: plugin.to_string(),
            }),
            (Some(from), Some(plugin)) if from != plugin && before.applied >= self.inherited => {
                self.tell(Happening::FsmUpgraded {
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
                self.tell(Happening::FsmHalted {
                    reason: reason.clone(),
                });
            }
            _ => {}
        }
    }
}

impl Actor for WorkerActor {
    type Message = Mail;

    /// Who waits for an entry is of no interest before that entry is to be applied.
    fn can_wait(mail: &Mail) -> bool {
        matches!(mail, Mail::Task(Task::Expect { .. }))
    }

    fn handle(&mut self, mailbox: &mut VecDeque<Mail>) -> bool {
        let (mut visits, mut must_wake) = (Vec::new(), false);
        for mail in mailbox.drain(..) {
            match mail {
                Mail::Task(task) => self.worker.push(task),
                Mail::Visit { wakes, read } => {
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
        // No answer waits for the entries behind its own.
        let entries = match self.worker.until_an_answer() {
            // A command's entry gets a turn of its own, so that its time and fuel are known.
            Some(entries @ 2..) if self.reports.metrics.timeline.follows(self.group) => entries - 1,
            entries => entries.unwrap_or(ENTRIES_PER_TURN),
        };
        // What is new gets a turn of its own, so that it is told.
        let repeated = self.inherited.saturating_sub(self.applied);
        let repeated = usize::try_from(repeated).ok().filter(|it| *it > 0);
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
        let before = self.reports.known.worker(self.group);
        #[cfg(feature = "failpoints")]
        if before.as_ref().map_or(0, |before| before.totals.forgotten) < status.totals.forgotten {
            crate::server::failpoints::pass(crate::server::failpoints::Place::SessionExpiry);
        }
        let turned = before.as_ref().map(|before| &before.state) != Some(&status.state);
        if let WorkerState::WaitingForSnapshot { reason, .. } = &status.state
            && turned
        {
            error!(group = %self.group, reason, "an fsm waits for a snapshot of another node");
        }
        if let WorkerState::WaitingForRoom { reason } = &status.state
            && turned
        {
            error!(group = %self.group, reason, "an fsm waits for room on this node");
        }
        let changed = turned || self.group == GroupId::SYSTEM;
        self.count(before.as_deref(), &status, (began, took));
        if let Some(before) = &before {
            self.note_cost(before, &status, began);
            self.note_quarantine(before, &status);
            self.note_removal(before, &status);
        }
        self.keep_snapshots(&reports);
        self.note_links(&status);
        super::dropped::log(&self.reports.known, &self.published(), &status);
        // First what can be seen, then the answers: who was answered may look at once.
        self.reports
            .known
            .set_worker(self.group, Arc::clone(&status));
        if let Some(before) = before {
            self.tell_changes(&before, &status);
        }
        for report in reports {
            self.deliver(report);
        }
        if changed {
            self.reports.known.announce();
        }
        visits.into_iter().for_each(|read| read(&self.worker));
        more
    }

    fn end(&mut self, mailbox: VecDeque<Mail>) {
        if let Err(error) = self.reports.quarantines.forget(self.group) {
            warn!(group = %self.group, %error, "the quarantine of a removed fsm stays on the disk");
        }
        for mail in mailbox {
            if let Mail::Task(task) = mail {
                self.worker.push(task);
            }
        }
        for report in self.worker.end() {
            self.deliver(report);
        }
    }
}
