//! A test harness for one replica, which sends tasks to the worker and collects its reports.

use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Digest, Limits, MachineSpec, Reply};
use coracle_proto::{
    Configuration, Entry, EntryKind, GroupId, Index, Instant, LogId, NodeId, Term,
};

use super::memory::{MemoryLog, MemorySnapshots};
use crate::fsm::{
    Clocks, QueryError, Reader, ReaderOptions, Worker, WorkerContext, WorkerOptions, WorkerStatus,
};
use crate::payload::{Body, encode_commands, encode_host};
use crate::task::{Answer, Command, Outcome, Progress, Report, Task, WaiterId};
use crate::{Floor, SnapshotRef};
use coracle_doubles::kv::NativeKvs;

pub(super) const GROUP: GroupId = GroupId(7);

/// A worker and its dependencies.
pub(super) struct Rig {
    pub(super) log: Arc<MemoryLog>,
    pub(super) snapshots: Arc<MemorySnapshots>,
    pub(super) machines: Arc<NativeKvs>,
    pub(super) context: WorkerContext,
    pub(super) worker: Worker,
    pub(super) reader: Reader,
    /// All reports other than answers, in order.
    pub(super) reports: Vec<Report>,
    pub(super) term: Term,
    /// The clock reading that queries use.
    pub(super) wall: u64,
    /// Whether the saver runs only when the test runs it.
    pub(super) saver_is_slow: bool,
    /// The leader's monotonic clock. If it is set, entries have the stamp of cluster version 0.5.
    pub(super) monotonic: Option<u64>,
    next_waiter: u64,
}

pub(in super::super) fn spec(config: &[(&str, &str)]) -> MachineSpec {
    MachineSpec {
        plugin: Digest([1; 32]),
        config: config
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect(),
        limits: Limits::default(),
        contract: "0.1.0".into(),
        epoch: 1,
    }
}

pub(super) fn initial() -> Configuration {
    Configuration::initial([NodeId(1), NodeId(2)])
}

pub(super) fn ok(text: &str) -> Outcome {
    Outcome::Ok(text.as_bytes().to_vec())
}

impl Rig {
    /// Returns a replica whose fsm is not created yet.
    pub(super) fn empty(options: WorkerOptions) -> Self {
        let log = Arc::new(MemoryLog::default());
        let snapshots = Arc::new(MemorySnapshots::default());
        let machines = Arc::new(NativeKvs::new());
        let context = WorkerContext {
            log: Arc::clone(&log) as _,
            snapshots: Arc::clone(&snapshots) as _,
            machines: Arc::clone(&machines) as _,
            directory: Default::default(),
            options,
        };
        let floor = Floor {
            last: LogId::default(),
            configuration: initial(),
            snapshot: None,
        };
        let worker = Worker::new(GROUP, context.clone(), &floor);
        let reader = Self::reader_of(&context, &worker);
        Self {
            log,
            snapshots,
            machines,
            context,
            worker,
            reader,
            reports: Vec::new(),
            wall: 0,
            term: 1,
            saver_is_slow: false,
            monotonic: None,
            next_waiter: 0,
        }
    }

    /// Returns a replica whose fsm is created with the given settings.
    pub(super) fn created(config: &[(&str, &str)]) -> Self {
        let mut rig = Self::empty(WorkerOptions::default());
        rig.host(Body::Create(spec(config)));
        rig
    }

    /// Returns a replica with an imaged fsm that is frozen after the given number of entries.
    pub(super) fn imaged(freeze_entries: u64, config: &[(&str, &str)]) -> Self {
        let mut rig = Self::empty(WorkerOptions {
            freeze_entries,
            layered_pages: 0,
            ..WorkerOptions::default()
        });
        rig.machines.set_imaged(true);
        rig.host(Body::Create(spec(config)));
        rig
    }

    /// Sends a task to the worker, and runs the worker.
    pub(super) fn tell(&mut self, task: Task) -> Vec<(WaiterId, Answer)> {
        self.worker.push(task);
        self.run()
    }

    fn reader_of(context: &WorkerContext, worker: &Worker) -> Reader {
        let options = ReaderOptions {
            rebuild_burst: 2,
            ..ReaderOptions::default()
        };
        Reader::new(GROUP, context.clone(), worker.published(), options)
    }

    fn next_index(&self) -> Index {
        self.log.last().max(self.status().applied) + 1
    }

    /// Appends an entry without applying it.
    pub(super) fn append(&mut self, kind: EntryKind, payload: Bytes) -> LogId {
        let payload = match self.monotonic {
            Some(monotonic) if kind == EntryKind::Normal => {
                crate::payload::stamp(&payload, monotonic)
            }
            _ => payload,
        };
        let entry = Entry {
            term: self.term,
            index: self.next_index(),
            kind,
            payload,
        };
        let id = entry.id();
        self.log.append(entry);
        id
    }

    pub(super) fn append_commands(&mut self, commands: &[(&str, Option<&str>)]) -> LogId {
        let commands: Vec<_> = commands
            .iter()
            .map(|(body, key)| command(body, *key))
            .collect();
        let index = self.next_index();
        let payload = encode_commands(1000 * index, [index as u8; 32], &commands);
        self.append(EntryKind::Normal, payload)
    }

    /// Submits one batch of commands, each with its caller.
    pub(super) fn named(&mut self, commands: &[(&str, &str)]) -> Vec<Answer> {
        let named = commands.iter().map(|(caller, body)| Command {
            caller: Some((*caller).to_owned()),
            ..command(body, None)
        });
        let named: Vec<_> = named.collect();
        let index = self.next_index();
        let payload = encode_commands(1000 * index, [index as u8; 32], &named);
        let position = self.append(EntryKind::Normal, payload);
        self.apply(position, commands.len())
    }

    pub(super) fn append_host(&mut self, entry: &Body) -> LogId {
        let index = self.next_index();
        let payload = encode_host(1000 * index, [index as u8; 32], entry);
        self.append(EntryKind::Normal, payload)
    }

    pub(super) fn waiter(&mut self) -> WaiterId {
        self.next_waiter += 1;
        WaiterId(self.next_waiter)
    }

    /// Registers waiters for an appended entry, applies the entry, and returns the answers.
    pub(super) fn apply(&mut self, position: LogId, waiters: usize) -> Vec<Answer> {
        let first = self.next_waiter;
        let waiters: Vec<_> = (0..waiters).map(|_| Some(self.waiter())).collect();
        let count = waiters.len() as u64;
        self.worker.push(Task::Expect { position, waiters });
        self.worker.push(Task::Apply {
            through: position.index,
        });
        let mut answers = self.run();
        answers.retain(|(waiter, _)| (first + 1..=first + count).contains(&waiter.0));
        answers.sort_by_key(|(waiter, _)| *waiter);
        answers.into_iter().map(|(_, answer)| answer).collect()
    }

    /// Runs until there is nothing to do; returns the answers.
    pub(super) fn run(&mut self) -> Vec<(WaiterId, Answer)> {
        let mut answers = Vec::new();
        loop {
            let (reports, more) = self.worker.run(3);
            for report in reports {
                match report {
                    Report::Answer { waiter, answer } => answers.push((waiter, answer)),
                    report => self.reports.push(report),
                }
            }
            if !self.saver_is_slow && self.worker.saver().is_due() {
                self.worker.saver().run(|| {});
            } else if !more {
                return answers;
            }
        }
    }

    /// Applies one batch of commands without idempotency keys.
    pub(super) fn commands(&mut self, commands: &[&str]) -> Vec<Answer> {
        let commands: Vec<_> = commands.iter().map(|body| (*body, None)).collect();
        self.keyed(&commands)
    }

    /// Applies one batch of commands.
    pub(super) fn keyed(&mut self, commands: &[(&str, Option<&str>)]) -> Vec<Answer> {
        let position = self.append_commands(commands);
        self.apply(position, commands.len())
    }

    /// Applies one batch of commands without idempotency keys, and returns the outcomes.
    pub(super) fn outcomes(&mut self, commands: &[&str]) -> Vec<Outcome> {
        self.commands(commands).into_iter().map(outcome).collect()
    }

    /// Applies one host entry.
    pub(super) fn host(&mut self, entry: Body) -> Answer {
        let position = self.append_host(&entry);
        self.apply(position, 1).remove(0)
    }

    /// Applies a checkpoint that must succeed.
    pub(super) fn checkpoint(&mut self) -> SnapshotRef {
        assert_eq!(outcome(self.host(Body::Checkpoint)), Outcome::Done);
        self.last_snapshot().expect("a snapshot was reported")
    }

    pub(super) fn last_snapshot(&self) -> Option<SnapshotRef> {
        self.reports.iter().rev().find_map(|report| match report {
            Report::Progress(Progress::Checkpointed(snapshot)) => Some(snapshot.clone()),
            _ => None,
        })
    }

    /// Simulates a restart from the last snapshot, and applies the rest of the log.
    pub(super) fn restart(&mut self) {
        let snapshot = self.last_snapshot();
        let floor = Floor {
            last: snapshot.as_ref().map_or(LogId::default(), |s| s.last),
            configuration: snapshot
                .as_ref()
                .map_or_else(initial, |s| s.configuration.clone()),
            snapshot,
        };
        self.log.compact(floor.last.index);
        let quarantine = self.status().quarantine();
        self.worker = Worker::new(GROUP, self.context.clone(), &floor);
        if let Some(quarantine) = quarantine {
            self.worker.resume_quarantine(quarantine);
        }
        self.reader = Self::reader_of(&self.context, &self.worker);
        let through = self.log.last();
        self.worker.push(Task::Apply { through });
        self.run();
    }

    /// Returns another replica with the same log and applied index.
    pub(super) fn twin(&self) -> Self {
        let mut twin = Self::empty(self.context.options);
        let entries = self
            .context
            .log
            .entries(GROUP, 1, self.log.last(), usize::MAX);
        for entry in entries.expect("nothing is compacted") {
            twin.log.append(entry);
        }
        let through = twin.log.last();
        twin.worker.push(Task::Apply { through });
        twin.run();
        twin
    }

    /// Returns the status without the per-process counters.
    pub(super) fn status(&self) -> WorkerStatus {
        WorkerStatus {
            totals: Default::default(),
            ..self.worker.status()
        }
    }

    pub(super) fn query(&mut self, request: &str) -> Result<(Index, Reply), QueryError> {
        self.query_at(Instant(0), 0, request)
    }

    pub(super) fn query_at(
        &mut self,
        now: Instant,
        min_index: Index,
        request: &str,
    ) -> Result<(Index, Reply), QueryError> {
        let now = Clocks {
            monotonic: now,
            wall: self.wall,
        };
        self.reader
            .query(now, [0; 32], min_index, request.as_bytes(), None)
    }

    /// Runs a query that must succeed, and returns its result.
    pub(super) fn ask(&mut self, request: &str) -> String {
        match self.query(request).expect("the query works").1 {
            Reply::Ok(bytes) | Reply::Refused(bytes) => {
                String::from_utf8(bytes.into()).expect("text")
            }
        }
    }

    /// Returns the call history of the live instance. A query does not change a native machine.
    pub(super) fn history(&mut self) -> String {
        let applier = self.worker.applier();
        applier.guest_mut().wake();
        applier.rebuild_instance().expect("can be rebuilt");
        let environment = coracle_contract::Environment {
            index: 0,
            time: 0,
            seed: [0; 32],
        };
        let live = applier.guest_mut().live_mut().expect("it runs");
        match live.query(&environment, b"history", None).expect("works") {
            Reply::Ok(bytes) | Reply::Refused(bytes) => {
                String::from_utf8(bytes.into()).expect("text")
            }
        }
    }

    pub(super) fn take_reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }
}

pub(super) fn command(body: &str, key: Option<&str>) -> Command {
    let key = key.map(|text| {
        let mut key = [0; 16];
        key[..text.len()].copy_from_slice(text.as_bytes());
        key
    });
    Command {
        body: Bytes::copy_from_slice(body.as_bytes()),
        key,
        caller: None,
    }
}

pub(super) fn outcome(answer: Answer) -> Outcome {
    match answer {
        Answer::Applied { outcome, .. } => outcome,
        other => panic!("not applied: {other:?}"),
    }
}
