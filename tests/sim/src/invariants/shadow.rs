//! A shadow copy of each replica's log, built from the writes that the simulator observes.

use std::collections::VecDeque;

use coracle_driver::{Floor, WriteKind};
use coracle_proto::{Configuration, Entry, EntryKind, HardState, Index, LogId, PersistId, Term};

/// The log of one replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Image {
    pub(super) hosted: bool,
    /// The index of the entry that added the hosted replica.
    pub(super) born: Index,
    pub(super) hard_state: HardState,
    pub(super) floor: LogId,
    /// The configuration at the floor.
    configuration: Configuration,
    /// The last entry of the snapshot that the log floor refers to.
    pub(super) snapshot: LogId,
    pub(super) entries: VecDeque<Entry>,
    /// For each entry, the replica's term when it wrote the entry.
    sources: VecDeque<Term>,
    /// The configurations among the entries.
    configurations: VecDeque<Configuration>,
}

/// Two views of a replica's log: the durable state, and the state once all pending writes complete.
#[derive(Debug, Default)]
pub(super) struct Shadow {
    pub(super) durable: Image,
    pub(super) asked: Image,
    /// The writes that were in progress when the node stopped.
    pub(super) uncertain: Vec<WriteKind>,
    /// The durable log when the replica was removed. A leader may still count its earlier acknowledgements.
    pub(super) removed: Image,
    /// The previous replica's log, including pending writes. One turn can elect a replica and replace it.
    replaced: Image,
    /// The configurations written in this turn, including overwritten ones. In one turn, a leader can commit under a
    /// new configuration and then accept its successor's entries.
    pub(super) fleeting: Vec<Configuration>,
    /// The write that hosts a new replica, until the node learns that the write is durable. The node drops the group's
    /// messages until then.
    pub(super) hosting: Option<PersistId>,
}

impl Shadow {
    pub(super) fn asked(&mut self, kind: &WriteKind) {
        if matches!(kind, WriteKind::Host { .. } | WriteKind::Remove) && self.asked.hosted {
            self.replaced = self.asked.clone();
        }
        if let WriteKind::Append { entries, .. } = kind {
            self.fleeting
                .extend(entries.iter().filter_map(configuration));
        }
        self.asked.write(kind);
    }

    /// Returns the log, including pending writes, of the replica that was added at `born`.
    pub(super) fn asked_of(&self, born: Index) -> &Image {
        let is_its = |image: &Image| image.hosted && image.born == born;
        match !is_its(&self.asked) && is_its(&self.replaced) {
            true => &self.replaced,
            false => &self.asked,
        }
    }

    pub(super) fn durable(&mut self, kind: &WriteKind) {
        self.note_removal(kind);
        self.durable.write(kind);
    }

    pub(super) fn crashed(&mut self, uncertain: Vec<WriteKind>) {
        uncertain.iter().for_each(|kind| self.note_removal(kind));
        self.uncertain = uncertain;
        self.hosting = None;
    }

    fn note_removal(&mut self, kind: &WriteKind) {
        if *kind == WriteKind::Remove && self.durable.hosted {
            self.removed = self.durable.clone();
        }
    }

    /// Returns whether something is true of the durable log, or was when the replica was removed.
    pub(super) fn has_had(&self, holds: impl Fn(&Image) -> bool) -> bool {
        holds(&self.durable) || self.removed.hosted && holds(&self.removed)
    }
}

impl Image {
    pub(super) fn last(&self) -> LogId {
        self.entries.back().map_or(self.floor, Entry::id)
    }

    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        let at = index.checked_sub(self.floor.index + 1)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.floor.index {
            return Some(self.floor.term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    /// Returns whether this entry is here, or covered by the floor or a snapshot.
    pub(super) fn holds(&self, id: LogId) -> bool {
        id.index < self.floor.index.max(self.snapshot.index)
            || self.snapshot == id
            || self.term_at(id.index) == Some(id.term)
    }

    /// Returns whether this entry was written during its own term, or is covered by the floor or a snapshot. Any
    /// acknowledgement of it then went to the leader that created it.
    pub(super) fn holds_since_its_term(&self, id: LogId) -> bool {
        let at = id.index.checked_sub(self.floor.index + 1);
        let source = at.and_then(|at| self.sources.get(usize::try_from(at).ok()?));
        self.holds(id) && source.is_none_or(|source| *source <= id.term)
    }

    /// Returns the configurations in the log above the floor.
    pub(super) fn configurations(&self) -> impl DoubleEndedIterator<Item = &Configuration> {
        self.configurations.iter()
    }

    /// Returns the configuration in force, committed or not.
    pub(super) fn configuration(&self) -> &Configuration {
        self.configurations.back().unwrap_or(&self.configuration)
    }

    pub(super) fn write(&mut self, kind: &WriteKind) {
        match kind {
            WriteKind::Host { floor, born } => {
                *self = Self {
                    hosted: true,
                    born: *born,
                    floor: floor.last,
                    configuration: floor.configuration.clone(),
                    hard_state: self.hard_state,
                    ..Self::default()
                };
            }
            WriteKind::Append {
                hard_state,
                entries,
            } => {
                self.hard_state = hard_state.unwrap_or(self.hard_state);
                for entry in entries {
                    self.truncate(entry.index);
                    self.entries.push_back(entry.clone());
                    self.sources.push_back(self.hard_state.term);
                    self.configurations.extend(configuration(entry));
                }
            }
            WriteKind::Compact { floor } => {
                self.rise(floor);
            }
            WriteKind::Install { hard_state, floor } => {
                self.hard_state = hard_state.unwrap_or(self.hard_state);
                self.rise(floor);
                self.truncate(0);
            }
            WriteKind::Applied { .. } | WriteKind::KnownIn { .. } => {}
            WriteKind::Remove => *self = Self::default(),
        }
    }

    /// Drops `from` and everything after it.
    fn truncate(&mut self, from: Index) {
        let at = from.saturating_sub(self.floor.index + 1) as usize;
        self.entries.truncate(at);
        self.sources.truncate(at);
        let keep = self
            .configurations
            .partition_point(|configuration| configuration.index < from);
        self.configurations.truncate(keep);
    }

    fn rise(&mut self, floor: &Floor) {
        let gone = floor.last.index.saturating_sub(self.floor.index) as usize;
        let gone = gone.min(self.entries.len());
        self.entries.drain(..gone);
        self.sources.drain(..gone);
        let covered = self
            .configurations
            .partition_point(|configuration| configuration.index <= floor.last.index);
        self.configurations.drain(..covered);
        self.floor = floor.last;
        self.configuration = floor.configuration.clone();
        self.snapshot = floor.snapshot.as_ref().map_or(self.snapshot, |s| s.last);
    }
}

/// Returns the configuration in an entry, if it is one.
pub(super) fn configuration(entry: &Entry) -> Option<Configuration> {
    if entry.kind != EntryKind::Configuration {
        return None;
    }
    let configuration = Configuration::decode(&entry.payload).ok()?;
    let index = entry.index;
    Some(Configuration {
        index,
        ..configuration
    })
}
