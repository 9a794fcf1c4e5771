//! A replica without a cluster: it applies a log that somebody has at hand, by the same rules as every other.
//! Nothing that a guest can see, and no verdict, differs from what a cluster makes of the same log.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use coracle_contract::{Digest, Environment, Machines};
use coracle_proto::{Configuration, Entry, EntryKind, GroupId, Index, LogId};

use super::history::{Stop, Trouble, decode};
use super::options::{WorkerContext, WorkerOptions};
use super::state_file::read_header;
use super::status::WorkerStatus;
use super::worker::Worker;
use crate::directory::DirectoryHandle;
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Progress, Report, Task, WaiterId};
use crate::{Floor, LogError, LogReader, SnapshotRef, SnapshotStore};

/// A replica that is fed by hand. Its calls need the stack that those of its machines need.
#[derive(Debug)]
pub struct Solo {
    worker: Worker,
    log: Arc<Given>,
    /// The last entry that was applied.
    last: LogId,
}

/// What became of one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The entry.
    pub entry: Entry,
    /// One answer for each of its commands, or one for an entry of the host.
    pub answers: Vec<Answer>,
}

/// Why a replica cannot go on. Everything that a guest does to a command is an [`Answer`] instead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SoloError {
    /// The guest cannot begin with this state.
    #[error("{0}")]
    Guest(String),
    /// This machine, or the files that it was given, are at fault.
    #[error("{0}")]
    Host(String),
}

/// The entries so far.
#[derive(Debug, Default)]
struct Given(Mutex<Vec<Entry>>);

impl Solo {
    /// Begins with a snapshot that the store has, or with nothing.
    ///
    /// # Errors
    /// [`SoloError::Guest`] if the state machine cannot restore it.
    pub fn begin(
        group: GroupId,
        machines: Arc<dyn Machines>,
        snapshots: Arc<dyn SnapshotStore>,
        snapshot: Option<SnapshotRef>,
    ) -> Result<Self, SoloError> {
        let log = Arc::new(Given::default());
        let last = snapshot.as_ref().map_or(LogId::default(), |it| it.last);
        let context = WorkerContext {
            log: Arc::clone(&log) as _,
            snapshots,
            machines,
            directory: DirectoryHandle::default(),
            options: WorkerOptions::default(),
        };
        let floor = Floor {
            snapshot,
            ..Floor::first(0, Configuration::default())
        };
        let mut worker = Worker::new(group, context, &floor);
        worker.look_around()?;
        if let Err(trouble) = worker.revive() {
            // The image is of another plugin. An export has the logical form beside it.
            let snapshot = worker.snapshot.as_ref();
            let header = snapshot.map(|it| read_header(&worker.context, group, it));
            match (header.transpose()?, &mut worker.origin) {
                (Some((header, _)), Some(origin)) if origin.is_image && header.has_state() => {
                    origin.is_image = false;
                }
                _ => return Err(trouble.into()),
            }
            worker.revive()?;
        }
        Ok(Self { worker, log, last })
    }

    /// Adds committed entries. They follow those before them, or the snapshot. If there is neither, the log begins with them.
    pub fn commit(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let mut given = self.log.entries();
        let is_blank = given.is_empty() && self.last == LogId::default();
        given.extend(entries);
        if let Some(first) = given.first().filter(|_| is_blank) {
            let floor = Floor::first(first.index.saturating_sub(1), Configuration::default());
            self.worker = Worker::new(self.worker.group, self.worker.context.clone(), &floor);
        }
        let through = given.last().map_or(0, |last| last.index);
        drop(given);
        self.worker.push(Task::Apply { through });
    }

    /// Applies the next entry; none if all are applied.
    ///
    /// # Errors
    /// If it cannot go on there.
    pub fn step(&mut self) -> Result<Option<Applied>, SoloError> {
        let next = self.worker.applied + 1;
        if next > self.worker.commit {
            return Ok(None);
        }
        self.worker.look_around()?;
        let Some(entry) = self.log.get(next) else {
            return Err(SoloError::Host(format!("entry {next} is missing")));
        };
        let proposals = proposals(&entry)?;
        let waiters = (0..proposals.len()).map(|ordinal| Some(WaiterId(ordinal as u64)));
        let (position, waiters) = (entry.id(), waiters.collect());
        self.worker.push(Task::Expect { position, waiters });
        self.worker.apply_up_to(next)?;
        self.worker.save_until(0)?;
        self.worker.publish();
        self.last = position;
        let mut answers = Vec::new();
        for report in std::mem::take(&mut self.worker.reports) {
            match report {
                Report::Answer { waiter, answer } => {
                    answers.extend(for_each_command(answer, proposals[waiter.0 as usize]));
                }
                Report::Progress(Progress::Checkpointed(newest)) => self.forget_before(newest)?,
                _ => {}
            }
        }
        Ok(Some(Applied { entry, answers }))
    }

    /// Saves the logical form of the state as it is now, and goes on from what was saved, as after any checkpoint.
    ///
    /// # Errors
    /// [`SoloError::Guest`] if the state machine cannot do that, or not restore what it saved.
    pub fn save(&mut self) -> Result<SnapshotRef, SoloError> {
        let worker = &mut self.worker;
        let Some(spec) = worker.origin.as_ref().map(|origin| origin.spec.clone()) else {
            return Err(SoloError::Host("no state machine runs".into()));
        };
        let checkpoint = Entry {
            term: self.last.term,
            index: self.last.index,
            kind: EntryKind::Normal,
            payload: Bytes::new(),
        };
        let environment = Environment {
            index: worker.applied,
            time: worker.time,
            seed: [0; 32],
        };
        // No entry of the log asked for it: what is suspended stays so.
        let failures = worker.failures;
        worker.try_checkpoint(&checkpoint, &environment, &spec)?;
        worker.failures = failures;
        let saved = worker.snapshot.clone();
        saved.ok_or_else(|| SoloError::Host("nothing was saved".into()))
    }

    /// What it would say if chains were compared at this index, which must be a recent one.
    pub fn head_at(&self, index: Index) -> Option<Digest> {
        self.worker.published().testimony(index)?.head
    }

    /// A picture of it.
    pub fn status(&self) -> WorkerStatus {
        self.worker.status()
    }

    fn forget_before(&self, newest: SnapshotRef) -> Result<(), Stop> {
        let snapshots = &self.worker.context.snapshots;
        Ok(snapshots.retain(self.worker.group, &[newest], 0)?)
    }
}

/// How many commands each proposal in the entry has.
fn proposals(entry: &Entry) -> Result<Vec<usize>, Stop> {
    if entry.kind != EntryKind::Normal {
        return Ok(Vec::new());
    }
    let Body::Commands(batch) = decode(entry)?.body else {
        return Ok(vec![1]);
    };
    let begun = |ordinal| match batch.run_of(ordinal) {
        Some(run) => (run.ordinals.start == ordinal).then(|| run.ordinals.len()),
        None => Some(1),
    };
    Ok((0..batch.len()).filter_map(begun).collect())
}

fn for_each_command(answer: Answer, commands: usize) -> Vec<Answer> {
    let mut answers = match answer {
        Answer::Run { answers, .. } => answers,
        answer => vec![answer; commands],
    };
    answers.resize(commands, Answer::NotApplied(NotApplied::OutOfOrder));
    for answer in &mut answers {
        // It is no part of the outcome: two builds fail in the same way at different lines.
        if let Answer::Applied { detail, .. } = answer {
            *detail = None;
        }
    }
    answers
}

impl Given {
    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, index: Index) -> Option<Entry> {
        let entries = self.entries();
        let at = entries.binary_search_by_key(&index, |entry| entry.index);
        at.ok().map(|at| entries[at].clone())
    }
}

impl LogReader for Given {
    fn entries(
        &self,
        group: GroupId,
        from: Index,
        through: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let entries = self.entries();
        let gone = LogError::Compacted { group, index: from };
        let at = entries.binary_search_by_key(&from, |entry| entry.index);
        let wanted = entries[at.map_err(|_| gone)?..].iter();
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let first = entry.index == from;
            bytes += entry.payload.len();
            entry.index <= through && (first || bytes <= max_bytes)
        };
        Ok(wanted.take_while(fits).cloned().collect())
    }
}

impl From<Stop> for SoloError {
    fn from(stop: Stop) -> Self {
        Self::Host(stop.to_string())
    }
}

impl From<Trouble> for SoloError {
    fn from(trouble: Trouble) -> Self {
        match trouble {
            Trouble::Stop(stop) => stop.into(),
            Trouble::Guest(failure) => Self::Guest(match failure.class {
                Some(class) => format!("{} failed: {class}: {}", failure.step, failure.detail),
                None => format!("{} refused: {}", failure.step, failure.detail),
            }),
        }
    }
}
