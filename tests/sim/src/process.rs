//! A simulated node: the production components, wired together as a real host would.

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
use crate::watch::ReconcilerState;
use crate::world::SkipHold;

/// The share of stopping processes that close their log cleanly.
const ORDERLY_PER_MILLE: u64 = 300;

/// Wall-clock time at the beginning of a run, nanoseconds since the Unix epoch.
pub(crate) const EPOCH: u64 = 1_800_000_000_000_000_000;

/// The maximum tolerated offset between wall clocks, in nanoseconds.
pub(crate) const MAX_OFFSET: u64 = 5000 * MS;

/// A cluster node: the state that survives restarts, and the process if it is running.
#[derive(Debug)]
pub(crate) struct Process {
    /// The node's id.
    pub(crate) id: NodeId,
    /// The node's simulated disk.
    pub(crate) disk: MemoryDisk,
    memory_log: MemoryLog,
    storage: Storage,
    random: Random,
    /// The incarnation number, used to recognise events from before a restart.
    pub(crate) life: u64,
    /// The time until which the process is suspended.
    pub(crate) paused_until: u64,
    /// The faults that were injected into the disk.
    pub(crate) harms: BTreeSet<Harm>,
    /// The disk only pretends to sync the anchor.
    pub(crate) fakes_anchor: bool,
    /// The number of times that the node stopped because of disk damage.
    pub(crate) damaged_stops: u64,
    /// The disk's current slowdown factor and the time at which the slowdown ends.
    pub(crate) slow: (u64, u64),
    /// The time until which the disk is unresponsive.
    pub(crate) hung_until: u64,
    /// The plugins stored on this node.
    pub(crate) plugins: Arc<NativeKvs>,
    /// Whether the node runs a buggy release that halts on some commands.
    pub(crate) weak: bool,
    /// The last quarantine of each replica, as a host has it on the disk.
    pub(crate) quarantines: BTreeMap<GroupId, Quarantine>,
    /// The skips that this node has proposed and that may be undecided, as a host has them on the disk.
    pub(crate) skip_holds: BTreeMap<GroupId, SkipHold>,
    /// When each plugin was last stored or asked for.
    pub(crate) stored: BTreeMap<Digest, Instant>,
    /// Whether the disk has lost durable data, in which case the node never runs again.
    pub(crate) lost: bool,
    /// Whether the node has joined the cluster.
    pub(crate) joined: bool,
    /// Whether the node has learned of its removal, in which case it never runs again.
    pub(crate) removed: bool,
    /// The peers whose addresses the node knows.
    pub(crate) peers: BTreeSet<NodeId>,
    /// Whether the node has the certificate authority's key, which is needed to admit new nodes.
    pub(crate) authority: bool,
    /// The monotonic clock.
    pub(crate) clock: Clock,
    /// The error of the wall clock, in nanoseconds.
    pub(crate) skew: i64,
    /// The running process.
    pub(crate) running: Option<Running>,
}

/// The writer and reader of an opened log, and the recovered state.
struct Opened {
    log: Box<dyn Log>,
    reader: Arc<dyn LogReader>,
    /// The reader that reports free disk space. Only the on-disk log has one.
    room: Option<Reader>,
    recovered: Recovered,
}

/// In runs with full disks: the space reserved for votes, and the threshold below which commands are rejected.
const BALLAST_BYTES: u64 = 32 << 10;
const LOW_WATER_BYTES: u64 = 48 << 10;

/// The volatile state of a running node.
#[derive(Debug)]
pub(crate) struct Running {
    id: NodeId,
    /// Consensus.
    pub(crate) node: Node,
    /// State machines.
    pub(crate) workers: BTreeMap<GroupId, Worker>,
    /// The query handler of each group.
    pub(crate) readers: BTreeMap<GroupId, Queries>,
    /// The node's copy of the cluster directory.
    pub(crate) directory: DirectoryHandle,
    /// The outcome chain comparisons for the groups that this node leads.
    pub(crate) comparisons: Comparisons,
    /// The source of the node's time, in runs with large wall-clock errors.
    pub(crate) keeper: Option<Timekeeper>,
    /// The clock status that was last reported to consensus.
    pub(crate) standing: ClockStatus,
    /// The node's reconciler and its polling state.
    pub(crate) watch: ReconcilerState,
    /// The connected peers, with their incarnation numbers.
    pub(crate) accepted: BTreeMap<NodeId, u64>,
    /// The last observed state of each worker.
    pub(crate) states: BTreeMap<GroupId, Discriminant<WorkerState>>,
    machines: Arc<dyn Machines>,
    /// Tracks how stale each replica is.
    pub(crate) freshness: Freshness,
    /// The writer's side of the log.
    pub(crate) log: Box<dyn Log>,
    reader: Arc<dyn LogReader>,
    room: Option<Reader>,
    /// Whether the node was told that disk space is low.
    pub(crate) low: bool,
    /// Snapshot files.
    pub(crate) snapshots: SnapshotFiles,
    /// Events for the next turn.
    pub(crate) inbox: Vec<Event>,
    /// The time of the next turn.
    pub(crate) turn_at: Option<u64>,
    /// The writes in progress.
    pub(crate) writing: Vec<Write>,
    /// The writes queued for the next commit.
    pub(crate) waiting: Vec<Write>,
    /// The workers that are scheduled to run.
    pub(crate) busy: BTreeSet<GroupId>,
    /// Terms as the node last reported them.
    pub(crate) terms: BTreeMap<GroupId, Term>,
}

impl Process {
    /// Creates a node that has not started yet.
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
            skip_holds: BTreeMap::new(),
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

    /// Tells the reconciler which plugins are stored here, and which of them the log refers to.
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

    /// Returns the floor of a group, as the log of the running process has it.
    pub(crate) fn floor(&self, group: GroupId) -> Option<Floor> {
        match &self.running.as_ref()?.room {
            Some(reader) => reader.floor(group),
            None => self.memory_log.floor(group),
        }
    }

    /// Returns whether this is a cluster member that is running or will restart.
    pub(crate) fn lives_on(&self) -> bool {
        self.joined && !self.is_gone()
    }

    /// Returns whether the node will never run again.
    pub(crate) fn is_gone(&self) -> bool {
        self.lost || self.removed
    }

    /// Sets whether the node halts on poison commands.
    pub(crate) fn set_weak(&mut self, weak: bool) {
        self.weak = weak;
        self.plugins.set_immune(!weak);
    }

    /// Reads the node's monotonic clock and wall clock.
    pub(crate) fn clocks(&self, now: u64) -> Clocks {
        Clocks {
            monotonic: self.clock.at(now),
            wall: (EPOCH + now).saturating_add_signed(self.skew),
        }
    }

    /// Returns the wall-clock time that the node uses.
    pub(crate) fn wall(&mut self, now: u64) -> u64 {
        let clocks = self.clocks(now);
        let keeper = self
            .running
            .as_mut()
            .and_then(|running| running.keeper.as_mut());
        keeper.map_or(clocks.wall, |keeper| keeper.time(clocks))
    }

    /// Starts the process and returns the recovered state.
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
            watch: ReconcilerState::new(self.id, mark, plan.nodes, moved),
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
                running.inbox.extend(worker.quarantine_event());
            }
            if let Some(hold) = self.skip_holds.get(group) {
                worker.push(hold.resume());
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

    /// Stops injecting faults. Existing damage remains.
    pub(crate) fn heal(&mut self) {
        self.paused_until = 0;
        self.skew = 0;
        (self.slow, self.hung_until) = ((1, 0), 0);
        self.disk.clear_fault();
        self.disk.set_capacity(None);
        self.disk.set_lying(None);
    }

    /// Returns whether files on the disk may be corrupt.
    pub(crate) fn is_damaged(&self) -> bool {
        let damage = [Harm::Dropped, Harm::Lie, Harm::Damage];
        damage.iter().any(|harm| self.harms.contains(harm))
    }

    /// Replaces the disk with an empty one.
    pub(crate) fn wipe(&mut self) {
        self.disk.wipe();
        self.memory_log = MemoryLog::default();
    }

    /// Stops the process at once. Returns the writes in progress, which may or may not be durable.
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
            // The process stops before it can see the result.
            let _ = running.log.commit(&writes);
        }
        // Some processes shut down cleanly.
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
                // Most retries then find their keys in the archive.
                resident_keys: 1 + plan.seed as usize % 5,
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
    /// Returns whether disk space is low, or `None` if that has not changed. `is_said` forces a report of low space.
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
        // The file handles are already invalid, so dropping the process closes nothing cleanly.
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
