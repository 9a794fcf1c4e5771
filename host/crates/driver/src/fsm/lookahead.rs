//! What is known of committed entries before they are applied: which are skipped, and whether the fsm is to be removed.
//!
//! An operator has an entry at which the state machine stands still skipped by another entry, further on in the same log.
//! So that all replicas go the same way, each of them looks through what is committed before it applies any of it. One
//! that had applied the entry by then begins again without it, from its newest snapshot. An fsm that is to be removed
//! passes over all that is left, because nobody will ask for its state.

use std::collections::BTreeSet;

use coracle_proto::{Entry, EntryKind, GroupId, Index};

use super::entries::{decode, read};
use super::options::WorkerContext;
use crate::links::LinkEntry;
use crate::migration::MigrationEntry;
use crate::payload::{Body, retires, skips};

/// What a worker knows of its log up to the commit index.
#[derive(Debug)]
pub(super) struct Lookahead {
    commit: Index,
    /// Up to here the entries were looked at.
    seen: Index,
    /// The entries that are skipped. Of those below the newest snapshot only the last matters.
    skipped: BTreeSet<Index>,
    /// The first entry that has the fsm retired.
    end: Option<Index>,
    /// Up to here somebody looked for that one alone.
    searched: Index,
}

impl Lookahead {
    /// The lookahead behind `last`. `skipped`: the last entry up to there that was skipped, or 0.
    pub(super) fn after(last: Index, skipped: Index) -> Self {
        Self {
            commit: last,
            seen: last,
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

    /// The entry that has the fsm retired, if one was found.
    pub(super) fn end(&self) -> Option<Index> {
        self.end
    }

    /// The first committed entry that was not looked at.
    pub(super) fn unseen(&self) -> Option<Index> {
        (self.seen < self.commit).then_some(self.seen + 1)
    }

    /// Notes that an entry was looked at.
    pub(super) fn see(&mut self, entry: &Entry) {
        self.note_end(entry);
        self.seen = self.seen.max(entry.index);
    }

    /// Looks above `applied` whether the fsm is to be removed, where nothing else that is committed could help.
    pub(super) fn search_end(&mut self, context: &WorkerContext, group: GroupId, applied: Index) {
        self.searched = self.searched.max(self.seen).max(applied);
        // That the log cannot be read may be why the worker stands still.
        while self.searched < self.commit
            && self.end.is_none()
            && let Ok(entries) = read(context, group, self.searched + 1, self.commit)
        {
            for entry in &entries {
                self.note_end(entry);
                self.searched = entry.index;
            }
        }
    }

    fn note_end(&mut self, entry: &Entry) {
        if entry.kind == EntryKind::Normal && retires(&entry.payload) {
            self.end.get_or_insert(entry.index);
        }
    }

    /// Has an entry skipped that is not applied yet. `snapshot`: the index of the newest one.
    pub(super) fn skip(&mut self, index: Index, snapshot: Index) {
        self.skipped = self.skipped.split_off(&self.last_skipped(snapshot));
        self.skipped.insert(index);
    }

    pub(super) fn skips(&self, index: Index) -> bool {
        self.skipped.contains(&index)
    }

    /// Whether an entry could still be skipped: whoever had a later one skipped had got past it.
    pub(super) fn may_skip(&self, index: Index) -> bool {
        self.skipped.last().is_none_or(|last| *last < index)
    }

    /// The last one that is skipped up to `index`, or 0.
    pub(super) fn last_skipped(&self, index: Index) -> Index {
        let last = self.skipped.range(..=index).next_back();
        last.copied().unwrap_or(0)
    }
}

/// The earlier entry that this one has skipped, if that is what it is for.
pub(super) fn skipped_by(entry: &Entry) -> Option<Index> {
    skips(&entry.payload).filter(|index| entry.kind == EntryKind::Normal && *index < entry.index)
}

/// Returns true if the state machine can go on without an entry: the first one makes it, and the last one ends it.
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
        | Body::Rollback(_)
        | Body::Recovery(_)
        | Body::Restore { .. } => true,
        Body::Operation(_) => payload.body.restored_upload().is_some(),
        Body::Link(entry) => matches!(entry, LinkEntry::Receipts { .. }),
        Body::Migration(entry) => matches!(entry, MigrationEntry::Step { .. }),
        Body::Create(_)
        | Body::CreateFrom { .. }
        | Body::Start
        | Body::Retire
        | Body::Skip { .. }
        | Body::Rewind
        | Body::RewindWithHooks => false,
    })
}
