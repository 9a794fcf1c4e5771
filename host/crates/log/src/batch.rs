//! Validates the writes of one commit against the index, and encodes them as records.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A *commit* here is one atomic write
//! to the node's log file, not a Raft commit. It is stored as *rows* of a redb table.

use std::collections::BTreeMap;

use coracle_driver::{Floor, LogError, Write, WriteKind};
use coracle_proto::{Entry, GroupId, HardState, Index};

use crate::errors::refused;
use crate::index::LogIndex;
use crate::record::{Cause, Record, ReplicaState};
use crate::row::Location;
use crate::store::Replacement;

/// The maximum size of a commit. It fits 32-bit offsets and is far larger than any real batch.
const MAX_COMMIT_BYTES: usize = 1024 * 1024 * 1024;

/// A commit under construction.
#[derive(Debug)]
pub(crate) struct Batch<'a> {
    index: &'a LogIndex,
    commit: u64,
    stream: Vec<u8>,
    records: Vec<(Record, Location)>,
    staged: BTreeMap<GroupId, Staged>,
    vital: bool,
}

/// A commit ready to be written.
#[derive(Debug)]
pub(crate) struct Commit {
    /// The encoded records, concatenated.
    pub(crate) stream: Vec<u8>,
    /// The records and their locations, for updating the index.
    pub(crate) records: Vec<(Record, Location)>,
    /// Whether the anchor must be synced, because the commit stores a term or vote, or creates or removes a replica.
    pub(crate) vital: bool,
}

/// The state of a group after the writes staged so far.
#[derive(Debug, Clone, Copy)]
enum Staged {
    Absent { removed: Option<Index> },
    Hosted(Hosted),
}

/// The staged state of a replica that this node stores.
#[derive(Debug, Clone, Copy)]
struct Hosted {
    /// The index of the configuration entry that added the replica to its group.
    born: Index,
    hard_state: HardState,
    applied: Index,
    floor: Index,
    /// Index of the last entry in the floor's snapshot.
    snapshot: Index,
    last: Index,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(index: &'a LogIndex, commit: u64) -> Self {
        Self {
            index,
            commit,
            stream: Vec::new(),
            records: Vec::new(),
            staged: BTreeMap::new(),
            vital: false,
        }
    }

    pub(crate) fn finish(self) -> Commit {
        Commit {
            stream: self.stream,
            records: self.records,
            vital: self.vital,
        }
    }

    /// Rewrites all live records of a group. Must precede any other write to that group.
    pub(crate) fn rebase(&mut self, group: GroupId, entries: Vec<Entry>) -> Result<(), LogError> {
        if let Some(tombstone) = self.index.tombstones.get(&group) {
            // The tombstone goes first, because it cancels all earlier records of the group.
            let born = tombstone.born;
            self.add(Record::Removed { group, born })?;
        }
        if let Some(replica) = self.index.replicas.get(&group) {
            self.add(Record::State {
                group,
                cause: Cause::Rebase,
                state: Box::new(replica.state.clone()),
            })?;
            if let Some(term) = replica.known_in {
                self.add(Record::KnownIn { group, term })?;
            }
        }
        for entry in entries {
            self.add(Record::Entry { group, entry })?;
        }
        Ok(())
    }

    /// Adds a write. An error indicates a bug in the caller, and nothing is written.
    pub(crate) fn push(&mut self, write: &Write) -> Result<(), LogError> {
        let group = write.group;
        match &write.kind {
            WriteKind::Host { floor, born } => self.host(group, floor, *born),
            WriteKind::Append {
                hard_state,
                entries,
            } => self.append(group, *hard_state, entries),
            WriteKind::Compact { floor } => self.compact(group, floor),
            WriteKind::Install { hard_state, floor } => self.install(group, *hard_state, floor),
            // The store passes applied indexes to `applied` before it pushes any write.
            WriteKind::Applied { .. } => Ok(()),
            WriteKind::Remove => self.remove(group),
            WriteKind::KnownIn { term } => {
                self.hosted(group)?;
                self.add(Record::KnownIn { group, term: *term })
            }
        }
    }

    /// Stages the creation of a replica that was added to its group at index `born`. A replica that was removed from
    /// this node must not return, because its votes are forgotten.
    fn host(&mut self, group: GroupId, floor: &Floor, born: Index) -> Result<(), LogError> {
        let hard_state = match self.staged(group) {
            Staged::Hosted(hosted) if hosted.born == born => {
                return Err(invalid_write(
                    group,
                    format!("the group is hosted already, by a replica added at index {born}"),
                ));
            }
            Staged::Hosted(_)
                if self
                    .index
                    .tombstones
                    .get(&group)
                    .is_some_and(|gone| born <= gone.born) =>
            {
                let reason =
                    format!("the replica added at index {born} was removed from this node");
                return Err(invalid_write(group, reason));
            }
            // The new replica inherits the term and vote, so that the node cannot vote twice.
            Staged::Hosted(hosted) => hosted.hard_state,
            Staged::Absent {
                removed: Some(removed),
            } if born <= removed => {
                let reason = format!(
                    "cannot host a replica added at index {born}: a replica added at index {removed} was removed \
                     from this node"
                );
                return Err(invalid_write(group, reason));
            }
            Staged::Absent { .. } => HardState::default(),
        };
        let hosted = Hosted {
            born,
            hard_state,
            applied: 0,
            floor: 0,
            snapshot: 0,
            last: 0,
        };
        self.vital = true;
        self.set_state(group, hosted, Cause::Host, floor)
    }

    fn append(
        &mut self,
        group: GroupId,
        hard_state: Option<HardState>,
        entries: &[Entry],
    ) -> Result<(), LogError> {
        let mut hosted = self.hosted(group)?;
        if let Some(hard_state) = hard_state {
            hosted.hard_state = hard_state;
            self.vital = true;
            self.add(Record::HardState { group, hard_state })?;
        }
        if let Some(entry) = entries.first() {
            let (index, floor, last) = (entry.index, hosted.floor, hosted.last);
            if index <= floor || index > last + 1 {
                let reason =
                    format!("entry {index} is not contiguous with the log from {floor} to {last}");
                return Err(invalid_write(group, reason));
            }
            hosted.last = index - 1;
        }
        for entry in entries {
            if entry.index != hosted.last + 1 {
                let reason = format!(
                    "entries are not consecutive: entry {} follows entry {}",
                    entry.index, hosted.last
                );
                return Err(invalid_write(group, reason));
            }
            hosted.last = entry.index;
            self.add(Record::Entry {
                group,
                entry: entry.clone(),
            })?;
        }
        self.staged.insert(group, Staged::Hosted(hosted));
        Ok(())
    }

    /// Raises the floor. Ignores a stale request, such as one overtaken by a snapshot installation.
    fn compact(&mut self, group: GroupId, floor: &Floor) -> Result<(), LogError> {
        let hosted = self.hosted(group)?;
        let index = floor.last.index;
        if (index, snapshot_index(floor)) < (hosted.floor, hosted.snapshot) {
            return Ok(());
        }
        if index > hosted.last {
            let reason = format!(
                "compaction point {index} is above the last entry {}",
                hosted.last
            );
            return Err(invalid_write(group, reason));
        }
        self.set_state(group, hosted, Cause::Compact, floor)
    }

    fn install(
        &mut self,
        group: GroupId,
        hard_state: Option<HardState>,
        floor: &Floor,
    ) -> Result<(), LogError> {
        let mut hosted = self.hosted(group)?;
        let index = floor.last.index;
        if index < hosted.floor {
            let reason = format!(
                "snapshot at {index} is below the compaction point {}",
                hosted.floor
            );
            return Err(invalid_write(group, reason));
        }
        hosted.hard_state = hard_state.unwrap_or(hosted.hard_state);
        hosted.last = index;
        self.vital = true;
        self.set_state(group, hosted, Cause::Install, floor)
    }

    /// Records the applied index of a state machine. Ignored if the group was removed.
    pub(crate) fn applied(&mut self, group: GroupId, index: Index) -> Result<(), LogError> {
        // Ignore a late report from the worker of a removed replica.
        if let Staged::Hosted(mut hosted) = self.staged(group)
            && index > hosted.applied
        {
            hosted.applied = index;
            self.staged.insert(group, Staged::Hosted(hosted));
            self.add(Record::Applied { group, index })?;
        }
        Ok(())
    }

    /// Removes the group's replica, if there is one.
    fn remove(&mut self, group: GroupId) -> Result<(), LogError> {
        if let Staged::Hosted(hosted) = self.staged(group) {
            let born = hosted.born;
            self.vital = true;
            self.add(Record::Removed { group, born })?;
            let removed = Some(born);
            self.staged.insert(group, Staged::Absent { removed });
        }
        Ok(())
    }

    /// Replaces the group's state with a replica that has no entries.
    pub(crate) fn replace(
        &mut self,
        group: GroupId,
        replacement: &Replacement,
    ) -> Result<(), LogError> {
        let hosted = Hosted {
            born: replacement.born,
            hard_state: replacement.hard_state,
            applied: 0,
            floor: 0,
            snapshot: 0,
            last: 0,
        };
        self.vital = true;
        self.set_state(group, hosted, Cause::Rebase, &replacement.floor)
    }

    fn set_state(
        &mut self,
        group: GroupId,
        mut hosted: Hosted,
        cause: Cause,
        floor: &Floor,
    ) -> Result<(), LogError> {
        hosted.floor = floor.last.index;
        hosted.snapshot = snapshot_index(floor);
        hosted.last = hosted.last.max(hosted.floor);
        self.staged.insert(group, Staged::Hosted(hosted));
        let state = Box::new(ReplicaState {
            born: hosted.born,
            hard_state: hosted.hard_state,
            applied: hosted.applied,
            floor: floor.clone(),
        });
        self.add(Record::State {
            group,
            cause,
            state,
        })
    }

    fn add(&mut self, record: Record) -> Result<(), LogError> {
        let offset = self.stream.len();
        let len = record.encode(&mut self.stream);
        if self.stream.len() > MAX_COMMIT_BYTES {
            let reason = format!("the commit exceeds the limit of {MAX_COMMIT_BYTES} bytes");
            return Err(refused("writing the log", reason));
        }
        let location = Location {
            commit: self.commit,
            offset: offset as u32,
            len: len as u32,
        };
        self.records.push((record, location));
        Ok(())
    }

    fn hosted(&self, group: GroupId) -> Result<Hosted, LogError> {
        match self.staged(group) {
            Staged::Hosted(hosted) => Ok(hosted),
            Staged::Absent { .. } => Err(invalid_write(
                group,
                "the group is not hosted on this node".to_owned(),
            )),
        }
    }

    fn staged(&self, group: GroupId) -> Staged {
        if let Some(staged) = self.staged.get(&group) {
            return *staged;
        }
        let Some(replica) = self.index.replicas.get(&group) else {
            let tombstone = self.index.tombstones.get(&group);
            let removed = tombstone.map(|tombstone| tombstone.born);
            return Staged::Absent { removed };
        };
        Staged::Hosted(Hosted {
            born: replica.state.born,
            hard_state: replica.state.hard_state,
            applied: replica.state.applied,
            floor: replica.state.floor.last.index,
            snapshot: snapshot_index(&replica.state.floor),
            last: replica.last(),
        })
    }
}

fn snapshot_index(floor: &Floor) -> Index {
    floor
        .snapshot
        .as_ref()
        .map_or(0, |snapshot| snapshot.last.index)
}

fn invalid_write(group: GroupId, reason: String) -> LogError {
    refused("writing the log", format!("{group}: {reason}"))
}
