//! The durable state and the pending writes of one replica.

use std::collections::VecDeque;

use crate::event::{Configuration, Entry, HardState};
use crate::log::Log;
use crate::{Index, LogId};

/// The stored state of a replica. The log is kept complete, and a snapshot is represented only by the position where it
/// ends.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Image {
    pub(crate) hosted: bool,
    pub(crate) hard_state: HardState,
    pub(crate) base: Configuration,
    pub(crate) log: Log,
    pub(crate) floor: Index,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Replica {
    /// The state once all pending writes are durable.
    pub(crate) asked: Image,
    pub(crate) durable: Image,
    pub(crate) pending: VecDeque<Pending>,
    /// The last commit index reported since the node started.
    pub(crate) commit: Index,
    /// Whether the node has restarted and not yet reported recovering this replica.
    pub(crate) down: bool,
}

/// A write that is not durable yet.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Pending {
    pub(crate) id: Option<String>,
    pub(crate) delta: Delta,
}

/// What a write changes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Delta {
    Host(Configuration, HardState),
    Append(Option<HardState>, Vec<Entry>),
    Install(Option<HardState>, Vec<Entry>),
    Compact(Index),
    Remove,
}

impl Image {
    pub(crate) fn last(&self) -> LogId {
        self.log.last()
    }

    /// Returns the last configuration in the log.
    pub(crate) fn configuration(&self) -> &Configuration {
        let set = self.log.entry(self.log.configured_at());
        let set = set.and_then(|entry| entry.configuration.as_ref());
        set.unwrap_or(&self.base)
    }

    pub(crate) fn change(&mut self, delta: &Delta) {
        match delta {
            Delta::Host(base, hard_state) => {
                *self = Self {
                    hosted: true,
                    base: base.clone(),
                    hard_state: *hard_state,
                    ..Self::default()
                };
            }
            Delta::Append(hard_state, entries) => {
                self.hard_state = hard_state.unwrap_or(self.hard_state);
                self.log.put(entries);
            }
            Delta::Install(hard_state, entries) => {
                self.hard_state = hard_state.unwrap_or(self.hard_state);
                self.log.cut(0);
                self.log.put(entries);
                self.floor = self.log.len();
            }
            Delta::Compact(index) => self.floor = self.floor.max(*index),
            Delta::Remove => *self = Self::default(),
        }
    }
}

impl Replica {
    pub(crate) fn ask(&mut self, id: Option<&str>, delta: Delta) {
        self.asked.change(&delta);
        let id = id.map(str::to_owned);
        self.pending.push_back(Pending { id, delta });
    }

    /// Returns whether the replica cannot have been removed, so that a restart must recover it.
    pub(crate) fn must_exist(&self) -> bool {
        let mut pending = self.pending.iter();
        match self.down {
            false => self.asked.hosted,
            true => self.durable.hosted && !pending.any(|write| write.delta == Delta::Remove),
        }
    }
}
