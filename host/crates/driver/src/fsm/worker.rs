//! The worker of one group: takes tasks, applies what is committed, reports.

use std::collections::VecDeque;

use coracle_contract::Digest;
use coracle_proto::{Configuration, EntryKind, GroupId, Index, LogId};

use super::chain::{Chain, ChainHead};
use super::checkpoint::{DONE, Mark};
use super::frozen::Frozen;
use super::history::{Instance, Made, Origin, Stop, Trouble, read};
use super::history_point::Unsaved;
use super::options::{WorkerContext, WorkerOptions};
use super::runs::Became;
use super::saver::{Past, Saver};
use super::sessions::Sessions;
use super::shared::Published;
use super::skip::{Ahead, can_be_skipped};
use super::state_file::{StateSource, read_header};
use super::status::{Mode, WorkerState, WorkerStatus};
use super::totals::Totals;
use super::trail::Unpublished;
use super::verdict::{Detours, Verdict};
use super::waiters::{Waiters, halted_here, refuse_read, unknown};
use crate::divergence::Quarantine;
use crate::task::{Answer, Doubt, Outcome, Progress, Report, Task};
use crate::{Floor, SnapshotRef};

/// Applies the log of one group. Polled; owns everything it needs and starts no thread.
#[derive(Debug)]
pub struct Worker {
    pub(super) context: WorkerContext,
    pub(super) group: GroupId,
    pub(super) phase: Phase,
    /// How the live history began; `None` before `Create` and after `Retire`.
    pub(super) origin: Option<Origin>,
    /// The live instance; `None` while it must be (re)built.
    pub(super) live: Option<Instance>,
    pub(super) mode: Mode,
    /// The newest image of the live history, and what was applied since.
    pub(super) frozen: Option<Frozen>,
    pub(super) unfrozen: Due,
    pub(super) saver: Saver,
    pub(super) unsaved: Unsaved,
    pub(super) past: Past,
    /// What it was told to do if it has nothing else to do.
    leisure: Option<Task>,
    /// Whether it wants to know who gives a command; `None` before there was one.
    asks_caller: Option<bool>,
    pub(super) detours: Detours,
    /// Commands that failed since the last checkpoint.
    pub(super) failures: u32,
    /// Commands were applied since `Create`. Counts only while there is no snapshot.
    pub(super) used: bool,
    pub(super) sessions: Sessions,
    pub(super) chain: Chain,
    pub(super) unpublished: Unpublished,
    pub(super) quarantine: Option<Quarantine>,
    /// The chain misses the link of the snapshot's last entry until its state was read.
    unlinked: Option<Index>,
    pub(super) configuration: Configuration,
    pub(super) applied: Index,
    /// Time of the last entry that had one.
    pub(super) time: u64,
    pub(super) snapshot: Option<SnapshotRef>,
    pub(super) due: Due,
    pub(super) totals: Totals,
    pub(super) commit: Index,
    pub(super) ahead: Ahead,
    /// The entry that could not be applied, if it is one that can be skipped.
    pub(super) stuck: Option<Index>,
    /// How often it has begun again without an entry.
    pub(super) returns: u32,
    /// Before the first entry.
    pub(super) initial: Floor,
    pub(super) install: Option<SnapshotRef>,
    waiting: Option<Wait>,
    /// It stood still after its last run, and the group's consensus goes by that.
    pub(super) stood_still: bool,
    pub(super) waiters: Waiters,
    /// Of the entry that is being applied.
    pub(super) became: Became,
    pub(super) reports: VecDeque<Report>,
    pub(super) published: Published,
}

/// Where the state machine is in its life, as the log says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    /// No `Create` was applied.
    Empty,
    /// `Create` was applied and failed like this.
    Failed { outcome: Outcome, reason: String },
    /// It runs.
    Running,
    /// `Retire` was applied.
    Retired,
}

/// Why a worker stands still for now.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Wait {
    Plugin(Digest),
    /// Or for an image, if its absence is the reason.
    Snapshot(String, Option<Digest>),
    Room(String),
    Upgrade(String),
    /// For a newer snapshot, or until the entry at which it stands is skipped.
    Halted(String),
}

/// What was applied since the last attempt of a checkpoint, or the last freeze.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    pub(super) fuel: u64,
    /// A command or a restore failed since, or the history does not begin with a snapshot of its
    /// own plugin.
    pub(super) urgent: bool,
}

impl Worker {
    /// The worker of a group whose log begins at this floor. Nothing is restored before `run`.
    pub fn new(group: GroupId, context: WorkerContext, floor: &Floor) -> Self {
        let base = floor
            .base()
            .filter(|_| floor.snapshot.is_none())
            .unwrap_or(0);
        let mut worker = Self {
            context,
            group,
            phase: Phase::Empty,
            origin: None,
            live: None,
            mode: Mode::Logical,
            frozen: None,
            unfrozen: Due::default(),
            saver: Saver::new(),
            unsaved: Unsaved::new(),
            past: Past::default(),
            leisure: None,
            asks_caller: None,
            detours: Detours::new(),
            failures: 0,
            used: false,
            sessions: Sessions::default(),
            chain: Chain::new(),
            unpublished: Unpublished::default(),
            quarantine: None,
            unlinked: None,
            configuration: floor.configuration.clone(),
            applied: base,
            time: 0,
            snapshot: None,
            due: Due::default(),
            totals: Totals::default(),
            commit: base,
            ahead: Ahead::after(base, 0),
            stuck: None,
            returns: 0,
            initial: Floor::first(base, floor.configuration.clone()),
            install: floor.snapshot.clone(),
            waiting: None,
            stood_still: false,
            waiters: Waiters::default(),
            became: Became::default(),
            reports: VecDeque::new(),
            published: Published::default(),
        };
        if floor.snapshot.is_none() && floor.base().is_none() {
            worker.halt(format!("the floor at {} names no snapshot", floor.last));
        }
        worker
    }

    /// What readers of this group are made from.
    pub fn published(&self) -> Published {
        self.published.clone()
    }

    /// What writes its images, when it reports [`Report::SaveDue`].
    pub fn saver(&self) -> Saver {
        self.saver.clone()
    }

    /// Changes when checkpoints are due.
    pub fn set_options(&mut self, options: WorkerOptions) {
        self.context.options = options;
    }

    /// Takes a task; `run` does it.
    pub fn push(&mut self, task: Task) {
        let mut reports = Vec::new();
        let quarantined = self.quarantine.map(|it| it.to_string());
        let halted = match &self.waiting {
            Some(Wait::Halted(reason)) => Some(reason.as_str()),
            _ => quarantined.as_deref(),
        };
        match (task, halted) {
            (Task::Apply { through }, _) => {
                self.commit = self.commit.max(through);
                if matches!(self.waiting, Some(Wait::Snapshot(..))) {
                    self.waiting = None;
                }
            }
            (Task::Install { snapshot }, _) => self.install = Some(snapshot),
            (Task::Rule(ruling), _) => self.rule(ruling),
            (Task::Saved, _) => {}
            (Task::SnapshotDamaged, _) => self.past = Past::default(),
            (task @ (Task::Rest | Task::Sleep), _) => self.leisure = Some(task),
            (Task::Wake, _) => {
                self.leisure = None;
                self.wake();
            }
            (Task::Retry, None) => self.waiting = None,
            (Task::Retry, Some(_)) => {}
            (Task::PluginArrived { plugin }, _) => {
                if self.waiting == Some(Wait::Plugin(plugin)) {
                    self.waiting = None;
                }
            }
            (Task::Expect { waiters, .. }, Some(_)) => {
                unknown(waiters, Doubt::Halted, &mut reports)
            }
            (Task::Read { waiter, .. }, Some(reason)) => {
                refuse_read(waiter, &halted_here(reason), &mut reports);
            }
            (Task::Expect { position, waiters }, None) => {
                let applied = self.applied;
                self.waiters
                    .expect(position, waiters, applied, &mut reports);
            }
            (Task::Read { waiter, index }, None) => {
                let applied = self.published.applied();
                self.waiters.read(waiter, index, applied, &mut reports);
            }
        }
        self.reports.extend(reports);
    }

    /// Applies at most `budget` entries. Returns what there is to say, and whether there is more
    /// to do at once.
    pub fn run(&mut self, budget: usize) -> (Vec<Report>, bool) {
        let (before, stood_still) = ((self.applied, self.unsaved.len()), self.stood_still);
        let advanced = self.advance(budget.max(1));
        let is_free = self.quarantine.is_none();
        let stands_still = advanced.is_err() || self.waiting.is_some() || !is_free;
        // What it waited for may have been an instance, with no entry left to apply.
        let goes_on = stood_still && !stands_still;
        if is_free && ((self.applied, self.unsaved.len()) != before || goes_on) {
            self.report_progress();
        }
        self.stood_still = stands_still;
        let more = advanced.unwrap_or_else(|stop| {
            self.stop(stop);
            false
        });
        // Before the reads are answered: a reader must find what they were promised.
        self.publish();
        let mut reports = Vec::new();
        self.waiters.reached(self.applied, &mut reports);
        self.reports.extend(reports);
        self.hold_answers();
        (std::mem::take(&mut self.reports).into(), more)
    }

    /// How many entries there are to apply until somebody can be answered, if anybody waits.
    pub fn until_an_answer(&self) -> Option<usize> {
        usize::try_from(self.waiters.first()?.saturating_sub(self.applied)).ok()
    }

    /// The replica is removed from this node: everybody who still waits is told.
    pub fn end(&mut self) -> Vec<Report> {
        (self.live, self.frozen) = (None, None);
        self.give_up_saves(Doubt::Removed, false);
        self.publish_state();
        let mut reports = Vec::from(std::mem::take(&mut self.reports));
        let removed = Doubt::Removed.to_string();
        self.waiters.end(Doubt::Removed, &removed, &mut reports);
        reports
    }

    /// Memory that it keeps beside the instance, for outcomes that are remembered.
    pub fn remembered_bytes(&self) -> u64 {
        (self.sessions.bytes() + self.waiters.recent_bytes()) as u64
    }

    /// A picture of it.
    pub fn status(&self) -> WorkerStatus {
        WorkerStatus {
            group: self.group,
            state: self.state(),
            applied: self.applied,
            stuck: self.stuck.filter(|index| self.ahead.may_skip(*index)),
            spec: self.origin.as_ref().map(|origin| origin.spec.clone()),
            chain: self.chain.head(),
            chains: self.chain.recent().collect(),
            snapshot_index: self.snapshot.as_ref().map_or(0, |s| s.last.index),
            configuration: self.configuration.clone(),
            sessions: self.sessions.keys.len(),
            failures: self.failures,
            totals: self.totals,
            memory_bytes: self
                .live
                .as_ref()
                .map_or(0, |live| live.machine.memory_bytes()),
            asks_caller: self.asks_caller,
            mode: self.mode,
        }
    }

    pub(super) fn state(&self) -> WorkerState {
        if let Some(quarantine) = self.quarantine {
            return WorkerState::Quarantined(quarantine);
        }
        match (&self.phase, &self.waiting) {
            (_, Some(Wait::Halted(reason))) => WorkerState::Halted {
                reason: reason.clone(),
            },
            (_, Some(Wait::Plugin(plugin))) => WorkerState::WaitingForPlugin { plugin: *plugin },
            (_, Some(Wait::Snapshot(reason, image))) => WorkerState::WaitingForSnapshot {
                reason: reason.clone(),
                image: *image,
            },
            (_, Some(Wait::Room(reason))) => WorkerState::WaitingForRoom {
                reason: reason.clone(),
            },
            (_, Some(Wait::Upgrade(reason))) => WorkerState::WaitingForUpgrade {
                reason: reason.clone(),
            },
            (Phase::Empty, _) => WorkerState::Starting,
            (Phase::Running, _) if self.live.is_none() && self.mode != Mode::Asleep => {
                WorkerState::Starting
            }
            (Phase::Running, _) => WorkerState::Running,
            (Phase::Failed { reason, .. }, _) => WorkerState::Failed {
                reason: reason.clone(),
            },
            (Phase::Retired, _) => WorkerState::Retired,
        }
    }

    fn advance(&mut self, budget: usize) -> Result<bool, Stop> {
        if !self.is_free()? {
            return Ok(false);
        }
        let leisure = self.leisure.take();
        self.look_around()?;
        self.take_saved()?;
        if !self.may_go_on() && !self.gives_up_its_state()? {
            return Ok(false);
        }
        self.waiting = None;
        if self.saver.has_failed() {
            // Until there is room for it, nothing more is applied that would have to be kept.
            self.save_until(0)?;
        }
        let budget = Index::try_from(budget).unwrap_or(Index::MAX);
        let through = self.applied.saturating_add(budget);
        self.apply_up_to(through.min(self.commit))?;
        // A saver that pauses until the next history point might make the worker stand still at the one after that.
        self.saver.set_urgent(self.is_due(2));
        match leisure {
            Some(Task::Sleep) => self.sleep(),
            Some(_) => self.rest()?,
            None => {}
        }
        Ok(self.applied < self.commit)
    }

    /// Takes in what has come since it last applied something: a snapshot, and entries that are
    /// committed.
    pub(super) fn look_around(&mut self) -> Result<(), Stop> {
        self.take_snapshot_in()?;
        match (&self.waiting, self.stuck) {
            // Only another snapshot helps, or that nobody wants the fsm any more.
            (Some(Wait::Halted(_)), None) => {
                // It may have halted because the log cannot be read.
                let _unreadable = self.look_for_the_end();
                Ok(())
            }
            _ => self.look_ahead(),
        }
    }

    pub(super) fn take_snapshot_in(&mut self) -> Result<(), Stop> {
        if let Some(snapshot) = self.install.take() {
            self.waiting = None;
            self.install(snapshot)?;
        }
        Ok(())
    }

    /// Whether what it waited for is there.
    fn may_go_on(&mut self) -> bool {
        let ready = match &self.waiting {
            None => true,
            Some(Wait::Plugin(plugin)) => self.context.machines.has(plugin),
            Some(_) => false,
        };
        if ready || self.ahead.skips(self.applied + 1) {
            self.waiting = None;
        }
        self.waiting.is_none()
    }

    /// Applies entries up to `through`, or as many of them as are read at once.
    pub(super) fn apply_up_to(&mut self, through: Index) -> Result<(), Stop> {
        self.stuck = None;
        self.ensure_live()?;
        if self.applied >= through {
            return Ok(());
        }
        for entry in &read(&self.context, self.group, self.applied + 1, through)? {
            if entry.kind == EntryKind::Normal {
                self.wake();
            }
            self.ensure_live()?;
            if let Err(stop) = self.apply(entry) {
                self.stuck = can_be_skipped(entry).then_some(entry.index);
                // It may be in the middle of the entry.
                if self.mode == Mode::Imaged {
                    self.live = None;
                }
                return Err(stop);
            }
            self.freeze_if_due()?;
        }
        self.ensure_live()
    }

    /// Replaces everything by a snapshot, unless it is older than what is here.
    fn install(&mut self, snapshot: SnapshotRef) -> Result<(), Stop> {
        let last = snapshot.last.index;
        if last <= self.applied {
            // Its own file of that history point was never finished, and the log before it is gone now.
            let is_newer = self.origin.as_ref().is_some_and(|it| it.from < last);
            if is_newer && self.quarantine.is_none() {
                return self.catch_up_from(Some(snapshot));
            }
            self.replace_file(snapshot);
            return Ok(());
        }
        let (header, sessions) = read_header(&self.context, self.group, &snapshot)?;
        self.origin = Some(Origin::of(header.clone(), snapshot.clone(), self.returns));
        self.phase = Phase::Running;
        (self.live, self.frozen) = (None, None);
        self.wake();
        self.detours.clear();
        self.failures = 0;
        self.totals.failed_at_snapshot = self.totals.failed;
        self.sessions = sessions;
        self.chain = header.chain;
        self.unpublished = Unpublished {
            heads: self.chain.recent().collect(),
            ..Unpublished::default()
        };
        self.unlinked = header.image.is_none().then_some(last);
        if let Some(image) = header.image {
            self.link(last, &[DONE], Mark::Image(Some(image.digest)));
        }
        self.configuration = header.configuration;
        self.applied = last;
        self.commit = self.commit.max(last);
        self.ahead = Ahead::after(last, header.skipped);
        self.time = header.environment.time;
        self.totals.time = self.time;
        self.snapshot = Some(snapshot);
        self.give_up_saves(Doubt::Covered, false);
        self.due = Due::default();
        let mut reports = Vec::new();
        self.waiters.covered(last, &mut reports);
        self.reports.extend(reports);
        Ok(())
    }

    /// Another replica's file takes the place of one that was lost, if both are of the same entry.
    fn replace_file(&mut self, snapshot: SnapshotRef) {
        let origin = self.origin.as_mut().and_then(|it| it.snapshot.as_mut());
        for own in origin.into_iter().chain(&mut self.snapshot) {
            if own.last == snapshot.last {
                own.clone_from(&snapshot);
            }
        }
    }

    pub(super) fn go_live(&mut self, mut instance: Instance) {
        instance.fuel = instance.machine.fuel_used();
        self.mode = match instance.machine.is_imaged() {
            true => Mode::Imaged,
            false => Mode::Logical,
        };
        self.asks_caller = Some(instance.machine.asks_caller());
        self.live = Some(instance);
    }

    /// Brings the live instance back to `applied` if there should be one and is none.
    pub(super) fn ensure_live(&mut self) -> Result<(), Stop> {
        let revived = self.revive();
        revived.map_err(|trouble| trouble.unexpected(self.applied))
    }

    /// The same where the guest may fail, because it has not done this before.
    pub(super) fn revive(&mut self) -> Result<(), Trouble> {
        let is_missing = self.live.is_none() && self.mode != Mode::Asleep;
        let Some(origin) = self.origin.as_ref().filter(|_| is_missing) else {
            return Ok(());
        };
        if let (Some(_), Some(snapshot)) = (self.unlinked, &origin.snapshot)
            && !self.context.machines.has(&origin.spec.plugin)
        {
            // The chain is to be right while the replica waits for its plugin.
            let digest = StateSource::open(&self.context, self.group, snapshot)?.finish()?;
            self.link_snapshot(digest);
            return self.revive();
        }
        let (mut instance, made) = match &self.frozen {
            Some(frozen) => (frozen.fork(&self.context, &origin.spec, false)?, None),
            None => {
                let (instance, made) = origin.start(&self.context, self.group, false)?;
                (instance, Some(made))
            }
        };
        instance.replay(&self.context, self.group, self.applied, &self.detours)?;
        match made {
            None => {}
            Some(Made::Loaded(frozen, past)) => (self.frozen, self.past) = (Some(frozen), past),
            Some(Made::ByInit) => self.past = Past::default(),
            Some(Made::Restored(digest)) => {
                self.past = Past::default();
                self.link_snapshot(digest);
            }
        }
        self.go_live(instance);
        if self.mode == Mode::Imaged {
            // The next call that fails will repeat nothing of this.
            self.freeze()?;
        }
        Ok(())
    }

    /// Appends the link of the checkpoint that everything was restored from, if it is missing.
    fn link_snapshot(&mut self, state: Digest) {
        if let Some(index) = self.unlinked.take() {
            self.link(index, &[DONE], Mark::State(state));
        }
    }

    /// Gives the chain the link of an entry.
    pub(super) fn link(&mut self, index: Index, verdicts: &[Verdict], mark: Mark) {
        match mark {
            Mark::None => self.chain.push(index, verdicts, None),
            Mark::NoneInFirstEpoch => self.chain.push_in_first_epoch(index, verdicts),
            Mark::State(digest) => self.chain.push(index, verdicts, Some(&digest)),
            Mark::Image(_) => self.chain.push_history_point(index),
        }
        let head = self.chain.head();
        match mark {
            Mark::Image(Some(image)) => self.note_image(&head, index, &image),
            Mark::Image(None) => {}
            _ => self.unpublished.heads.push(ChainHead { index, head }),
        }
    }

    fn stop(&mut self, stop: Stop) {
        match stop {
            Stop::PluginMissing(plugin) => self.waiting = Some(Wait::Plugin(plugin)),
            Stop::Gone(reason) => self.waiting = Some(Wait::Snapshot(reason, None)),
            Stop::ImageMissing(image, reason) => {
                self.waiting = Some(Wait::Snapshot(reason, Some(image)));
            }
            Stop::NoRoom(reason) => {
                self.progress(Progress::NoRoom);
                self.waiting = Some(Wait::Room(reason));
            }
            Stop::Starved(reason) => {
                (self.live, self.frozen) = (None, None);
                self.progress(Progress::Starved(reason.clone()));
                self.waiting = Some(Wait::Room(reason));
            }
            Stop::Unsupported(reason) => {
                self.give_up(&reason);
                self.waiting = Some(Wait::Upgrade(reason));
            }
            Stop::Host(reason) => self.halt(reason),
            Stop::Log(reason) => {
                self.reports.push_back(Report::LogFailed(reason.clone()));
                self.halt(reason);
            }
        }
    }

    fn halt(&mut self, reason: String) {
        self.give_up(&reason);
        self.waiting = Some(Wait::Halted(reason));
    }

    /// Nothing more is applied for long: who waits is told, and another replica should lead.
    fn give_up(&mut self, reason: &str) {
        self.dismiss(reason);
        self.progress(Progress::Halted(reason.to_owned()));
    }

    /// Drops the instance, and tells those who wait.
    pub(super) fn dismiss(&mut self, reason: &str) {
        (self.live, self.frozen) = (None, None);
        self.release_answers(&Answer::Unknown {
            reason: Doubt::Halted,
        });
        let mut reports = Vec::new();
        self.waiters
            .end(Doubt::Halted, &halted_here(reason), &mut reports);
        self.reports.extend(reports);
    }

    pub(super) fn progress(&mut self, progress: Progress) {
        self.reports.push_back(Report::Progress(progress));
    }

    fn report_progress(&mut self) {
        self.progress(Progress::Applied(self.applied));
        // It may still come in what is committed.
        if self.phase == Phase::Empty && self.applied >= self.commit {
            self.progress(Progress::NotCreated);
        }
        if self.live.is_some() && self.unsaved.is_empty() && self.is_due(1) {
            self.progress(Progress::CheckpointDue {
                urgent: self.due.urgent,
            });
        }
    }

    /// Whether it has come one of so many parts of the way to the next checkpoint.
    fn is_due(&self, parts: u64) -> bool {
        let options = &self.context.options;
        self.due.urgent
            || self.due.entries > options.checkpoint_entries / parts
            || self.due.bytes > options.checkpoint_bytes / parts
            || self.due.fuel > options.checkpoint_fuel / parts
    }

    pub(super) fn publish(&mut self) {
        let mut shared = self.published.shared();
        shared.trail.take(&mut self.unpublished);
        shared.committed = self.commit;
        shared.skipped = self.ahead.last_skipped(Index::MAX);
        drop(shared);
        self.publish_state();
    }

    /// Publishes what readers need.
    pub(super) fn publish_state(&self) {
        let from = (self.origin.as_ref(), self.frozen.as_ref());
        self.published
            .publish(self.applied, from, &self.detours, self.state());
    }

    /// Tells whoever waits what became of an entry.
    pub(super) fn answer(&mut self, position: LogId, verdicts: Vec<Verdict>) {
        let mut reports = Vec::new();
        let became = Became {
            verdicts,
            ..std::mem::take(&mut self.became)
        };
        self.waiters.applied(position, became, &mut reports);
        self.reports.extend(reports);
    }
}
