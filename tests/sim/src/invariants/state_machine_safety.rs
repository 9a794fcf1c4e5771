//! State Machine Safety (thesis §3.2): at one index, every replica applies the same entry and gets
//! the same outcomes.

use std::collections::BTreeMap;
use std::ops::Range;

use coracle_contract::Digest;
use coracle_proto::{Entry, Index, NodeId};

use super::shadow::Shadow;
use super::{Check, Violation, violated};

const NAME: &str = "state machine safety";

/// The committed history of a group.
#[derive(Debug, Default)]
pub(super) struct StateMachineSafety {
    /// The index before the first entry.
    base: Index,
    entries: Vec<Entry>,
    /// The commit index that each node has reported since it started.
    known: BTreeMap<NodeId, Index>,
    chains: BTreeMap<Index, (NodeId, Digest)>,
    /// The ranges from a skipped entry to its skip entry. Replicas may pass through them with or without the skipped
    /// entry.
    disputed: Vec<Range<Index>>,
}

impl StateMachineSafety {
    pub(super) fn above(base: Index) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    /// Returns the last index known to be committed.
    pub(super) fn last(&self) -> Index {
        self.base + self.count()
    }

    /// Returns how many entries are known to be committed.
    pub(super) fn count(&self) -> Index {
        self.entries.len() as Index
    }

    /// Checks a node's commit index. Returns the entries that were not known to be committed before.
    pub(super) fn committed(
        &mut self,
        at: NodeId,
        shadow: &Shadow,
        through: Index,
    ) -> Result<&[Entry], Violation> {
        let before = self.entries.len();
        let known = self.known.get(&at).copied().unwrap_or(0);
        let floor = shadow.durable.floor.index;
        for index in known.max(floor).max(self.base) + 1..=through {
            let Some(entry) = shadow.durable.entry(index) else {
                let detail = format!("{at} commits {index}, which is not durable there");
                return Err(violation(detail));
            };
            match self.entries.get((index - self.base - 1) as usize) {
                Some(first) if first != entry => {
                    let (first, own) = (first.id(), entry.id());
                    let detail = format!("{at} commits {own} where {first} was committed");
                    return Err(violation(detail));
                }
                Some(_) => {}
                None if index == self.last() + 1 => self.entries.push(entry.clone()),
                None => {
                    let detail = format!("{at} commits {index} after {}", self.last());
                    return Err(violation(detail));
                }
            }
        }
        self.known.insert(at, known.max(through));
        Ok(&self.entries[before..])
    }

    /// Returns the committed entries up to `through`.
    pub(super) fn entries(&self, through: Index) -> &[Entry] {
        &self.entries[..through.saturating_sub(self.base) as usize]
    }

    /// Records that the entry at `by` skips the entry at `index`.
    pub(super) fn skipped(&mut self, index: Index, by: Index) {
        self.chains.split_off(&index);
        self.disputed.push(index..by);
    }

    /// Returns whether a skip allows replicas to have different states at `index`.
    pub(super) fn is_disputed(&self, index: Index) -> bool {
        self.disputed.iter().any(|range| range.contains(&index))
    }

    /// Resets the commit index of a stopped node, which reports its commits again after a restart.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.known.remove(&at);
    }

    /// Checks a snapshot that a node installs.
    pub(super) fn installed(&mut self, at: NodeId, last: Index) -> Check {
        if last > self.last() {
            let known = self.last();
            return violated(
                NAME,
                format!("{at} has a snapshot up to {last}, beyond {known}"),
            );
        }
        self.known.insert(at, last);
        Ok(())
    }

    /// Checks a node's outcome chain at `index` against those of the other replicas.
    pub(super) fn applied(&mut self, at: NodeId, index: Index, chain: Digest) -> Check {
        if index > self.last() {
            return violated(
                NAME,
                format!("{at} applied {index}, which is not committed"),
            );
        }
        let (first, theirs) = *self.chains.entry(index).or_insert((at, chain));
        if theirs == chain {
            return Ok(());
        }
        violated(
            NAME,
            format!("at {index} the outcome chain of {at} is {chain}, that of {first} is {theirs}"),
        )
    }
}

fn violation(detail: String) -> Violation {
    Violation {
        invariant: NAME,
        detail,
    }
}
