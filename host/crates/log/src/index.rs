//! The in-memory index of live records and their locations, rebuilt from the rows at every startup.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A *commit* here is one atomic write
//! to the node's log file, not a Raft commit. It is stored as *rows* of a redb table.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use coracle_contract::MachineSpec;
use coracle_driver::Floor;
use coracle_driver::payload::{Attachment, attachment_of};
use coracle_proto::{Entry, EntryKind, GroupId, HardState, Index, LogId, Term};

use crate::record::{Cause, Record, ReplicaState};
use crate::row::Location;

/// One entry of a group's log.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) location: Location,
    pub(crate) kind: EntryKind,
    /// The payload, if it is still cached.
    pub(crate) recent: Option<Bytes>,
}

/// The live part of one replica's log.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) state: ReplicaState,
    /// Whether a state record has been read. Until the replay reaches one, `state` is a placeholder.
    pub(crate) known: bool,
    /// See [`Record::KnownIn`]. That record follows the hard state, so its row is kept at least as long.
    pub(crate) known_in: Option<Term>,
    /// The entries above the floor, consecutive from `first`.
    slots: VecDeque<Slot>,
    first: Index,
    /// First entry of each run of equal terms.
    terms: VecDeque<LogId>,
    /// The locations of the latest state, hard state and applied index records.
    state_at: Location,
    hard_state_at: Location,
    applied_at: Location,
    /// The total size of the entry records.
    entry_bytes: u64,
    /// The plugins and images that the entries refer to.
    pub(crate) attachments: BTreeMap<Index, Attachment>,
}

/// A replica that was removed here.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tombstone {
    pub(crate) born: Index,
    at: Location,
}

/// The error for a record that contradicts earlier records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Inconsistency {
    pub(crate) group: GroupId,
    pub(crate) index: Index,
    pub(crate) reason: String,
}

/// The index of all groups.
#[derive(Debug)]
pub(crate) struct LogIndex {
    pub(crate) replicas: BTreeMap<GroupId, Box<Replica>>,
    pub(crate) tombstones: BTreeMap<GroupId, Tombstone>,
    recent: RecentEntries,
}

/// The eviction queue of cached payloads, oldest first.
#[derive(Debug)]
struct RecentEntries {
    /// The group, index, commit and size of each cached payload.
    order: VecDeque<(GroupId, Index, u64, usize)>,
    bytes: usize,
    limit: usize,
}

impl LogIndex {
    /// Keeps up to `recent_bytes` of payloads in memory.
    pub(crate) fn new(recent_bytes: usize) -> Self {
        Self {
            replicas: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            recent: RecentEntries {
                order: VecDeque::new(),
                bytes: 0,
                limit: recent_bytes,
            },
        }
    }

    /// Applies a durable record. The payload of a `fresh` (just written) entry is cached, because a state machine is
    /// about to apply it.
    pub(crate) fn apply(
        &mut self,
        record: Record,
        at: Location,
        fresh: bool,
    ) -> Result<(), Inconsistency> {
        match record {
            Record::State {
                group,
                cause,
                state,
            } => {
                // Keep the tombstone of an earlier replica as long as the group has data on this node.
                let obsolete = |tombstone: &Tombstone| tombstone.born >= state.born;
                if self.tombstones.get(&group).is_some_and(obsolete) {
                    self.tombstones.remove(&group);
                }
                let replica = self.replica(group, at);
                replica.set_state(cause, *state, at);
            }
            Record::HardState { group, hard_state } => {
                let replica = self.replica(group, at);
                replica.state.hard_state = hard_state;
                replica.hard_state_at = at;
                replica.known_in = None;
            }
            Record::KnownIn { group, term } => self.replica(group, at).known_in = Some(term),
            Record::Entry { group, entry } => {
                let payload = entry.payload.clone();
                let index = entry.index;
                self.replica(group, at).append(group, &entry, at)?;
                if fresh {
                    self.cache_payload(group, index, at.commit, payload);
                }
            }
            Record::Applied { group, index } => {
                let replica = self.replica(group, at);
                replica.state.applied = index;
                replica.applied_at = at;
            }
            Record::Removed { group, born } => {
                self.replicas.remove(&group);
                self.tombstones.insert(group, Tombstone { born, at });
            }
        }
        Ok(())
    }

    fn replica(&mut self, group: GroupId, at: Location) -> &mut Replica {
        self.replicas
            .entry(group)
            .or_insert_with(|| Box::new(Replica::placeholder(at)))
    }

    fn cache_payload(&mut self, group: GroupId, index: Index, commit: u64, payload: Bytes) {
        let size = payload.len() + size_of::<Slot>();
        if size > self.recent.limit {
            return;
        }
        self.recent.order.push_back((group, index, commit, size));
        self.recent.bytes += size;
        self.set_cached_payload(group, index, commit, Some(payload));
        while self.recent.bytes > self.recent.limit {
            let Some((group, index, commit, size)) = self.recent.order.pop_front() else {
                break;
            };
            self.recent.bytes -= size;
            self.set_cached_payload(group, index, commit, None);
        }
    }

    /// Sets or clears an entry's cached payload, unless another commit has since overwritten the entry.
    fn set_cached_payload(
        &mut self,
        group: GroupId,
        index: Index,
        commit: u64,
        payload: Option<Bytes>,
    ) {
        let slot = self
            .replicas
            .get_mut(&group)
            .and_then(|replica| replica.slot_mut(index))
            .filter(|slot| slot.location.commit == commit);
        if let Some(slot) = slot {
            slot.recent = payload;
        }
    }

    /// Returns each group's oldest commit that contains a live record.
    pub(crate) fn oldest_commits(&self) -> impl Iterator<Item = (u64, GroupId)> {
        let replicas = self
            .replicas
            .iter()
            .map(|(group, replica)| (replica.oldest_commit(), *group));
        let tombstones = self
            .tombstones
            .iter()
            .map(|(group, tombstone)| (tombstone.at.commit, *group));
        replicas.chain(tombstones)
    }

    /// Returns the attachments of all groups, and whether each is needed after a restart.
    pub(crate) fn attachments(&self) -> BTreeMap<Attachment, bool> {
        let mut all = BTreeMap::new();
        for (attachment, needed) in self
            .replicas
            .values()
            .flat_map(|replica| replica.attachments())
        {
            *all.entry(attachment).or_default() |= needed;
        }
        all
    }

    /// Bytes of a group's live records.
    pub(crate) fn live_bytes(&self, group: GroupId) -> u64 {
        let replica = self
            .replicas
            .get(&group)
            .map_or(0, |replica| replica.live_bytes());
        let tombstone = self.tombstones.get(&group);
        replica + tombstone.map_or(0, |tombstone| u64::from(tombstone.at.len))
    }
}

impl Replica {
    fn placeholder(at: Location) -> Self {
        let floor = Floor {
            last: LogId::default(),
            configuration: Default::default(),
            snapshot: None,
        };
        Self {
            state: ReplicaState {
                born: 0,
                hard_state: HardState::default(),
                applied: 0,
                floor,
            },
            known: false,
            known_in: None,
            slots: VecDeque::new(),
            first: 1,
            terms: VecDeque::new(),
            state_at: at,
            hard_state_at: at,
            applied_at: at,
            entry_bytes: 0,
            attachments: BTreeMap::new(),
        }
    }

    fn set_state(&mut self, cause: Cause, state: ReplicaState, at: Location) {
        let floor = state.floor.last.index;
        self.state = state;
        self.known = true;
        self.known_in = None;
        (self.state_at, self.hard_state_at, self.applied_at) = (at, at, at);
        match cause {
            Cause::Host | Cause::Install | Cause::Rebase => self.truncate(self.first),
            Cause::Compact => self.drop_through(floor),
        }
        if self.slots.is_empty() {
            self.first = floor + 1;
        }
    }

    fn append(&mut self, group: GroupId, entry: &Entry, at: Location) -> Result<(), Inconsistency> {
        let index = entry.index;
        let refuse = |reason: String| Inconsistency {
            group,
            index,
            reason,
        };
        if index == 0 {
            return Err(refuse("an entry cannot have index 0".to_owned()));
        }
        if self.known && index <= self.state.floor.last.index {
            return Err(refuse(
                "the entry is at or below the compaction point".to_owned(),
            ));
        }
        // During replay, the rows of earlier entries may have been deleted. A later record then truncates the log or
        // raises the floor past the gap, which the final check verifies.
        if self.slots.is_empty() || index < self.first {
            self.truncate(self.first);
            self.first = index;
        }
        if index > self.last() + 1 {
            let (first, last) = (self.first, self.last());
            return Err(refuse(format!(
                "the entry is not contiguous with entries {first}..={last}"
            )));
        }
        self.truncate(index);
        if self.terms.back().is_none_or(|run| run.term != entry.term) {
            self.terms.push_back(entry.id());
        }
        self.entry_bytes += u64::from(at.len);
        if entry.kind == EntryKind::Normal
            && let Some(attachment) = attachment_of(&entry.payload)
        {
            self.attachments.insert(index, attachment);
        }
        self.slots.push_back(Slot {
            location: at,
            kind: entry.kind,
            recent: None,
        });
        Ok(())
    }

    /// Drops the entries from `index` on.
    fn truncate(&mut self, index: Index) {
        while self.last() >= index && self.last() >= self.first {
            let slot = self.slots.pop_back();
            self.entry_bytes -= slot.map_or(0, |slot| u64::from(slot.location.len));
        }
        while self.terms.back().is_some_and(|run| run.index >= index) {
            self.terms.pop_back();
        }
        self.attachments.split_off(&index);
    }

    /// Drops the entries up to `index`.
    fn drop_through(&mut self, index: Index) {
        while self.first <= index
            && let Some(slot) = self.slots.pop_front()
        {
            self.entry_bytes -= u64::from(slot.location.len);
            self.first += 1;
        }
        self.attachments = self.attachments.split_off(&self.first);
        while self.terms.get(1).is_some_and(|run| run.index <= self.first) {
            self.terms.pop_front();
        }
        match self.slots.is_empty() {
            true => self.terms.clear(),
            false => {
                if let Some(run) = self.terms.front_mut() {
                    run.index = self.first;
                }
            }
        }
    }

    /// Returns the replica's attachments, and whether each is needed after a restart. A restart needs only the snapshot
    /// and the later entries. A peer that lacks earlier entries can use the snapshot instead.
    fn attachments(&self) -> impl Iterator<Item = (Attachment, bool)> {
        let snapshot = self.state.floor.snapshot.as_ref();
        let last = snapshot.map_or(0, |snapshot| snapshot.last.index);
        let plugin = snapshot.map(|snapshot| snapshot.plugin);
        let plugin = plugin.filter(|plugin| *plugin != MachineSpec::NATIVE);
        let entries = self.attachments.iter();
        let entries = entries.map(move |(index, attachment)| (*attachment, *index > last));
        entries.chain(plugin.map(|plugin| (Attachment::Plugin(plugin), true)))
    }

    /// Returns the index after the floor, which is the first entry's index if the log is not empty.
    pub(crate) fn first(&self) -> Index {
        self.first
    }

    /// Returns the index of the last entry, or of the floor if the log is empty.
    pub(crate) fn last(&self) -> Index {
        self.first + self.slots.len() as u64 - 1
    }

    /// Term of an entry above the floor.
    pub(crate) fn term_at(&self, index: Index) -> Option<u64> {
        self.slot(index)?;
        let run = self.terms.iter().rev().find(|run| run.index <= index);
        run.map(|run| run.term)
    }

    pub(crate) fn terms(&self) -> impl Iterator<Item = LogId> {
        self.terms.iter().copied()
    }

    pub(crate) fn slot(&self, index: Index) -> Option<&Slot> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.slots.get(at)
    }

    fn slot_mut(&mut self, index: Index) -> Option<&mut Slot> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.slots.get_mut(at)
    }

    fn oldest_commit(&self) -> u64 {
        let entries = self
            .slots
            .front()
            .map_or(u64::MAX, |slot| slot.location.commit);
        self.state_at
            .commit
            .min(self.hard_state_at.commit)
            .min(self.applied_at.commit)
            .min(entries)
    }

    fn live_bytes(&self) -> u64 {
        let mut bytes = self.entry_bytes + u64::from(self.state_at.len);
        for at in [self.hard_state_at, self.applied_at] {
            if at != self.state_at {
                bytes += u64::from(at.len);
            }
        }
        bytes
    }
}
