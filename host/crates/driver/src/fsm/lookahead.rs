//! Scans committed entries for skips and for the fsm's removal, before they are applied.
//!
//! An operator skips an entry that blocks the fsm by appending a `Skip` entry to the same log. Each replica scans the
//! committed entries before applying them, so that all skip the same entries. A replica that has already applied the
//! entry rebuilds from its newest snapshot. An fsm that is being removed skips all remaining entries.
//!
//! To *retire* an fsm is to record its removal in its own log, before its replicas are deleted.

use std::collections::BTreeSet;

use coracle_proto::{Entry, EntryKind, GroupId, Index};

use super::entries::{decode, read};
use super::options::WorkerContext;
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::payload::{Body, retires};

/// The result of scanning the log up to the commit index.
#[derive(Debug)]
pub(super) struct Lookahead {
    commit: Index,
    /// The index of the last scanned entry.
    scanned: Index,
    /// The indexes of the skipped entries. Among those that the newest snapshot covers, only the highest is needed.
    skipped: BTreeSet<Index>,
    /// The first entry that retires the fsm.
    end: Option<Index>,
    /// The last index scanned by `search_end`.
    searched: Index,
}

impl Lookahead {
    /// Starts scanning after `last`. `skipped` is the last skipped entry so far, or 0.
    pub(super) fn after(last: Index, skipped: Index) -> Self {
        Self {
            commit: last,
            scanned: last,
            skipped: (skipped > 0).then_some(skipped).into_iter().collect(),
            end: None,
            searched: 0,
        }
    }

    pub(super) fn commit(&self) -> Index {
        self.commit
    }

    pub(super) fn commit_through(&mut self, index: Index) {
        self.commit = self.commit.max(index);
    }

    /// Returns the entry that retires the fsm, if one was found.
    pub(super) fn end(&self) -> Option<Index> {
        self.end
    }

    /// Returns the first committed entry that has not been scanned.
    pub(super) fn next_unscanned(&self) -> Option<Index> {
        (self.scanned < self.commit).then_some(self.scanned + 1)
    }

    /// Marks an entry as scanned.
    pub(super) fn mark_scanned(&mut self, entry: &Entry) {
        self.record_retirement(entry);
        self.scanned = self.scanned.max(entry.index);
    }

    /// Searches after `applied` for an entry that retires the fsm, when no other entry could unblock the worker.
    pub(super) fn search_end(&mut self, context: &WorkerContext, group: GroupId, applied: Index) {
        self.searched = self.searched.max(self.scanned).max(applied);
        // Ignore read errors, which may be the reason why the worker has stopped.
        while self.searched < self.commit
            && self.end.is_none()
            && let Ok(entries) = read(context, group, self.searched + 1, self.commit)
        {
            for entry in &entries {
                self.record_retirement(entry);
                self.searched = entry.index;
            }
        }
    }

    fn record_retirement(&mut self, entry: &Entry) {
        if entry.kind == EntryKind::Normal && retires(&entry.payload) {
            self.end.get_or_insert(entry.index);
        }
    }

    /// Marks an unapplied entry as skipped. `snapshot` is the index of the newest snapshot.
    pub(super) fn skip(&mut self, index: Index, snapshot: Index) {
        self.skipped = self.skipped.split_off(&self.last_skipped(snapshot));
        self.skipped.insert(index);
    }

    pub(super) fn skips(&self, index: Index) -> bool {
        self.skipped.contains(&index)
    }

    /// Returns true if an entry can still be skipped. A skip of a later entry proves that a replica got past it.
    pub(super) fn may_skip(&self, index: Index) -> bool {
        self.skipped.last().is_none_or(|last| *last < index)
    }

    /// Returns the last skipped entry up to `index`, or 0.
    pub(super) fn last_skipped(&self, index: Index) -> Index {
        let last = self.skipped.range(..=index).next_back();
        last.copied().unwrap_or(0)
    }
}

/// Returns true if the fsm can continue without this entry, unlike, for example, its creation or retirement.
pub(super) fn can_be_skipped(entry: &Entry) -> bool {
    let payload = decode(entry).ok();
    payload.is_some_and(|payload| match payload.body {
        Body::Commands(_)
        | Body::Timers { .. }
        | Body::OrderedTimers { .. }
        | Body::Checkpoint
        | Body::Export
        | Body::Epoch(_)
        | Body::Activate(_)
        | Body::ActivateDroppingTimers(_)
        | Body::Rollback(_)
        | Body::Recovery(_)
        | Body::Restore { .. } => true,
        Body::Operation(_) => payload.body.restored_upload().is_some(),
        Body::Link(entry) => matches!(
            entry,
            LinkEntry::Receipts { .. } | LinkEntry::PriorityReceipts { .. }
        ),
        Body::Migration(entry) => matches!(entry, MigrationEntry::Step { .. }),
        Body::Create(_)
        | Body::CreateFrom { .. }
        | Body::Start
        | Body::SetPaused(_)
        | Body::FailedWork(_)
        | Body::Retire
        | Body::Skip { .. }
        | Body::Rewind
        | Body::RewindWithHooks => false,
    })
}
