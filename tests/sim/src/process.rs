//! One node: the production objects, with what a host would put around them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::Discriminant;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::{Digest, Machines};
use coracle_doubles::disk::MemoryDisk;
use coracle_doubles::kv::NativeKvs;
use coracle_doubles::store::MemoryStore;
use coracle_driver::directory::{DirectoryHandle, NativeMachines};
use coracle_driver::divergence::{Comparisons, Quarantine};
use coracle_driver::fsm::{
    Clocks, Freshness, Reader as Queries, ReaderOptions, Worker, WorkerContext, WorkerOptions,
    WorkerState,
};
use coracle_driver::payload::Attachment;
use coracle_driver::steward::Address;
use coracle_driver::timekeeper::{ClockStatus, Timekeeper};
use coracle_driver::{
    Entropy, Event, Floor, Log, LogReader, Node, Recovered, ReplicaKind, SnapshotStore, Write,
};
use coracle_log::{Options, Reader, SnapshotFiles, Store};
use coracle_proto::{GroupId, Instant, NodeId, Term};

use crate::clock::Clock;
use crate::invariants::{Harm, Refusal};
use crate::memory_log::MemoryLog;
use crate::plan::{MS, Plan, Storage};
use crate::random::Random;
use crate::watch::Watch;

/// So many of a thousand processes that end close their log before.
const ORDERLY_PER_MILLE: u64 = 300;

/// Wall-clock time at the beginning of a run, nanoseconds since the Unix epoch.
pub(crate) const EPOCH: u64 = 1_800_000_000_000_000_000;

/// Calendars that differ by more nanoseconds are far from each other.
pub(crate) const MAX_OFFSET: u64 = 5000 * MS;

/// A node of the cluster: what outlives its process, and the process if it runs.
#[derive(Debug)]
pub(crate) struct Process {
    /// Its id.
    pub(crate) id: NodeId,
    /// What it stores on.
    pub(crate) disk: MemoryDisk,
    memory_log: MemoryLog,
    storage: Storage,
    random: Random,
    /// Counts its lives, so that what belongs to an earlier one is known.
    pub(crate) life: u64,
    /// Stands still until then.
    pub(crate) paused_until: u64,
    /// What was done to its disk.
    pub(crate) harms: BTreeSet<Harm>,
    /// The disk only pretends to sync the anchor.
    pub(crate) fakes_anchor: bool,
    /// How often it stopped because of damage.
    pub(crate) damaged_stops: u64,
    /// The disk takes so many times as long until then.
    pub(crate) slow: (u64, u64),
    /// The disk does nothing until then.
    pub(crate) hung_until: u64,
    /// Plugins that are here.
    pub(crate) plugins: Arc<NativeKvs>,
    /// It runs a release with a bug, and stands still at some commands.
    pub(crate) weak: bool,
    /// The last quarantine of each replica, as a host has it on the disk.
    pub(crate) quarantines: BTreeMap<GroupId, Quarantine>,
    /// When each plugin was last stored or asked for.
    pub(crate) stored: BTreeMap<Digest, Instant>,
    /// Its disk has lost what it had promised: it never runs again.
    pub(crate) lost: bool,
    /// It has become a node of the cluster.
    pub(crate) joined: bool,
    /// It was removed from the cluster and knows it: it never runs again.
    pub(crate) removed: bool,
    /// The nodes whose addresses it has.
    pub(crate) peers: BTreeSet<NodeId>,
    /// It has the key with which new nodes are let in.
    pub(crate) authority: bool,
    /// Its monotonic clock.
    pub(crate) clock: Clock,
    /// By how much its calendar is wrong, in nanoseconds.
    pub(crate) skew: i64,
    /// The running process.
    pub(crate) running: Option<Running>,
}

/// Both sides of a log, and what it held.
struct Opened {
    log: Box<dyn Log>,
    reader: Arc<dyn LogReader>,
    /// Of the log on the disk: knows how much room there is.
    room: Option<Reader>,
    recovered: Recovered,
}

/// Room that a disk keeps for votes, and below which commands are refused, in runs with full disks.
const BALLAST_BYTES: u64 = 32 << 10;
const LOW_WATER_BYTES: u64 = 48 << 10;

/// A process that runs.
#[derive(Debug)]
pub(crate) struct Running {
    id: NodeId,
    /// Consensus.
    pub(crate) node: Node,
    /// State machines.
    pub(crate) workers: BTreeMap<GroupId, Worker>,
    /// What answers queries.
    pub(crate) readers: BTreeMap<GroupId, Queries>,
    /// What it knows of the directory.
    pub(crate) directory: DirectoryHandle,
    /// Of the groups that it leads.
    pub(crate) comparisons: Comparisons,
    /// Decides its time, in runs whose calendars may be far wrong.
    pub(crate) keeper: Option<Timekeeper>,
    /// What consensus was last told of that.
    pub(crate) standing: ClockStatus,
    /// Its steward.
    pub(crate) watch: Watch,
    /// The peers that it has a connection with, and their lives.
    pub(crate) accepted: BTreeMap<NodeId, u64>,
    /// What each worker was doing when it was last looked at.
    pub(crate) states: BTreeMap<GroupId, Discriminant<WorkerState>>,
    machines: Arc<dyn Machines>,
    /// How old the states are.
    pub(crate) freshness: Freshness,
    /// The writer's side of the log.
    pub(crate) log: Box<dyn Log>,
    reader: Arc<dyn LogReader>,
    room: Option<Reader>,
    /// The node was told that there is little room.
    pub(crate) low: bool,
    /// Snapshot files.
    pub(crate) snapshots: SnapshotFiles,
    /// Events for the next turn.
    pub(crate) inbox: Vec<Event>,
    /// When that is.
    pub(crate) turn_at: Option<u64>,
    /// Being written.
    pub(crate) writing: Vec<Write>,
    /// To be written next.
    pub(crate) waiting: Vec<Write>,
    /// Workers that have a run before them.
    pub(crate) busy: BTreeSet<GroupId>,
    /// Terms as the node last reported them.
    pub(crate) terms: BTreeMap<GroupId, Term>,
}

impl Process {
    /// A node that never ran.
    pub(crate) fn new(id: NodeId, plan: &Plan, mut random: Random) -> Self {
        let drift = match plan.faults.clock {
            true => random.between(0, 100_000) as i64 - 50_000,
            false => 0,
        };
        let founds = id.0 <= plan.nodes;
        let plugins = NativeKvs::new();
        crate::plugins().for_each(|plugin| plugins.set_present(plugin, false));
        plugins.set_immune(true);
        plugins.set_imaged(plan.settings.images);
        // Replicas differ in which of their rows are flushed.
        let flush_bytes = [1, 300, 1000, 5000, 1 << 20][(plan.seed % 5 + id.0) as usize % 5];
        plugins.set_store(MemoryStore::new(flush_bytes));
        Self {
            id,
            disk: MemoryDisk::new(),
            memory_log: MemoryLog::default(),
            storage: plan.storage,
            random,
            life: 0,
            paused_until: 0,
            harms: BTreeSet::new(),
            fakes_anchor: false,
            damaged_stops: 0,
            slow: (1, 0),
            hung_until: 0,
            plugins: Arc::new(plugins),
            weak: false,
            quarantines: BTreeMap::new(),
            stored: BTreeMap::new(),
            lost: false,
            joined: founds,
            removed: false,
            peers: (1..=plan.nodes).map(NodeId).collect(),
            authority: founds,
            clock: Clock::new(drift),
            skew: 0,
            running: None,
        }
    }

    /// Shows its steward which plugins are here, and which of them the log names.
    pub(crate) fn show_plugins(&mut self) {
        let Some(running) = &mut self.running else {
            return;
        };
        let stored = self.stored.iter();
        let stored = stored.map(|(plugin, since)| (Attachment::Plugin(*plugin), *since));
        let view = &mut running.watch.view;
        view.stored = stored.collect();
        view.named = match &running.room {
            Some(reader) => reader.attachments(),
            None => self.memory_log.attachments(),
        };
    }

    /// The floor of a group, as the log of the running process has it.
    pub(crate) fn floor(&self, group: GroupId) -> Option<Floor> {
        match &self.running.as_ref()?.room {
            Some(reader) => reader.floor(group),
            None => self.memory_log.floor(group),
        }
    }

    /// Whether it is a node of the cluster that runs, or will run again.
    pub(crate) fn lives_on(&self) -> bool {
        self.joined && !self.is_gone()
    }

    /// Whether it will never run again.
    pub(crate) fn is_gone(&self) -> bool {
        self.lost || self.removed
    }

    /// Changes whether it stands still at some commands.
    pub(crate) fn set_weak(&mut self, weak: bool) {
        self.weak = weak;
        self.plugins.set_immune(!weak);
    }

    /// Its monotonic clock and its calendar.
    pub(crate) fn clocks(&self, now: u64) -> Clocks {
        Clocks {
            monotonic: self.clock.at(now),
            wall: (EPOCH + now).saturating_add_signed(self.skew),
        }
    }

    /// The time that it goes by.
    pub(crate) fn wall(&mut self, now: u64) -> u64 {
        let clocks = self.clocks(now);
        let keeper = self.running.as_mut().and_then(|it| it.keeper.as_mut());
        keeper.map_or(clocks.wall, |keeper| keeper.time(clocks))
    }

    /// Starts it; what it found.
    pub(crate) fn start(
        &mut self,
        plan: &Plan,
        now: u64,
        moved: Option<Address>,
    ) -> Result<Recovered, Refusal> {
        self.life += 1;
        self.harms.remove(&Harm::Power);
        let opened = self.open(plan)?;
        let Opened {
            log,
            reader,
            room,
            recovered,
        } = opened;
        let disk = Arc::new(self.disk.clone());
        let snapshots = SnapshotFiles::open(disk, Path::new("snapshots"));
        let snapshots = snapshots.map_err(|error| Refusal::from(&error))?;
        let config = plan.settings.config(self.id);
        let entropy = Box::new(SeededEntropy(self.random.fork()));
        let seed = self.random.next();
        let log_reader = Arc::clone(&reader);
        let now = self.clock.at(now);
        let node = Node::new(config, &recovered, log_reader, entropy, now, seed);
        let system = recovered.groups.get(&GroupId::SYSTEM);
        let mark = system.map_or(0, |system| system.applied);
        let directory = DirectoryHandle::default();
        let plugins = Arc::clone(&self.plugins) as Arc<dyn Machines>;
        let keeper = || Timekeeper::new(self.id, Duration::from_nanos(MAX_OFFSET));
        let compares = plan.faults.calendars;
        let mut running = Running {
            id: self.id,
            node,
            workers: BTreeMap::new(),
            readers: BTreeMap::new(),
            machines: Arc::new(NativeMachines::new(directory.clone(), plugins)),
            directory,
            comparisons: Comparisons::default(),
            keeper: compares.then(keeper),
            standing: ClockStatus::Comparing,
            watch: Watch::new(self.id, mark, plan.nodes, moved),
            accepted: BTreeMap::new(),
            states: BTreeMap::new(),
            freshness: Freshness::default(),
            log,
            reader,
            room,
            low: false,
            snapshots,
            inbox: Vec::from_iter(compares.then_some(Event::Comparing(true))),
            turn_at: None,
            writing: Vec::new(),
            waiting: Vec::new(),
            busy: BTreeSet::new(),
            terms: BTreeMap::new(),
        };
        for (group, found) in &recovered.groups {
            if found.kind(self.id) == ReplicaKind::Full {
                running.host(plan, *group, &found.floor);
            }
            let term = found.initial.hard_state.term;
            running.terms.insert(*group, term);
        }
        for (group, worker) in &mut running.workers {
            if let Some(quarantine) = self.quarantines.get(group) {
                worker.resume_quarantine(*quarantine);
            }
        }
        self.running = Some(running);
        Ok(recovered)
    }

    fn open(&self, plan: &Plan) -> Result<Opened, Refusal> {
        if self.storage == Storage::Memory {
            let log = self.memory_log.clone();
            return Ok(Opened {
                recovered: log.recovered(),
                reader: Arc::new(log.clone()),
                log: Box::new(log),
                room: None,
            });
        }
        let (ballast_bytes, low_water_bytes) = match plan.faults.full {
            true => (BALLAST_BYTES, LOW_WATER_BYTES),
            false => (0, 0),
        };
        let options = Options {
            node: self.id,
            store: [self.id.0 as u8; 16],
            cache_bytes: 1 << 20,
            recent_bytes: 4 << 10,
            journal_bytes: 64 << 10,
            ballast_bytes,
            low_water_bytes,
            anchor_commits: plan.settings.anchor_commits,
            garbage_bytes: 16 << 10,
            ..Options::default()
        };
        let opened = Store::open(Arc::new(self.disk.clone()), options);
        let (mut store, reader, recovered) = opened.map_err(|error| Refusal::from(&error))?;
        if plan.faults.full {
            store.shrink().map_err(|error| Refusal::from(&error))?;
        }
        Ok(Opened {
            log: Box::new(store),
            reader: Arc::new(reader.clone()),
            room: Some(reader),
            recovered,
        })
    }

    /// Nothing goes wrong from now on. What is broken stays so.
    pub(crate) fn heal(&mut self) {
        self.paused_until = 0;
        self.skew = 0;
        (self.slow, self.hung_until) = ((1, 0), 0);
        self.disk.clear_fault();
        self.disk.set_capacity(None);
        self.disk.set_lying(None);
    }

    /// Whether files on its disk may be other than they were written.
    pub(crate) fn is_damaged(&self) -> bool {
        let damage = [Harm::Dropped, Harm::Lie, Harm::Damage];
        damage.iter().any(|harm| self.harms.contains(harm))
    }

    /// An empty disk takes the place of the one it had.
    pub(crate) fn wipe(&mut self) {
        self.disk.wipe();
        self.memory_log = MemoryLog::default();
    }

    /// Stops it at once. Returns what was being written, which may or may not have become durable.
    pub(crate) fn stop(&mut self, power: bool) -> Vec<Write> {
        let Some(mut running) = self.running.take() else {
            return Vec::new();
        };
        let writes = std::mem::take(&mut running.writing);
        if self.random.chance(600) && !writes.is_empty() {
            if power && !self.harms.contains(&Harm::Power) {
                let operations = self.random.below(12);
                self.disk
                    .fail_after(operations, coracle_doubles::disk::Fault::Crash);
            }
            // Whether it worked nobody will know.
            let _ = running.log.commit(&writes);
        }
        // Some are only asked to stop.
        let orderly = !power && self.random.chance(ORDERLY_PER_MILLE);
        self.end(running, power, orderly);
        writes
    }
}

impl Running {
    /// Starts the worker of a group.
    pub(crate) fn host(&mut self, plan: &Plan, group: GroupId, floor: &Floor) {
        let context = WorkerContext {
            log: Arc::clone(&self.reader),
            snapshots: Arc::new(self.snapshots.clone()) as Arc<dyn SnapshotStore>,
            machines: Arc::clone(&self.machines),
            directory: self.directory.clone(),
            options: WorkerOptions {
                checkpoint_entries: plan.settings.checkpoint_entries,
                // No two replicas freeze at the same entries.
                freeze_entries: [0, 3, 10, 1000][(self.id.0 + group.0) as usize % 4],
                layered_pages: 0,
                ..WorkerOptions::default()
            },
        };
        let worker = Worker::new(group, context.clone(), floor);
        let options = ReaderOptions::default();
        let reader = Queries::new(group, context, worker.published(), options);
        self.workers.insert(group, worker);
        self.readers.insert(group, reader);
    }
}

impl Running {
    /// Whether there is little room on the disk, or that `is_said`, if that has changed.
    pub(crate) fn room_changed(&mut self, is_said: bool) -> Option<bool> {
        let low = is_said || self.room.as_ref().is_some_and(Reader::low_on_space);
        (std::mem::replace(&mut self.low, low) != low).then_some(low)
    }
}

/// Random bytes for entries, from the seed.
#[derive(Debug)]
struct SeededEntropy(Random);

impl Entropy for SeededEntropy {
    fn bytes(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.0.next().to_le_bytes());
        }
        bytes
    }
}

impl Process {
    fn end(&mut self, running: Running, power: bool, orderly: bool) {
        let running = (!orderly).then_some(running);
        match power {
            true => self.disk.crash(self.random.next()),
            false => self.disk.restart(),
        }
        // It finds its files dead, and closes nothing.
        drop(running);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn a_killed_process_closes_nothing_in_an_orderly_way() {
        let plan = Plan {
            storage: Storage::Redb,
            ..Plan::of(0)
        };
        let mut process = Process::new(NodeId(1), &plan, Random::new(1));
        process.start(&plan, 0, None).unwrap();
        let log = |process: &Process| process.disk.contents(Path::new("log/log.redb"));
        let before = log(&process);
        let running = process.running.take().unwrap();
        process.end(running, false, false);
        assert!(log(&process) == before, "the log was written to");

        process.start(&plan, 0, None).unwrap();
        let before = log(&process);
        let running = process.running.take().unwrap();
        process.end(running, false, true);
        assert!(log(&process) != before, "the log was not closed");
    }
}
