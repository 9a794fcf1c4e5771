//! Reads the log and the snapshots of 461fb13, and writes them as a new log and new files.
//!
//! 461fb13 is Coracle's first release, which is named by its commit. The *cluster directory* is the cluster's metadata
//! (nodes, fsms, tenants and tokens), replicated by Raft group 0. A log's *floor* is its last compacted entry.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::{Digest, MachineSpec};
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::payload::{self, Body};
use coracle_driver::task::Command;
use coracle_driver::{
    Disk, Floor, Log as _, LogReader as _, Recovered, RecoveredGroup, Section, SnapshotError,
    SnapshotRef, SnapshotStore as _, Write, WriteKind,
};
use coracle_log::{Options, OtherFormat, Overlay, Reader, SnapshotFiles, Store};
use coracle_proto::{Configuration, Entry, EntryKind, GroupId, Index, LogId};
use tracing::warn;

use super::directory::OldDirectory;
use super::encoding::{self, OldState};
use super::saved::{self, Translated};
use super::{Migrated, MigrationError, OLD_LOG_FORMAT};
use crate::server::SNAPSHOTS;

/// The batch size for reading and writing entries.
const BATCH_BYTES: usize = 4 << 20;

/// The maximum number of writes per commit.
const BATCH_WRITES: usize = 16_384;

/// A directory of 461fb13, open to be read.
#[derive(Debug)]
pub(super) struct OldLog {
    store: Store,
    reader: Reader,
    recovered: Recovered,
    files: SnapshotFiles,
}

/// The log that is being written.
struct NewLog {
    store: Store,
    files: SnapshotFiles,
    pending_writes: Vec<Write>,
    bytes: usize,
}

/// The state of group 0 during replay.
struct DirectoryReplay {
    directory: OldDirectory,
    /// The directory's specification, or `None` before its creation entry.
    spec: Option<MachineSpec>,
    last: LogId,
    time: u64,
}

impl OldLog {
    /// Opens the old log, verifying every row and the anchor.
    pub(super) fn open(disk: &Arc<dyn Disk>, options: &Options) -> Result<Self, MigrationError> {
        let format = OtherFormat {
            number: OLD_LOG_FORMAT,
            state: encoding::state_record,
        };
        let options = Options {
            journal_bytes: 0,
            ..without_reserves(options)
        };
        let (store, reader, recovered) = Store::read_as(Arc::clone(disk), options, format)?;
        let overlay = Arc::new(Overlay::new(Arc::clone(disk)));
        Ok(Self {
            store,
            reader,
            recovered,
            files: SnapshotFiles::open(overlay, Path::new(SNAPSHOTS))?,
        })
    }

    /// Writes a log into the empty data directory `root`, and the snapshots into a directory of a disk.
    pub(super) fn rewrite(
        &self,
        root: Arc<dyn Disk>,
        (disk, snapshots): (&Arc<dyn Disk>, &Path),
        options: &Options,
    ) -> Result<Migrated, MigrationError> {
        let mut new = NewLog {
            store: Store::open(root, without_reserves(options))?.0,
            files: SnapshotFiles::open(Arc::clone(disk), snapshots)?,
            pending_writes: Vec::new(),
            bytes: 0,
        };
        for (&group, &born) in &self.recovered.removed {
            let floor = floor_without_snapshot(LogId::default(), Configuration::default());
            new.write(group, WriteKind::Host { floor, born })?;
            new.write(group, WriteKind::Remove)?;
        }
        for (&group, found) in &self.recovered.groups {
            match group {
                GroupId::SYSTEM => self.migrate_directory(found, &mut new, options.accept_loss)?,
                _ => self.migrate_fsm(group, found, &mut new)?,
            }
        }
        // A replica must be durable before its applied hint is written.
        new.flush()?;
        for (&group, found) in &self.recovered.groups {
            let index = found.applied;
            new.write(group, WriteKind::Applied { index })?;
        }
        new.flush()?;
        new.store.close()?;
        let loss = self.store.loss().map(str::to_owned);
        Ok(Migrated { loss })
    }

    fn migrate_fsm(
        &self,
        group: GroupId,
        found: &RecoveredGroup,
        new: &mut NewLog,
    ) -> Result<(), MigrationError> {
        let mut floor = found.floor.clone();
        for file in self.files.list(group)? {
            match self.migrate_snapshot(group, file.last, &file.digest, &new.files) {
                Ok(written) => {
                    let named = floor.snapshot.as_mut();
                    if let Some(named) = named.filter(|snapshot| snapshot.digest == file.digest) {
                        (named.digest, named.plugin) = (written.digest, written.plugin);
                    }
                }
                Err(error @ SnapshotError::Io { .. }) => return Err(error.into()),
                // If the floor refers to this snapshot, the replica fetches one from a peer, as it would have before.
                Err(error) => warn!(%error, "skipping an unreadable snapshot during migration"),
            }
        }
        let from = floor.last.index + 1;
        new.create_replica(group, found, floor)?;
        self.for_each_entry(group, from, found.initial.last, |entry| {
            new.append(group, with_current_spec(entry))
        })
    }

    fn migrate_snapshot(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
        to: &SnapshotFiles,
    ) -> Result<SnapshotRef, SnapshotError> {
        let mut old = self.open_translated(group, last, digest)?;
        let header = old.header.clone();
        let writer = to.create(group, last, &header.encode())?;
        Ok(header.reference(saved::copy(&mut old, writer)?))
    }

    fn open_translated(
        &self,
        group: GroupId,
        last: LogId,
        digest: &Digest,
    ) -> Result<Translated, SnapshotError> {
        let reader = self.files.open(group, last, digest)?;
        Translated::of(reader).map_err(|_| SnapshotError::Damaged {
            file: format!("of {group} at {last}"),
            reason: "its header is malformed".into(),
        })
    }

    /// Migrates group 0. Entries known to be committed are applied under the old rules and saved as a snapshot. Later
    /// entries are translated to equivalent current commands. `assume_committed` treats the whole log as committed.
    fn migrate_directory(
        &self,
        found: &RecoveredGroup,
        new: &mut NewLog,
        assume_committed: bool,
    ) -> Result<(), MigrationError> {
        let (group, last) = (GroupId::SYSTEM, found.initial.last);
        let mut system = self.load_directory(found)?;
        let committed = if assume_committed {
            last
        } else {
            found.applied.min(last)
        };
        self.for_each_entry(group, system.last.index + 1, committed, |entry| {
            system.apply(entry);
            Ok(())
        })?;
        let floor = match system.header(found) {
            Some(header) => {
                let mut writer = new.files.create(group, header.last, &header.encode())?;
                writer.write(Section::State, &system.directory.state().encode())?;
                Floor {
                    snapshot: Some(header.reference(writer.finish()?)),
                    ..floor_without_snapshot(header.last, header.configuration)
                }
            }
            None => {
                system = self.load_directory(found)?;
                found.floor.clone()
            }
        };
        new.create_replica(group, found, floor)?;
        self.for_each_entry(group, system.last.index + 1, last, |entry| {
            let mut converted = system.directory.state().clone();
            let index = entry.index;
            let (entry, commands) = system.apply(entry);
            for command in commands {
                // Only the resulting state matters.
                let _ = converted.apply(index, system.time, command);
            }
            // An entry that may be uncommitted is kept only if the old and the current rules yield the same state.
            match converted == *system.directory.state() {
                true => new.append(group, entry),
                false => Err(MigrationError::Unsettled { index }),
            }
        })
    }

    /// Loads group 0 from its snapshot.
    fn load_directory(&self, found: &RecoveredGroup) -> Result<DirectoryReplay, MigrationError> {
        let Some(snapshot) = &found.floor.snapshot else {
            return Ok(DirectoryReplay {
                directory: OldDirectory::of(OldState::default()),
                spec: None,
                last: found.floor.last,
                time: 0,
            });
        };
        let read = || {
            let mut old = self.open_translated(GroupId::SYSTEM, snapshot.last, &snapshot.digest)?;
            let state = saved::section(&mut old, Section::State)?;
            Ok((old.header, state))
        };
        let no_directory = |reason| MigrationError::NoDirectory { reason };
        let (header, state) = read().map_err(|error: SnapshotError| match error {
            SnapshotError::Io { .. } => error.into(),
            _ => no_directory(error.to_string()),
        })?;
        let state =
            encoding::state(&state).ok_or_else(|| no_directory("the state is malformed".into()))?;
        Ok(DirectoryReplay {
            directory: OldDirectory::of(state),
            spec: Some(header.spec),
            last: header.last,
            time: header.environment.time,
        })
    }

    fn for_each_entry(
        &self,
        group: GroupId,
        mut from: Index,
        through: Index,
        mut visit: impl FnMut(Entry) -> Result<(), MigrationError>,
    ) -> Result<(), MigrationError> {
        while from <= through {
            for entry in self.reader.entries(group, from, through, BATCH_BYTES)? {
                from = entry.index + 1;
                visit(entry)?;
            }
        }
        Ok(())
    }
}

impl DirectoryReplay {
    /// Applies an entry under the old rules. Returns the converted entry and its commands.
    fn apply(&mut self, entry: Entry) -> (Entry, Vec<DirectoryCommand>) {
        self.last = entry.id();
        let mut entry = with_current_spec(entry);
        let mut commands = Vec::new();
        let normal = Some(&entry.payload).filter(|_| entry.kind == EntryKind::Normal);
        let Some(Ok(old)) = normal.map(payload::decode) else {
            return (entry, commands);
        };
        self.time = self.time.max(old.time);
        match old.body {
            Body::Create(spec) if self.spec.is_none() => self.spec = Some(spec),
            Body::Commands(batch) => {
                let max_bytes = self
                    .spec
                    .as_ref()
                    .map_or(0, |spec| spec.limits.command_bytes);
                let bodies = (0..batch.len()).map(|ordinal| batch.body(ordinal));
                let bodies = bodies.filter(|body| body.len() as u64 <= max_bytes);
                for command in bodies.filter_map(encoding::command) {
                    commands.extend(self.directory.apply(entry.index, self.time, command));
                }
                let mut bodies: Vec<_> = commands
                    .iter()
                    .map(|command| command.encode().into())
                    .collect();
                // An entry needs at least one command, so pad with an empty one, which the directory refuses.
                bodies.resize(bodies.len().max(1), Bytes::new());
                let command = |body| Command {
                    body,
                    key: None,
                    caller: None,
                };
                let converted: Vec<_> = bodies.into_iter().map(command).collect();
                entry.payload = payload::encode_commands(old.time, old.seed, &converted);
            }
            _ => {}
        }
        (entry, commands)
    }

    /// Builds a snapshot header for this state, or returns `None` before the directory's creation.
    fn header(&self, found: &RecoveredGroup) -> Option<SnapshotHeader> {
        let mut configurations = found.initial.configurations.iter();
        let configuration = configurations.rfind(|entry| entry.index <= self.last.index)?;
        encoding::bare_header(self.last, configuration, self.time, self.spec.as_ref()?)
    }
}

impl NewLog {
    fn create_replica(
        &mut self,
        group: GroupId,
        found: &RecoveredGroup,
        floor: Floor,
    ) -> Result<(), MigrationError> {
        let born = found.born;
        self.write(group, WriteKind::Host { floor, born })?;
        let (hard_state, entries) = (Some(found.initial.hard_state), Vec::new());
        self.write(
            group,
            WriteKind::Append {
                hard_state,
                entries,
            },
        )
    }

    fn append(&mut self, group: GroupId, entry: Entry) -> Result<(), MigrationError> {
        self.bytes += entry.payload.len();
        let (hard_state, entries) = (None, vec![entry]);
        self.write(
            group,
            WriteKind::Append {
                hard_state,
                entries,
            },
        )
    }

    fn write(&mut self, group: GroupId, kind: WriteKind) -> Result<(), MigrationError> {
        let id = None;
        self.pending_writes.push(Write { group, id, kind });
        match self.bytes >= BATCH_BYTES || self.pending_writes.len() >= BATCH_WRITES {
            true => self.flush(),
            false => Ok(()),
        }
    }

    fn flush(&mut self) -> Result<(), MigrationError> {
        self.bytes = 0;
        Ok(self
            .store
            .commit(&std::mem::take(&mut self.pending_writes))?)
    }
}

/// Converts an entry's fsm specification. A malformed entry is kept, so the fsm halts there as it did before.
fn with_current_spec(mut entry: Entry) -> Entry {
    if entry.kind == EntryKind::Normal
        && let Some(payload) = encoding::payload_with_spec(&entry.payload)
    {
        entry.payload = payload;
    }
    entry
}

fn floor_without_snapshot(last: LogId, configuration: Configuration) -> Floor {
    Floor {
        last,
        configuration,
        snapshot: None,
    }
}

/// Disables the space reserves, which the node allocates when it opens the log itself.
fn without_reserves(options: &Options) -> Options {
    Options {
        ballast_bytes: 0,
        low_water_bytes: 0,
        recent_bytes: 0,
        ..options.clone()
    }
}
