//! Getting past an entry at which the state machine stands still, on every replica.
//!
//! An operator has it skipped by another entry, further on in the same log. So that all replicas go the same way, each
//! of them looks through what is committed before it applies any of it. One that had applied the entry by then begins
//! again without it, from its newest snapshot. An fsm that is to be removed passes over all that is left, because nobody
//! will ask for its state.

use std::collections::BTreeSet;

use coracle_proto::{Entry, EntryKind, Index};

use super::apply::configuration;
use super::history::{Stop, decode, read};
use super::worker::{Phase, Worker};
use crate::payload::{Body, retires, skips};
use crate::task::Doubt;
use crate::{Floor, SnapshotRef};

/// What is known of committed entries before they are applied.
#[derive(Debug, Clone, Default)]
pub(super) struct Ahead {
    /// Up to here they were looked at.
    seen: Index,
    /// Those that are skipped. Of those below the newest snapshot only the last.
    skipped: BTreeSet<Index>,
    /// The first that has the fsm retired.
    retired: Option<Index>,
    /// Up to here somebody looked for that one alone.
    looked: Index,
}

impl Ahead {
    /// As of a snapshot that was taken after this one was skipped, if it is not 0.
    pub(super) fn after(last: Index, skipped: Index) -> Self {
        Self {
            seen: last,
            skipped: (skipped > 0).then_some(skipped).into_iter().collect(),
            retired: None,
            looked: 0,
        }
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
        self.skipped
            .range(..=index)
            .next_back()
            .copied()
            .unwrap_or(0)
    }

    /// A snapshot was taken at `index`.
    pub(super) fn forget_below(&mut self, index: Index) {
        self.skipped = self.skipped.split_off(&self.last_skipped(index));
    }
}

impl Worker {
    /// Looks through what is committed for entries that have others skipped.
    pub(super) fn look_ahead(&mut self) -> Result<(), Stop> {
        while self.ahead.seen < self.commit {
            let entries = read(&self.context, self.group, self.ahead.seen + 1, self.commit)?;
            for entry in &entries {
                let skipped = skips(&entry.payload).filter(|_| entry.kind == EntryKind::Normal);
                if let Some(index) = skipped.filter(|index| *index < entry.index) {
                    self.skip(index)?;
                }
                if entry.kind == EntryKind::Normal && retires(&entry.payload) {
                    self.ahead.retired.get_or_insert(entry.index);
                }
                self.ahead.seen = self.ahead.seen.max(entry.index);
            }
        }
        Ok(())
    }

    /// Looks whether the fsm is to be removed, where nothing else that is committed could help.
    pub(super) fn look_for_the_end(&mut self) -> Result<(), Stop> {
        let seen = self.ahead.looked.max(self.ahead.seen);
        self.ahead.looked = seen.max(self.applied);
        while self.ahead.looked < self.commit && self.ahead.retired.is_none() {
            let from = self.ahead.looked + 1;
            for entry in &read(&self.context, self.group, from, self.commit)? {
                if entry.kind == EntryKind::Normal && retires(&entry.payload) {
                    self.ahead.retired.get_or_insert(entry.index);
                }
                self.ahead.looked = entry.index;
            }
        }
        Ok(())
    }

    /// Stands still no longer if the fsm is to be removed; whether it is.
    pub(super) fn gives_up_its_state(&mut self) -> Result<bool, Stop> {
        let Some(end) = self.ahead.retired.filter(|end| *end > self.applied) else {
            return Ok(false);
        };
        self.retire();
        self.stuck = None;
        while self.applied + 1 < end {
            for entry in &read(&self.context, self.group, self.applied + 1, end - 1)? {
                if entry.kind == EntryKind::Configuration {
                    self.configuration = configuration(entry)?;
                }
                self.applied = entry.index;
            }
        }
        let mut reports = Vec::new();
        self.waiters.covered(self.applied, &mut reports);
        self.reports.extend(reports);
        Ok(true)
    }

    fn skip(&mut self, index: Index) -> Result<(), Stop> {
        // One that is to be removed has nothing to begin again for.
        if !self.ahead.may_skip(index) || self.phase == Phase::Retired {
            return Ok(());
        }
        if index <= self.applied {
            return self.begin_again(index);
        }
        self.ahead.skipped.insert(index);
        Ok(())
    }

    /// This replica has applied the entry: it goes all the way again without it, as after a restart. Until it has
    /// caught up with itself, it is as it was.
    fn begin_again(&mut self, without: Index) -> Result<(), Stop> {
        self.stuck = None;
        let snapshot = self.snapshot.as_ref().map_or(0, |it| it.last.index);
        if snapshot >= without {
            return Err(Stop::Host(format!(
                "entry {without} is skipped, but has its effect in the newest snapshot here, that of entry {snapshot}"
            )));
        }
        self.catch_up_from(self.snapshot.clone())
    }

    /// Comes to where it is now once more, from this snapshot or from the first entry.
    pub(super) fn catch_up_from(&mut self, snapshot: Option<SnapshotRef>) -> Result<(), Stop> {
        // First, because a file that is given up may be the very same.
        self.snapshot.clone_from(&snapshot);
        self.give_up_saves(Doubt::Covered, true);
        // Two instances at once would need twice the memory.
        (self.live, self.frozen) = (None, None);
        let floor = Floor {
            snapshot,
            ..self.initial.clone()
        };
        let mut again = Self::new(self.group, self.context.clone(), &floor);
        (again.commit, again.returns) = (self.commit, self.returns + 1);
        again.saver = self.saver.clone();
        again.look_around()?;
        while again.applied < self.applied {
            // Its files are written at once, so that none is left waiting if it cannot go on.
            let applied = again.apply_up_to(self.applied);
            let saved = again.save_until(0);
            self.saver.cancel(true);
            applied.and(saved)?;
        }
        self.take_over(again);
        Ok(())
    }

    /// Whoever waits, and whoever reads, stays with the worker.
    fn take_over(&mut self, again: Self) {
        let mut before = std::mem::replace(self, again);
        before.reports.append(&mut self.reports);
        (self.reports, self.waiters) = (before.reports, before.waiters);
        (self.published, self.totals) = (before.published, before.totals);
        // What is kept for those who ask late is no longer true.
        let mut reports = Vec::new();
        self.waiters.covered(self.applied, &mut reports);
        self.reports.extend(reports);
    }
}

/// Whether the state machine can go on without an entry: the first one makes it, and the last one ends it.
pub(super) fn can_be_skipped(entry: &Entry) -> bool {
    let payload = decode(entry).ok();
    payload.is_some_and(|payload| match payload.body {
        Body::Commands(_)
        | Body::Checkpoint
        | Body::Export
        | Body::Epoch(_)
        | Body::Activate(_)
        | Body::Restore { .. } => true,
        Body::Create(_) | Body::Retire | Body::Skip { .. } | Body::Rewind => false,
    })
}
