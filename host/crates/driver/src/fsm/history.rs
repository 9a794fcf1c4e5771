//! Where an instance comes from and how to get there again.

use std::io;
use std::sync::Arc;

use coracle_contract::{
    Digest, Environment, Explanation, FailureClass, Fault, Image, Machine, MachineSpec, printable,
};
use coracle_proto::{Entry, EntryKind, GroupId, Index};

use super::frozen::Frozen;
use super::header::SnapshotHeader;
use super::image_file::PageSource;
use super::options::{MAX_MESSAGE_BYTES, READ_BYTES, WorkerContext};
use super::saver::Past;
use super::state_file::StateSource;
use super::verdict::{Detour, Detours};
use crate::payload::{self, Batch, Body, Payload};
use crate::task::Step;
use crate::{LogError, SnapshotError, SnapshotReader, SnapshotRef};

/// How a history begins. The rest of it are the entries above `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Origin {
    /// What runs.
    pub(super) spec: MachineSpec,
    /// What `init` or `restore` sees.
    pub(super) environment: Environment,
    /// What is restored; `None`: `init`.
    pub(super) snapshot: Option<SnapshotRef>,
    /// The image in that is loaded instead.
    pub(super) is_image: bool,
    /// The entry after which the tail begins.
    pub(super) from: Index,
    /// Time of the group as of `from`.
    pub(super) time: u64,
    /// How often the worker had begun again before: the same beginning has another history then.
    pub(super) returns: u32,
}

/// A running instance and how far it has come.
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) machine: Box<dyn Machine>,
    pub(super) at: Index,
    pub(super) time: u64,
    /// Fuel it had used when it was last asked.
    pub(super) fuel: u64,
}

/// Why something did not happen.
#[derive(Debug)]
pub(super) enum Trouble {
    /// The guest's doing: the same on every replica.
    Guest(GuestFailure),
    /// This node's.
    Stop(Stop),
}

/// A failed call to the guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GuestFailure {
    pub(super) step: Step,
    /// `None`: the guest returned an error of its own.
    pub(super) class: Option<FailureClass>,
    /// The guest's own error.
    pub(super) message: Vec<u8>,
    /// For people.
    pub(super) detail: Explanation,
}

/// Why this replica cannot go on now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Stop {
    /// Until this plugin is here.
    #[error("plugin {0} is missing")]
    PluginMissing(Digest),
    /// Entries or a snapshot file are gone or damaged: another snapshot must come.
    #[error("{0}")]
    Gone(String),
    /// Until this image is here, or a newer snapshot.
    #[error("{1}")]
    ImageMissing(Digest, String),
    /// Until there is room on the disk.
    #[error("{0}")]
    NoRoom(String),
    /// This host could not give the state machine what it asked for. The instance is lost, and made again
    /// when there is room.
    #[error("{0}")]
    Starved(String),
    /// Until another build of the host takes over: this one does not know the machine's rules.
    #[error("{0}")]
    Unsupported(String),
    /// For good.
    #[error("{0}")]
    Host(String),
    /// For good, and with it the node: its log is damaged.
    #[error("{0}")]
    Log(String),
}

impl Trouble {
    pub(super) fn of(step: Step, fault: Fault) -> Self {
        match fault {
            Fault::Refused(mut message) => {
                message.truncate(MAX_MESSAGE_BYTES);
                Self::Guest(GuestFailure {
                    step,
                    class: None,
                    detail: (&*printable(&String::from_utf8_lossy(&message))).into(),
                    message,
                })
            }
            Fault::Failed { class, detail } => Self::Guest(GuestFailure {
                step,
                class: Some(class),
                message: Vec::new(),
                detail,
            }),
            Fault::Unsupported(reason) => Self::Stop(Stop::Unsupported(reason)),
            Fault::NoRoom(reason) => Self::Stop(Stop::Starved(reason)),
            Fault::Host(reason) => Self::Stop(Stop::Host(format!("{step}: {reason}"))),
        }
    }

    /// In a place where the guest has done the same before and cannot fail now.
    pub(super) fn unexpected(self, at: Index) -> Stop {
        match self {
            Self::Stop(stop) => stop,
            Self::Guest(failure) => Stop::Host(format!(
                "rebuild at index {at} differs: {} failed: {} {:?}",
                failure.step, failure.detail, failure.class
            )),
        }
    }
}

impl From<Stop> for Trouble {
    fn from(stop: Stop) -> Self {
        Self::Stop(stop)
    }
}

impl From<LogError> for Stop {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Compacted { .. } => Self::Gone(error.to_string()),
            error => Self::Log(error.to_string()),
        }
    }
}

impl From<SnapshotError> for Stop {
    fn from(error: SnapshotError) -> Self {
        match &error {
            SnapshotError::Missing { .. } | SnapshotError::Damaged { .. } => {
                Self::Gone(error.to_string())
            }
            SnapshotError::Io { source, .. } if is_full(source) => Self::NoRoom(error.to_string()),
            SnapshotError::Io { .. } => Self::Host(error.to_string()),
        }
    }
}

/// What an instance was made of.
#[derive(Debug)]
pub(super) enum Made {
    ByInit,
    /// The logical form with this digest.
    Restored(Digest),
    Loaded(Frozen, Past),
}

/// Loads the image of a file that is open.
pub(super) fn load(
    context: &WorkerContext,
    spec: &MachineSpec,
    outline: &[u8],
    reader: &mut dyn SnapshotReader,
) -> Result<Result<Arc<dyn Image>, Trouble>, SnapshotError> {
    let mut pages = PageSource::new(reader);
    let image = context.machines.load(spec, outline, &mut pages);
    let image = image.map_err(|fault| Trouble::of(Step::Restore, fault));
    pages.failed.map_or(Ok(image), Err)
}

impl Origin {
    /// The beginning with a snapshot.
    pub(super) fn of(header: SnapshotHeader, snapshot: SnapshotRef, returns: u32) -> Self {
        Self {
            spec: header.spec,
            environment: header.environment,
            from: snapshot.last.index,
            snapshot: Some(snapshot),
            is_image: header.image.is_some(),
            time: header.environment.time,
            returns,
        }
    }

    /// A fresh instance.
    pub(super) fn start(
        &self,
        context: &WorkerContext,
        group: GroupId,
        slack: bool,
    ) -> Result<(Instance, Made), Trouble> {
        let plugin = self.spec.plugin;
        if !context.machines.has(&plugin) {
            return Err(Stop::PluginMissing(plugin).into());
        }
        let mut source = match &self.snapshot {
            Some(snapshot) if self.is_image => return self.load(context, group, snapshot, slack),
            Some(snapshot) => Some(StateSource::open(context, group, snapshot)?),
            None => None,
        };
        let step = match source.is_some() {
            true => Step::Restore,
            false => Step::Init,
        };
        let started = context.machines.start(
            &self.spec,
            &self.environment,
            source.as_mut().map(|source| source as _),
            slack,
        );
        // What the guest made of a file that could not be read says nothing.
        if let Some(error) = source.as_mut().and_then(|source| source.failed.take()) {
            return Err(Stop::from(error).into());
        }
        let machine = started.map_err(|fault| Trouble::of(step, fault))?;
        let digest = source.map(StateSource::finish).transpose()?;
        let instance = Instance {
            machine,
            at: self.from,
            time: self.time,
            fuel: 0,
        };
        Ok((instance, digest.map_or(Made::ByInit, Made::Restored)))
    }

    fn load(
        &self,
        context: &WorkerContext,
        group: GroupId,
        snapshot: &SnapshotRef,
        slack: bool,
    ) -> Result<(Instance, Made), Trouble> {
        let opened = context
            .snapshots
            .open(group, snapshot.last, &snapshot.digest);
        let mut reader = opened.map_err(Stop::from)?;
        let summary = SnapshotHeader::decode(reader.header())
            .ok()
            .and_then(|it| it.image);
        let no_image = || Stop::Gone(format!("snapshot {} has no image", snapshot.last));
        let summary = summary.ok_or_else(no_image)?;
        let image = load(context, &self.spec, &summary.outline, reader.as_mut());
        let frozen = Frozen {
            image: image.map_err(Stop::from)??,
            at: self.from,
            time: self.time,
        };
        let instance = frozen.fork(context, &self.spec, slack)?;
        let past = Past::loaded(snapshot, &summary, &*frozen.image);
        Ok((instance, Made::Loaded(frozen, past)))
    }
}

impl Instance {
    /// Repeats the entries after `at` up to `through`, with the verdicts of the first time.
    pub(super) fn replay(
        &mut self,
        context: &WorkerContext,
        group: GroupId,
        through: Index,
        detours: &Detours,
    ) -> Result<(), Trouble> {
        while self.at < through {
            for entry in &read(context, group, self.at + 1, through)? {
                self.repeat(entry, detours.get(&entry.index))?;
            }
        }
        Ok(())
    }

    fn repeat(&mut self, entry: &Entry, detour: Option<&Detour>) -> Result<(), Trouble> {
        if entry.kind == EntryKind::Normal {
            let payload = decode(entry)?;
            let environment = environment(entry.index, &payload, self.time);
            self.time = environment.time;
            if let Body::Commands(batch) = &payload.body {
                self.repeat_batch(&environment, batch, detour)?;
            }
        }
        self.at = entry.index;
        Ok(())
    }

    fn repeat_batch(
        &mut self,
        environment: &Environment,
        batch: &Batch,
        detour: Option<&Detour>,
    ) -> Result<(), Trouble> {
        let asks_caller = self.machine.asks_caller();
        let as_it_was = Detour::default();
        let detour = match detour {
            None if !asks_caller => return self.call(environment, batch.frame()),
            detour => detour.unwrap_or(&as_it_was),
        };
        let ordinals: Vec<_> = (0..batch.len())
            .filter(|ordinal| detour.left_out.binary_search(ordinal).is_err())
            .collect();
        if detour.one_by_one || asks_caller {
            return ordinals.iter().try_for_each(|&ordinal| {
                self.machine.set_caller(batch.caller(ordinal));
                self.call(environment, &batch.frame_of(&[ordinal]))
            });
        }
        if ordinals.is_empty() {
            return Ok(());
        }
        self.call(environment, &batch.frame_of(&ordinals))
    }

    fn call(&mut self, environment: &Environment, frame: &[u8]) -> Result<(), Trouble> {
        match self.machine.apply(environment, frame) {
            Ok(_) => Ok(()),
            Err(fault) => Err(Trouble::of(Step::Apply, fault)),
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

/// Committed entries from `from` on, as many of them as are read at once; at least one.
pub(super) fn read(
    context: &WorkerContext,
    group: GroupId,
    from: Index,
    through: Index,
) -> Result<Vec<Entry>, Stop> {
    let entries = context.log.entries(group, from, through, READ_BYTES)?;
    match entries.is_empty() {
        true => Err(LogError::Compacted { group, index: from }.into()),
        false => Ok(entries),
    }
}

/// Decodes an entry of kind `Normal`.
pub(super) fn decode(entry: &Entry) -> Result<Payload, Stop> {
    payload::decode(&entry.payload)
        .map_err(|error| Stop::Host(format!("entry {}: {error}", entry.index)))
}

/// What a call for this entry sees: whatever a leader stamped, time goes back only if an operator says so.
pub(super) fn environment(index: Index, payload: &Payload, last_time: u64) -> Environment {
    Environment {
        index,
        time: match payload.body {
            Body::Rewind => payload.time,
            _ => payload.time.max(last_time),
        },
        seed: payload.seed,
    }
}
