//! A standalone replica that applies a given log without a cluster. The guest's inputs and all verdicts are the same as
//! in a cluster.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. A *portable snapshot* is the state as serialized by the plugin itself. A *verdict* is
//! the replicated result of a command: its outcome, or the reason why it did not run. A *guest* is a running instance
//! of a plugin.

use std::sync::{Arc, Mutex, MutexGuard};

use coracle_contract::rows::Rows;
use coracle_contract::{Digest, Machines};
use coracle_proto::{Configuration, Entry, EntryKind, GroupId, Index, LogId};

use super::applier::Applier;
use super::base::Base;
use super::effects::Change;
use super::entries::decode;
use super::lock::locked;
use super::options::{WorkerContext, WorkerOptions};
use super::outbox::Outbox;
use super::saver::Saver;
use super::state_file::read_header;
use super::status::WorkerStatus;
use super::stop::{StepError, StopReason};
use crate::directory::DirectoryHandle;
use crate::links::LinkView;
use crate::payload::Body;
use crate::task::{Answer, NotApplied, Progress, Report, WaiterId};
use crate::{Floor, LogError, LogReader, SnapshotRef, SnapshotStore};

/// A replica whose caller supplies the entries. The thread's stack must be large enough for guest calls.
#[derive(Debug)]
pub struct Solo {
    group: GroupId,
    applier: Applier,
    outbox: Outbox,
    log: Arc<SuppliedLog>,
    /// The last entry that was applied.
    last: LogId,
}

/// The result of one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The entry.
    pub entry: Entry,
    /// One answer per command, or one for a host entry. The results of timers are reported as [`Change`]s.
    pub answers: Vec<Answer>,
}

/// An error that stops a standalone replica. A command's failure is an [`Answer`] instead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SoloError {
    /// The guest cannot begin with this state.
    #[error("{0}")]
    Guest(String),
    /// The host or the supplied files are at fault.
    #[error("{0}")]
    Host(String),
}

/// An in-memory log of the supplied entries.
#[derive(Debug, Default)]
struct SuppliedLog(Mutex<Vec<Entry>>);

impl Solo {
    /// Creates a replica from `snapshot`, which must be in `snapshots`, or an empty replica if it is `None`.
    ///
    /// # Errors
    /// [`SoloError::Guest`] if the state machine cannot restore it.
    pub fn begin(
        group: GroupId,
        machines: Arc<dyn Machines>,
        snapshots: Arc<dyn SnapshotStore>,
        snapshot: Option<SnapshotRef>,
    ) -> Result<Self, SoloError> {
        let log = Arc::new(SuppliedLog::default());
        let last = snapshot
            .as_ref()
            .map_or(LogId::default(), |snapshot| snapshot.last);
        let context = WorkerContext {
            log: Arc::clone(&log) as _,
            snapshots,
            machines,
            directory: DirectoryHandle::default(),
            options: WorkerOptions::default(),
        };
        let mut solo = Self {
            group,
            applier: applier_after(0, group, context),
            outbox: Outbox::default(),
            log,
            last,
        };
        if let Some(snapshot) = snapshot {
            solo.restore(&snapshot)?;
            solo.applier.adapt_host_state().map_err(StepError::Guest)?;
        }
        Ok(solo)
    }

    fn restore(&mut self, snapshot: &SnapshotRef) -> Result<(), StepError> {
        self.applier.install(snapshot.clone(), &mut self.outbox)?;
        let Err(error) = self.applier.rebuild_instance() else {
            return Ok(());
        };
        // The image belongs to another plugin. An export also has a portable snapshot, so try that.
        let (header, _) = read_header(self.applier.context(), self.group, snapshot)?;
        if !header.image.as_ref().is_some_and(|image| image.has_state) {
            return Err(error);
        }
        self.applier.guest_mut().rebase(Base {
            is_image: false,
            ..Base::of(&header, snapshot)
        });
        self.applier.rebuild_instance()
    }

    /// Appends committed entries, which must follow the previous entries or the snapshot, if there are any.
    pub fn commit(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let mut supplied = self.log.entries();
        let is_blank = supplied.is_empty() && self.last == LogId::default();
        supplied.extend(entries);
        if let Some(first) = supplied.first().filter(|_| is_blank) {
            let context = self.applier.context().clone();
            self.applier = applier_after(first.index.saturating_sub(1), self.group, context);
        }
        let through = supplied.last().map_or(0, |last| last.index);
        drop(supplied);
        self.applier.commit_through(through);
    }

    /// Applies the next entry, or returns `None` if all are applied.
    ///
    /// # Errors
    /// Fails if the replica cannot apply the entry.
    pub fn step(&mut self) -> Result<Option<Applied>, SoloError> {
        let (applier, outbox) = (&mut self.applier, &mut self.outbox);
        let next = applier.applied() + 1;
        if next > applier.lookahead().commit() {
            return Ok(None);
        }
        applier.look_ahead(outbox)?;
        let Some(entry) = self.log.get(next) else {
            return Err(SoloError::Host(format!("entry {next} is missing")));
        };
        let proposals = proposals(&entry)?;
        let waiters = (0..proposals.len()).map(|ordinal| Some(WaiterId(ordinal as u64)));
        let (position, waiters) = (entry.id(), waiters.collect());
        outbox.expect(position, waiters, applier.applied());
        applier.apply_up_to(next, outbox)?;
        applier.save_all(outbox)?;
        applier.publish(applier.state());
        self.last = position;
        let mut answers = Vec::new();
        for report in self.outbox.take() {
            match report {
                Report::Answer { waiter, answer } => {
                    answers.extend(expand_answer(answer, proposals[waiter.0 as usize]));
                }
                Report::Progress(Progress::Checkpointed(newest)) => {
                    self.delete_older_snapshots(newest)?
                }
                _ => {}
            }
        }
        Ok(Some(Applied { entry, answers }))
    }

    /// Takes the last entry's changes to timers and events.
    pub fn take_changes(&mut self) -> Vec<Change> {
        self.applier.take_changes()
    }

    /// Saves a portable snapshot of the current state and restarts from it, as in a checkpoint.
    ///
    /// # Errors
    /// Returns [`SoloError::Guest`] if the machine cannot save its state or restore it again.
    pub fn save(&mut self) -> Result<SnapshotRef, SoloError> {
        let Some(spec) = self.applier.replicated().spec().cloned() else {
            return Err(SoloError::Host("the state machine is not running".into()));
        };
        self.applier.save(self.last, &spec, &mut self.outbox)?;
        let saved = self.applier.snapshots().newest().cloned();
        saved.ok_or_else(|| SoloError::Host("no snapshot was saved".into()))
    }

    /// Returns the chain head at `index`, which must be recent.
    pub fn head_at(&self, index: Index) -> Option<Digest> {
        self.applier.guest().published().testimony(index)?.head
    }

    /// Returns the current links, if the fsm is running.
    pub fn links(&self) -> Option<Arc<LinkView>> {
        self.applier.guest().published().links()
    }

    /// Returns the current rows.
    pub fn rows(&self) -> Rows {
        self.applier.guest().rows().cloned().unwrap_or_default()
    }

    /// Returns the replica's status.
    pub fn status(&self) -> WorkerStatus {
        self.applier.status(self.applier.state())
    }

    pub(super) fn applier(&mut self) -> &mut Applier {
        &mut self.applier
    }

    /// Appends and applies `entry`, then drops the entries that are no longer needed to rebuild the instance.
    pub(super) fn pass(&mut self, entry: Entry, is_skipped: bool) -> Result<(), SoloError> {
        let index = entry.index;
        self.commit([entry]);
        // Suppress this entry's log output, which the real fsm has already shown.
        self.applier.guest_mut().repeat_through(index);
        if is_skipped {
            self.applier.skip_next();
        }
        self.step()?;
        self.applier.guest_mut().forget_call_records();
        let (mut supplied, after) = (self.log.entries(), self.applier.guest().rebuilds_after());
        let unneeded = supplied.partition_point(|entry| entry.index <= after);
        supplied.drain(..unneeded);
        Ok(())
    }

    fn delete_older_snapshots(&self, newest: SnapshotRef) -> Result<(), StopReason> {
        let snapshots = &self.applier.context().snapshots;
        Ok(snapshots.retain(self.group, &[newest], 0)?)
    }
}

/// Creates an applier for a log whose first entry follows the index `base`.
fn applier_after(base: Index, group: GroupId, context: WorkerContext) -> Applier {
    let floor = Floor::first(base, Configuration::default());
    Applier::new(group, context, &floor, Saver::new())
}

/// How many commands each proposal in the entry has.
fn proposals(entry: &Entry) -> Result<Vec<usize>, StopReason> {
    if entry.kind != EntryKind::Normal {
        return Ok(Vec::new());
    }
    let batch = match decode(entry)?.body {
        Body::Commands(batch) => batch,
        Body::Timers { .. } | Body::OrderedTimers { .. } => return Ok(Vec::new()),
        _ => return Ok(vec![1]),
    };
    let proposal_size_at = |ordinal| match batch.run_of(ordinal) {
        Some(run) => (run.ordinals.start == ordinal).then(|| run.ordinals.len()),
        None => Some(1),
    };
    Ok((0..batch.len()).filter_map(proposal_size_at).collect())
}

/// Expands the answer to a proposal into one answer per command.
fn expand_answer(answer: Answer, commands: usize) -> Vec<Answer> {
    let mut answers = match answer {
        Answer::Run { answers, .. } => answers,
        answer => vec![answer; commands],
    };
    answers.resize(commands, Answer::NotApplied(NotApplied::OutOfOrder));
    for answer in &mut answers {
        // Details are not part of the outcome: two builds can fail identically at different lines.
        if let Answer::Applied { detail, .. } = answer {
            *detail = None;
        }
    }
    answers
}

impl SuppliedLog {
    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        locked(&self.0)
    }

    fn get(&self, index: Index) -> Option<Entry> {
        let entries = self.entries();
        let at = entries.binary_search_by_key(&index, |entry| entry.index);
        at.ok().map(|at| entries[at].clone())
    }
}

impl LogReader for SuppliedLog {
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

impl From<StopReason> for SoloError {
    fn from(stop: StopReason) -> Self {
        Self::Host(stop.to_string())
    }
}

impl From<StepError> for SoloError {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Stop(stop) => stop.into(),
            StepError::Guest(failure) => Self::Guest(match failure.class {
                Some(class) => format!("{} failed: {class}: {}", failure.step, failure.detail),
                None => format!("{} refused: {}", failure.step, failure.detail),
            }),
        }
    }
}
