//! The worker of one group: takes tasks, applies what is committed, reports.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use coracle_contract::{Digest, MachineSpec};
use coracle_proto::{Configuration, GroupId, Index, LogId};

use super::chain::{Chain, ChainHead};
use super::checkpoint::DONE;
use super::history::{Instance, Origin, Stop, Trouble, read};
use super::options::{WorkerContext, WorkerOptions};
use super::runs::Became;
use super::sessions::Sessions;
use super::shared::{Published, Shared};
use super::skip::{Ahead, can_be_skipped};
use super::state_file::{StateSource, read_header};
use super::totals::Totals;
use super::trail::Trail;
use super::verdict::{Detours, Verdict};
use super::waiters::{Waiters, halted_here, refuse_read, unknown};
use crate::divergence::Quarantine;
use crate::task::{Doubt, Outcome, Progress, Report, Task};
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
    /// Whether it wants to know who gives a command; `None` before there was one.
    asks_caller: Option<bool>,
    pub(super) detours: Detours,
    /// Commands that failed since the last checkpoint.
    pub(super) failures: u32,
    /// Commands were applied since `Create`. Counts only while there is no snapshot.
    pub(super) used: bool,
    pub(super) sessions: Sessions,
    pub(super) chain: Chain,
    /// Heads for the published trail, and whether that begins anew with them.
    unpublished: (Vec<ChainHead>, bool),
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
    pub(super) initial: Configuration,
    pub(super) install: Option<SnapshotRef>,
    waiting: Option<Wait>,
    /// It stood still after its last run, and the group's consensus goes by that.
    pub(super) stood_still: bool,
    pub(super) waiters: Waiters,
    /// Of the entry that is being applied.
    pub(super) became: Became,
    pub(super) reports: VecDeque<Report>,
    pub(super) shared: Arc<Mutex<Shared>>,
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

/// What was applied since the last attempt of a checkpoint.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    /// Fuel the instance had used at that attempt.
    pub(super) fuel: u64,
    /// A command or a restore failed since, or the history does not begin with a snapshot of its
    /// own plugin.
    pub(super) urgent: bool,
}

/// What a worker is doing, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WorkerState {
    /// It has no state machine yet.
    Starting,
    /// It applies.
    Running,
    /// The state machine never started.
    Failed {
        /// What `init` said: a line, and more for whoever wrote it.
        reason: String,
    },
    /// A fault of this node stopped it.
    Halted {
        /// Which.
        reason: String,
    },
    /// Its chain differs from that of another replica.
    Quarantined(Quarantine),
    /// Everything is refused.
    Retired,
    /// It stands still until this plugin is here.
    WaitingForPlugin {
        /// Which.
        plugin: Digest,
    },
    /// It stands still until there is room for its checkpoint on the disk.
    WaitingForRoom {
        /// What did not fit.
        reason: String,
    },
    /// It stands still until the node runs a newer build: this one does not know the engine epoch or
    /// the contract that the log asks for.
    WaitingForUpgrade {
        /// What is not known.
        reason: String,
    },
    /// What it needs next is gone from this node: another snapshot must come.
    WaitingForSnapshot {
        /// What is gone.
        reason: String,
        /// The image that would do as well.
        image: Option<Digest>,
    },
}

/// A picture of a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerStatus {
    /// The group.
    pub group: GroupId,
    /// What it is doing.
    pub state: WorkerState,
    /// Last applied index.
    pub applied: Index,
    /// The entry at which it stands still, if that is one that can be skipped.
    pub stuck: Option<Index>,
    /// What runs, if it runs.
    pub spec: Option<MachineSpec>,
    /// Head of the outcome chain after `applied`.
    pub chain: Digest,
    /// Heads at the last multiples of [`CHAIN_INTERVAL`](super::CHAIN_INTERVAL), ascending.
    pub chains: Vec<ChainHead>,
    /// Last index of the newest snapshot; 0 if there is none.
    pub snapshot_index: Index,
    /// Configuration as of `applied`.
    pub configuration: Configuration,
    /// Remembered commands with a key.
    pub sessions: usize,
    /// Commands that failed since the last checkpoint.
    pub failures: u32,
    /// What was done since this process started.
    pub totals: Totals,
    /// Memory of the instance that applies, in bytes.
    pub memory_bytes: u64,
    /// Whether the state machine wants to know who gives a command; none before it has run.
    pub asks_caller: Option<bool>,
}

impl WorkerStatus {
    /// Its quarantine, if it is in one.
    pub fn quarantine(&self) -> Option<Quarantine> {
        match self.state {
            WorkerState::Quarantined(quarantine) => Some(quarantine),
            _ => None,
        }
    }

    /// Other nodes may fetch its snapshots up to this index. One from which it has not gone on does not count: that
    /// may fail, and the entry behind it be skipped.
    pub fn gives_snapshots_through(&self) -> Index {
        self.quarantine().map_or(self.snapshot_index, |_| 0)
    }
}

impl Worker {
    /// The worker of a group whose log begins at this floor. Nothing is restored before `run`.
    pub fn new(group: GroupId, context: WorkerContext, floor: &Floor) -> Self {
        let mut worker = Self {
            context,
            group,
            phase: Phase::Empty,
            origin: None,
            live: None,
            asks_caller: None,
            detours: Detours::new(),
            failures: 0,
            used: false,
            sessions: Sessions::default(),
            chain: Chain::new(),
            unpublished: (Vec::new(), true),
            quarantine: None,
            unlinked: None,
            configuration: floor.configuration.clone(),
            applied: 0,
            time: 0,
            snapshot: None,
            due: Due::default(),
            totals: Totals::default(),
            commit: 0,
            ahead: Ahead::default(),
            stuck: None,
            returns: 0,
            initial: floor.configuration.clone(),
            install: floor.snapshot.clone(),
            waiting: None,
            stood_still: false,
            waiters: Waiters::default(),
            became: Became::default(),
            reports: VecDeque::new(),
            shared: Arc::default(),
        };
        if floor.snapshot.is_none() && floor.last.index != 0 {
            worker.halt(format!("the floor at {} names no snapshot", floor.last));
        }
        worker
    }

    /// What readers of this group are made from.
    pub fn published(&self) -> Published {
        Published::new(Arc::clone(&self.shared))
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
                let applied = self.published_index();
                self.waiters.read(waiter, index, applied, &mut reports);
            }
        }
        self.reports.extend(reports);
    }

    /// Applies at most `budget` entries. Returns what there is to say, and whether there is more
    /// to do at once.
    pub fn run(&mut self, budget: usize) -> (Vec<Report>, bool) {
        let (before, stood_still) = (self.applied, self.stood_still);
        let advanced = self.advance(budget.max(1));
        let is_free = self.quarantine.is_none();
        let stands_still = advanced.is_err() || self.waiting.is_some() || !is_free;
        // What it waited for may have been an instance, with no entry left to apply.
        let goes_on = stood_still && !stands_still;
        if is_free && (self.applied != before || goes_on) {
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
        (std::mem::take(&mut self.reports).into(), more)
    }

    /// How many entries there are to apply until somebody can be answered, if anybody waits.
    pub fn until_an_answer(&self) -> Option<usize> {
        usize::try_from(self.waiters.first()?.saturating_sub(self.applied)).ok()
    }

    /// The replica is removed from this node: everybody who still waits is told.
    pub fn end(&mut self) -> Vec<Report> {
        self.live = None;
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
        }
    }

    fn state(&self) -> WorkerState {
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
            (Phase::Running, _) if self.live.is_none() => WorkerState::Starting,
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
        self.look_around()?;
        if !self.may_go_on() && !self.gives_up_its_state()? {
            return Ok(false);
        }
        self.waiting = None;
        let budget = Index::try_from(budget).unwrap_or(Index::MAX);
        let through = self.applied.saturating_add(budget);
        self.apply_up_to(through.min(self.commit))?;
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
            self.ensure_live()?;
            if let Err(stop) = self.apply(entry) {
                self.stuck = can_be_skipped(entry).then_some(entry.index);
                return Err(stop);
            }
        }
        self.ensure_live()
    }

    /// Replaces everything by a snapshot, unless it is older than what is here.
    fn install(&mut self, snapshot: SnapshotRef) -> Result<(), Stop> {
        let last = snapshot.last.index;
        if last <= self.applied {
            return Ok(());
        }
        let (header, sessions) = read_header(&self.context, self.group, &snapshot)?;
        self.origin = Some(Origin {
            spec: header.spec,
            environment: header.environment,
            snapshot: Some(snapshot.clone()),
            from: last,
            time: header.environment.time,
            returns: self.returns,
        });
        self.phase = Phase::Running;
        self.live = None;
        self.detours.clear();
        self.failures = 0;
        self.sessions = sessions;
        self.chain = header.chain;
        self.unpublished = (self.chain.recent().collect(), true);
        self.unlinked = Some(last);
        self.configuration = header.configuration;
        self.applied = last;
        self.commit = self.commit.max(last);
        self.ahead = Ahead::after(last, header.skipped);
        self.time = header.environment.time;
        self.snapshot = Some(snapshot);
        self.due = Due::default();
        let mut reports = Vec::new();
        self.waiters.covered(last, &mut reports);
        self.reports.extend(reports);
        Ok(())
    }

    pub(super) fn go_live(&mut self, instance: Instance) {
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
        let Some(origin) = self.origin.as_ref().filter(|_| self.live.is_none()) else {
            return Ok(());
        };
        if let (Some(_), Some(snapshot)) = (self.unlinked, &origin.snapshot)
            && !self.context.machines.has(&origin.spec.plugin)
        {
            // The chain is to be right while the replica waits for its plugin.
            let digest = StateSource::open(&self.context, self.group, snapshot)?.finish()?;
            self.link(&digest);
            return self.revive();
        }
        let (mut instance, digest) = origin.start(&self.context, self.group, false)?;
        instance.replay(&self.context, self.group, self.applied, &self.detours)?;
        self.go_live(instance);
        if let Some(digest) = digest {
            self.link(&digest);
        }
        Ok(())
    }

    /// Appends the link of the checkpoint that everything was restored from, if it is missing.
    fn link(&mut self, state: &Digest) {
        if let Some(index) = self.unlinked.take() {
            self.chain.push(index, &[DONE], Some(state));
            self.note_head(index);
        }
    }

    /// The chain has got the link of this entry.
    pub(super) fn note_head(&mut self, index: Index) {
        let head = self.chain.head();
        self.unpublished.0.push(ChainHead { index, head });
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
                self.live = None;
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
        self.live = None;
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
        if let Some(instance) = &self.live
            && self.is_due(instance)
        {
            self.progress(Progress::CheckpointDue {
                urgent: self.due.urgent,
            });
        }
    }

    fn is_due(&self, instance: &Instance) -> bool {
        let options = &self.context.options;
        let fuel = instance.machine.fuel_used().saturating_sub(self.due.fuel);
        self.due.urgent
            || self.due.entries > options.checkpoint_entries
            || self.due.bytes > options.checkpoint_bytes
            || fuel > options.checkpoint_fuel
    }

    fn published_index(&self) -> Index {
        self.shared
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
            .applied
    }

    pub(super) fn publish(&mut self) {
        let mut shared = self
            .shared
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
        let (heads, anew) = &mut self.unpublished;
        if std::mem::take(anew) {
            shared.trail = Trail::default();
        }
        std::mem::take(heads)
            .into_iter()
            .for_each(|head| shared.trail.push(head));
        shared.committed = self.commit;
        shared.skipped = self.ahead.last_skipped(Index::MAX);
        shared.publish(
            self.applied,
            self.origin.as_ref(),
            &self.detours,
            self.state(),
        );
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
