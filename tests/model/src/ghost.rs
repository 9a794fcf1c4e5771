//! Ghost state: facts about the execution so far, which the invariants use and replicas cannot see.

use std::collections::BTreeMap;

use coracle_proto::{Configuration, Index, LogId, ReplicaId, Term};

use crate::invariants::Broken;

/// The ghost state. It is part of the model's state, because later steps are checked against it.
#[derive(Debug, Clone, Hash, Default)]
pub(crate) struct Ghost {
    /// The leader of each term.
    pub(crate) leaders: BTreeMap<Term, ReplicaId>,
    /// The committed entries, starting at index 1.
    pub(crate) committed: Vec<Committed>,
    /// The newest configuration that is committed.
    pub(crate) configuration: Configuration,
    /// The pending reads, each with its replica and the commit index when it began.
    pub(crate) reads: BTreeMap<u64, (ReplicaId, Index)>,
    pub(crate) seen: Seen,
    pub(crate) broken: Option<Broken>,
}

/// An entry that is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Committed {
    /// The entry's term.
    pub(crate) term: Term,
    /// The term of the leader that committed it.
    pub(crate) by: Term,
}

/// Flags for events that have occurred but leave no other trace in the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Seen {
    pub(crate) stepped_down: bool,
    pub(crate) joint_left: bool,
    pub(crate) installed: bool,
    pub(crate) read: bool,
    pub(crate) read_by_lease: bool,
    pub(crate) transferred: bool,
}

impl Ghost {
    pub(crate) fn commit(&self) -> Index {
        self.committed.len() as Index
    }

    /// Returns the committed entry at this index.
    pub(crate) fn at(&self, index: Index) -> Option<LogId> {
        let at = usize::try_from(index.checked_sub(1)?).ok()?;
        let term = self.committed.get(at)?.term;
        Some(LogId { term, index })
    }
}
