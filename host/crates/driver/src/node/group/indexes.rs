//! How far a replica has got in its log.
//!
//! These orders always hold, and are asserted:
//!
//! - `applied` and `announced` are at most `commit`, and none of the three ever falls.
//! - The core announces only entries that the log has, and never replaces them.
//!
//! Other orders look as likely, but do not hold:
//!
//! - `applied` passes `announced` after a snapshot, and after a restart with an applied hint.
//! - `hinted` is above `applied` after a restart, until the worker has replayed the log.
//! - `inherited` is above `last` once a leader has replaced an uncommitted tail.
//! - `commit` can pass `last` by a fault of the disk or of a peer. The core does not know the applied hint, so it lets
//!   a leader that has lost data replace entries below it.
//!
//! A *worker* applies one group's committed entries to its state machine.

use coracle_proto::{Index, Initial};

use crate::RecoveredGroup;

/// The indexes that a replica follows in its log.
#[derive(Debug)]
pub(super) struct Indexes {
    last: Index,
    commit: Index,
    announced: Index,
    applied: Index,
    /// The last applied hint that was written to the log.
    hinted: Index,
    inherited: Index,
}

impl Indexes {
    /// Starts from the floor or the snapshot, whose entries are committed.
    pub(super) fn new(initial: &Initial) -> Self {
        let snapshot = initial.snapshot.as_ref().map_or(0, |meta| meta.last.index);
        let commit = snapshot.max(initial.floor.index);
        Self {
            last: initial.last,
            commit,
            announced: commit,
            applied: commit,
            hinted: 0,
            inherited: 0,
        }
    }

    /// Restores the indexes from the log after a restart.
    pub(super) fn recovered(found: &RecoveredGroup) -> Self {
        let snapshot = found
            .floor
            .snapshot
            .as_ref()
            .map(|snapshot| snapshot.last.index);
        let mut indexes = Self {
            applied: snapshot.or(found.floor.base()).unwrap_or(0),
            hinted: found.applied,
            inherited: found.initial.last,
            ..Self::new(&found.initial)
        };
        // What was applied is committed.
        indexes.raise_commit(found.applied.min(indexes.last));
        indexes
    }

    /// The last entry of the log, durable or not.
    pub(super) fn last(&self) -> Index {
        self.last
    }

    /// The last entry that is known to be committed, durable here or not.
    pub(super) fn commit(&self) -> Index {
        self.commit
    }

    /// The last entry that the core has announced as committed and durable here. It announces no snapshot.
    pub(super) fn announced(&self) -> Index {
        self.announced
    }

    pub(super) fn applied(&self) -> Index {
        self.applied
    }

    /// The last entry that was here when the process started.
    pub(super) fn inherited(&self) -> Index {
        self.inherited
    }

    /// The number of entries in the log that are not applied yet.
    pub(super) fn unapplied(&self) -> u64 {
        self.last.saturating_sub(self.applied)
    }

    /// Records a new last entry or snapshot at `index`, which replaces any entries from that index on.
    pub(super) fn set_last(&mut self, index: Index) {
        debug_assert!(
            index > self.announced,
            "committed entry {index} must not be replaced: {self:?}"
        );
        self.last = index;
    }

    /// Notes that an entry is committed. A lower index than the known one changes nothing.
    pub(super) fn raise_commit(&mut self, index: Index) {
        self.commit = self.commit.max(index);
        self.assert_order();
    }

    /// Notes that the entries up to `index` are committed and durable here.
    pub(super) fn announce(&mut self, index: Index) {
        debug_assert!(
            self.announced < index && index <= self.last,
            "commit index {index} must increase and stay within the log: {self:?}"
        );
        self.announced = index;
        self.raise_commit(index);
    }

    /// Returns true if `index` is a plausible applied index: committed, and not below the current one.
    pub(super) fn may_be_applied(&self, index: Index) -> bool {
        (self.applied..=self.commit).contains(&index)
    }

    pub(super) fn set_applied(&mut self, index: Index) {
        debug_assert!(
            self.may_be_applied(index),
            "applied index {index} must not decrease or exceed the commit \
             index: {self:?}"
        );
        self.applied = index;
    }

    /// Returns the applied index to record in the log as a hint for restarts, once per `every` applied entries.
    pub(super) fn take_hint(&mut self, every: u64) -> Option<Index> {
        if self.applied < self.hinted.saturating_add(every) {
            return None;
        }
        self.hinted = self.applied;
        Some(self.hinted)
    }

    fn assert_order(&self) {
        debug_assert!(
            self.applied.max(self.announced) <= self.commit,
            "only committed entries can be announced or applied: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use coracle_proto::Configuration;

    use super::*;
    use crate::Floor;

    /// A replica that restarts with ten entries, no snapshot, and this applied hint.
    fn restarted(hint: Index) -> Indexes {
        Indexes::recovered(&RecoveredGroup {
            initial: Initial {
                last: 10,
                ..Initial::default()
            },
            born: 0,
            floor: Floor::first(0, Configuration::default()),
            applied: hint,
            known_in: None,
        })
    }

    #[test]
    fn an_applied_hint_counts_as_committed_as_far_as_the_log_goes() {
        for (hint, commit) in [(7, 7), (12, 10)] {
            let indexes = restarted(hint);
            assert_eq!((indexes.applied(), indexes.announced()), (0, 0));
            assert_eq!((indexes.commit(), indexes.inherited()), (commit, 10));
            assert!(indexes.may_be_applied(commit) && !indexes.may_be_applied(commit + 1));
        }
    }

    #[test]
    fn a_replay_writes_no_hint_below_the_one_that_was_found() {
        let mut indexes = restarted(7);
        indexes.announce(10);
        let hints = [5, 8, 9, 10].map(|index| {
            indexes.set_applied(index);
            indexes.take_hint(2)
        });
        assert_eq!(hints, [None, None, Some(9), None]);
    }

    #[test]
    fn a_leader_that_replaces_hinted_entries_causes_no_panic() {
        let mut indexes = restarted(7);
        indexes.set_applied(7);
        indexes.set_last(4);
        indexes.announce(4);
        assert_eq!((indexes.commit(), indexes.unapplied()), (7, 0));
    }
}
