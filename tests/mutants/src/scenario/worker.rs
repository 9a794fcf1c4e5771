//! The fixture for apply scenarios: a worker with an in-memory log and real snapshot files.

use std::error::Error;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use coracle_contract::{Digest, Limits, MachineSpec};
use coracle_doubles::disk::MemoryDisk;
use coracle_doubles::kv::NativeKvs;
use coracle_doubles::store::MemoryStore;
use coracle_driver::events::{FeedError, Page, Start};
use coracle_driver::fsm::{Worker, WorkerContext, WorkerOptions, WorkerState};
use coracle_driver::payload::{Body, encode_commands, encode_host, encode_proposals};
use coracle_driver::task::{Answer, Command, Outcome, Progress, Report, Task, WaiterId};
use coracle_driver::{Floor, LogError, LogReader, Proposal, SnapshotRef, SnapshotStore};
use coracle_log::SnapshotFiles;
use coracle_proto::{Configuration, Entry, EntryKind, GroupId, Index, LogId, NodeId, Term};

const GROUP: GroupId = GroupId(7);

/// Entries that a worker applies in one run.
const BUDGET: usize = 100;

/// The log: every entry that was ever appended.
#[derive(Debug, Default)]
struct Entries(Mutex<Vec<Entry>>);

impl LogReader for Entries {
    fn entries(
        &self,
        _: GroupId,
        from: Index,
        through: Index,
        _: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let wanted = |entry: &&Entry| (from..=through).contains(&entry.index);
        Ok(entries.iter().filter(wanted).cloned().collect())
    }
}

/// A replica of a state machine.
pub(super) struct Rig {
    log: Arc<Entries>,
    files: Arc<SnapshotFiles>,
    context: WorkerContext,
    worker: Worker,
    answers: Vec<(WaiterId, Answer)>,
    snapshot: Option<SnapshotRef>,
    waiters: u64,
    /// The due time of the next timer, as last reported by the worker.
    pub(super) next_timer: Option<u64>,
}

fn spec() -> MachineSpec {
    MachineSpec {
        plugin: Digest([1; 32]),
        config: Vec::new(),
        limits: Limits::default(),
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

/// Returns the spec of a state machine with methods, limited to seven timers and a few hundred events.
pub(super) fn with_methods(config: &[(&str, &str)]) -> MachineSpec {
    let config = config.iter().chain(&[("methods", "")]);
    let mut spec = spec();
    spec.config
        .extend(config.map(|(key, value)| ((*key).into(), (*value).into())));
    (spec.limits.timer_bytes, spec.limits.event_bytes) = (1000, 50_000);
    spec
}

/// Returns the spec of a machine with methods, tables, and room for some fifty rows.
pub(super) fn with_rows() -> MachineSpec {
    let mut spec = with_methods(&[("rows", "")]);
    spec.limits.store_bytes = 2000;
    spec
}

fn floor(snapshot: Option<SnapshotRef>) -> Floor {
    Floor {
        last: snapshot
            .as_ref()
            .map_or(LogId::default(), |snapshot| snapshot.last),
        configuration: Configuration::initial([NodeId(1)]),
        snapshot,
    }
}

impl Rig {
    /// A replica whose log creates a state machine; nothing is applied.
    pub(super) fn new() -> Result<Self, String> {
        Self::of(spec(), NativeKvs::new())
    }

    /// Creates a replica [with methods](with_methods) that uses memory images.
    pub(super) fn with_methods(config: &[(&str, &str)]) -> Result<Self, String> {
        let machines = NativeKvs::new();
        machines.set_imaged(true);
        Self::of(with_methods(config), machines)
    }

    /// Makes a replica [with rows](with_rows), which it flushes whenever it can.
    pub(super) fn with_rows() -> Result<Self, String> {
        let machines = NativeKvs::new();
        machines.set_imaged(true);
        machines.set_store(MemoryStore::new(1));
        Self::of(with_rows(), machines)
    }

    fn of(spec: MachineSpec, machines: NativeKvs) -> Result<Self, String> {
        let log = Arc::new(Entries::default());
        let disk = Arc::new(MemoryDisk::new());
        let snapshots = SnapshotFiles::open(disk, Path::new("snapshots"));
        let files = Arc::new(snapshots.map_err(|error| format!("harness: {error}"))?);
        let context = WorkerContext {
            log: Arc::clone(&log) as _,
            snapshots: Arc::clone(&files) as _,
            machines: Arc::new(machines),
            directory: Default::default(),
            options: WorkerOptions::default(),
        };
        let worker = Worker::new(GROUP, context.clone(), &floor(None));
        let mut rig = Self {
            log,
            files,
            context,
            worker,
            answers: Vec::new(),
            snapshot: None,
            waiters: 0,
            next_timer: None,
        };
        rig.host(&Body::Create(spec));
        Ok(rig)
    }

    /// Another replica with the same log, that applies it entry by entry.
    pub(super) fn twin(&self) -> Result<Self, String> {
        let mut twin = Self::new()?;
        let all = self.context.log.entries(GROUP, 1, Index::MAX, usize::MAX);
        let all = all.map_err(|error| format!("harness: {error}"))?;
        let last = all.len() as Index;
        *twin.log.0.lock().unwrap_or_else(PoisonError::into_inner) = all;
        for through in 1..=last {
            twin.apply(through);
        }
        Ok(twin)
    }

    fn push(&mut self, term: Term, payload: Bytes) -> LogId {
        self.append(term, EntryKind::Normal, payload)
    }

    fn append(&mut self, term: Term, kind: EntryKind, payload: Bytes) -> LogId {
        let mut entries = self.log.0.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = Entry {
            term,
            index: entries.len() as Index + 1,
            kind,
            payload,
        };
        let id = entry.id();
        entries.push(entry);
        id
    }

    pub(super) fn host(&mut self, entry: &Body) -> LogId {
        self.push(1, encode_host(1000, [1; 32], entry))
    }

    /// Appends a command. A `key` of zero means no idempotency key.
    pub(super) fn command(&mut self, body: &'static str, key: u8) -> LogId {
        self.command_of(1, body, key)
    }

    pub(super) fn command_of(&mut self, term: Term, body: &'static str, key: u8) -> LogId {
        self.push(term, encode_commands(2000, [2; 32], &[command(body, key)]))
    }

    /// Waits for an entry.
    pub(super) fn expect(&mut self, position: LogId) -> WaiterId {
        self.waiters += 1;
        let waiter = WaiterId(self.waiters);
        let waiters = vec![Some(waiter)];
        self.worker.push(Task::Expect { position, waiters });
        waiter
    }

    /// Waits for a read point.
    pub(super) fn read(&mut self, index: Index) -> WaiterId {
        self.waiters += 1;
        let waiter = WaiterId(self.waiters);
        self.worker.push(Task::Read { waiter, index });
        waiter
    }

    pub(super) fn answer(&self, waiter: WaiterId) -> Option<&Answer> {
        let found = self.answers.iter().find(|(id, _)| *id == waiter);
        found.map(|(_, answer)| answer)
    }

    /// Applies up to this entry, in as few runs as possible.
    pub(super) fn apply(&mut self, through: Index) {
        self.worker.push(Task::Apply { through });
        self.run();
    }

    /// Runs until there is nothing to do.
    pub(super) fn run(&mut self) {
        loop {
            let (reports, more) = self.worker.run(BUDGET);
            for report in reports {
                match report {
                    Report::Answer { waiter, answer } => self.answers.push((waiter, answer)),
                    Report::Progress(Progress::Checkpointed(snapshot)) => {
                        self.snapshot = Some(snapshot)
                    }
                    Report::Progress(Progress::NextTimer(due)) => self.next_timer = due,
                    _ => {}
                }
            }
            if self.worker.saver().is_due() {
                self.worker.saver().run(|| {});
            } else if !more {
                return;
            }
        }
    }

    /// Appends a command, applies the whole log, and returns the command's outcome.
    pub(super) fn outcome(&mut self, body: &'static str, key: u8) -> Option<(Outcome, bool)> {
        let position = self.command(body, key);
        let waiter = self.expect(position);
        self.apply(position.index);
        match self.answer(waiter)? {
            Answer::Applied {
                outcome, replayed, ..
            } => Some((outcome.clone(), *replayed)),
            _ => None,
        }
    }

    /// Applies an entry with this payload. Returns its index.
    fn apply_payload(&mut self, payload: Bytes) -> Index {
        let index = self.push(1, payload).index;
        self.apply(index);
        index
    }

    /// Applies a batch of commands without keys. Returns its index.
    pub(super) fn batch(&mut self, bodies: &[&'static str]) -> Index {
        let commands: Vec<_> = bodies.iter().map(|body| command(body, 0)).collect();
        self.apply_payload(encode_commands(2000, [2; 32], &commands))
    }

    pub(super) fn tentative(&mut self, body: &'static str, key: u8) {
        let proposals = [Proposal::Tentative(command(body, key))];
        self.apply_payload(encode_proposals(2000, [2; 32], &proposals));
    }

    /// Fires the timers that are due at this time. Returns the index of that entry.
    pub(super) fn fire(&mut self, time: u64) -> Index {
        let founders = vec![NodeId(1)];
        self.apply_payload(encode_host(time, [3; 32], &Body::Timers { founders }))
    }

    pub(super) fn configure(&mut self, configuration: &Configuration) {
        self.append(1, EntryKind::Configuration, configuration.encode());
    }

    pub(super) fn tell(&mut self, task: Task) {
        self.worker.push(task);
        self.run();
    }

    pub(super) fn events(&self, start: Start) -> Result<Page, FeedError> {
        self.worker.published().feed().read(start, &[])
    }

    /// Returns the concatenated topics of the events after `index`.
    pub(super) fn topics(&self, index: Index) -> Result<String, FeedError> {
        let page = self.events(Start::Index(index))?;
        Ok(page.events.iter().map(|(_, event)| &*event.topic).collect())
    }

    /// Takes a checkpoint.
    pub(super) fn checkpoint(&mut self) {
        let position = self.host(&Body::Checkpoint);
        self.apply(position.index);
    }

    /// Exports a snapshot and uploads it again, as a user would.
    pub(super) fn export(&mut self) -> Result<Digest, Box<dyn Error>> {
        let position = self.host(&Body::Export);
        self.apply(position.index);
        let digest = self.snapshot.as_ref().ok_or("nothing is saved")?.digest;
        let mut reader = self.files.open(GROUP, position, &digest)?;
        let mut bytes = vec![0; reader.file_len() as usize];
        reader.read_raw(0, &mut bytes)?;
        self.files.add_to_image(&digest, 0, &bytes)?;
        self.files.finish_image(&digest)?;
        Ok(digest)
    }

    /// The process starts again from its last checkpoint; nothing above it is applied yet.
    pub(super) fn restart(&mut self) {
        let floor = floor(self.snapshot.clone());
        self.worker = Worker::new(GROUP, self.context.clone(), &floor);
    }

    /// Head of the outcome chain, and the index it is at.
    pub(super) fn chain(&self) -> (Index, Digest) {
        let status = self.worker.status();
        (status.applied, status.chain)
    }

    /// Returns true if the replica is applying entries.
    pub(super) fn is_running(&self) -> bool {
        self.worker.status().state == WorkerState::Running
    }
}

/// Builds a command. A `key` of zero means no idempotency key.
fn command(body: &'static str, key: u8) -> Command {
    Command {
        body: Bytes::from_static(body.as_bytes()),
        key: (key != 0).then_some([key; 16]),
        caller: None,
    }
}

/// The outcome of `append`, which is the whole list.
pub(super) fn list(text: &str) -> Outcome {
    Outcome::Ok(text.as_bytes().to_vec())
}
