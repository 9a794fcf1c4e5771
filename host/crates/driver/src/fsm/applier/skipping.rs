//! Passes over entries that an operator has skipped, or that precede the removal of the fsm.
//!
//! To *retire* an fsm is to record its removal in its own log, before its replicas are deleted.

use coracle_proto::{EntryKind, Index, LogId};

use crate::SnapshotRef;
use crate::fsm::applier::Applier;
use crate::fsm::entries::{configuration, decode, read};
use crate::fsm::lookahead::Lookahead;
use crate::fsm::outbox::Outbox;
use crate::fsm::replicated::Phase;
use crate::fsm::stop::StopReason;
use crate::fsm::verdict::Verdict;
use crate::payload::{Body, retires, skipped_by};

impl Applier {
    /// Scans the committed entries for `Skip` entries. Returns true if one forced a rebuild.
    pub(in crate::fsm) fn look_ahead(&mut self, outbox: &mut Outbox) -> Result<bool, StopReason> {
        let mut has_rebuilt = false;
        while let Some(from) = self.lookahead.next_unscanned() {
            for entry in &read(&self.context, self.group, from, self.lookahead.commit())? {
                if let Some(index) = skipped_by(entry) {
                    has_rebuilt |= self.skip(index, outbox)?;
                }
                self.lookahead.mark_scanned(entry);
            }
        }
        Ok(has_rebuilt)
    }

    /// Skips an entry. Returns true if it was already applied and the state was rebuilt without it.
    fn skip(&mut self, index: Index, outbox: &mut Outbox) -> Result<bool, StopReason> {
        // A retired fsm has no state to rebuild.
        if !self.lookahead.may_skip(index) || *self.replicated.phase() == Phase::Retired {
            return Ok(false);
        }
        let snapshot = self.snapshots.index();
        if index > self.applied() {
            self.lookahead.skip(index, snapshot);
            return Ok(false);
        }
        self.stuck = None;
        if snapshot >= index {
            self.snapshots.record_skipped_entry();
            return Err(StopReason::Host(format!(
                "cannot skip entry {index}: this replica's newest snapshot, at entry {snapshot}, already includes \
                 its effects"
            )));
        }
        self.catch_up_from(self.snapshots.newest().cloned(), outbox)?;
        Ok(true)
    }

    /// Applies the entry at `position` that skips the entry `index`. The skip itself took effect at the commit.
    pub(super) fn finish_skip(&mut self, position: LogId, index: Index) -> Verdict {
        // Pause the links, because a lost replica may have applied the skipped entry and sent its messages.
        if let Some(host_state) = self.replicated.host_state_mut() {
            host_state.hold_links(position);
        }
        // Another replica may have taken the checkpoint between the two entries with the skipped entry's effects. That
        // replica is halted until it can fetch a newer snapshot.
        if self.snapshots.last_checkpoint() >= index {
            self.snapshots.make_urgent();
        }
        Verdict::DONE
    }

    /// Rebuilds the current state from `snapshot`, or from the first entry. `self` is replaced only on success.
    pub(in crate::fsm) fn catch_up_from(
        &mut self,
        snapshot: Option<SnapshotRef>,
        outbox: &mut Outbox,
    ) -> Result<(), StopReason> {
        self.snapshots.return_to(snapshot.clone(), outbox);
        // Drop the live instance first, because two instances would need twice the memory.
        self.guest.unload();
        let saver = self.snapshots.saver();
        let mut rebuilt = Self::new(self.group, self.context.clone(), &self.first, saver.clone());
        // Use a scratch outbox, because no client waits for these entries any more.
        let mut replay_outbox = Outbox::default();
        rebuilt.commit_through(self.lookahead.commit());
        rebuilt.guest.repeat_through(self.applied());
        if let Some(snapshot) = snapshot {
            rebuilt.install(snapshot, &mut replay_outbox)?;
        }
        rebuilt.look_ahead(&mut replay_outbox)?;
        while rebuilt.applied() < self.applied() {
            // Save snapshots immediately, so that none remains queued after an error.
            let applied = rebuilt.apply_up_to(self.applied(), &mut replay_outbox);
            let saved = rebuilt.save_all(&mut replay_outbox);
            saver.cancel(true);
            applied.and(saved)?;
        }
        let before = std::mem::replace(self, rebuilt);
        self.guest.take_over_from(before.guest);
        self.totals = before.totals;
        replay_outbox
            .take()
            .into_iter()
            .for_each(|report| outbox.report(report));
        // The results cached for late waiters are now stale.
        outbox.on_snapshot_installed(self.applied());
        Ok(())
    }

    /// Whether the next committed entry needs neither the guest nor the disk. An fsm that has no space for its snapshot
    /// still applies such entries, because the removal of a linked fsm consists of them.
    pub(in crate::fsm) fn is_before_bookkeeping(&self) -> bool {
        let next = self.applied() + 1;
        if next > self.lookahead.commit() || self.replicated.is_frozen() {
            return false;
        }
        let entries = read(&self.context, self.group, next, next).unwrap_or_default();
        entries.first().is_some_and(|entry| {
            entry.kind != EntryKind::Normal
                || decode(entry).is_ok_and(|payload| {
                    matches!(payload.body, Body::Operation(_))
                        && payload.body.restored_upload().is_none()
                })
        })
    }

    /// Searches for an entry that retires the fsm, when no other committed entry could unblock the worker.
    pub(in crate::fsm) fn search_end(&mut self) {
        let applied = self.applied();
        self.lookahead
            .search_end(&self.context, self.group, applied);
    }

    /// Jumps to the last committed entry if it retires the fsm and the log before it is gone. Returns true if so.
    ///
    /// Without this, an fsm that has lost its snapshot on all replicas could never be removed. The last entry is
    /// enough, because the reconciler repeats its proposal until the worker has retired.
    pub(in crate::fsm) fn retire_without_log(&mut self, outbox: &mut Outbox) -> bool {
        let (next, last) = (self.applied() + 1, self.lookahead.commit());
        let entry_at = |index| read(&self.context, self.group, index, index).ok()?.pop();
        let is_due = next < last
            && entry_at(last)
                .is_some_and(|entry| entry.kind == EntryKind::Normal && retires(&entry.payload))
            && entry_at(next).is_none();
        if is_due {
            self.retire(outbox);
            self.stuck = None;
            self.replicated.skip_to(last - 1);
            self.lookahead = Lookahead::after(last - 1, 0);
            self.lookahead.commit_through(last);
            outbox.on_snapshot_installed(self.applied());
        }
        is_due
    }

    /// Drops the state and jumps to the entry that retires the fsm. Returns false if no such entry is known.
    pub(in crate::fsm) fn skip_to_retirement(
        &mut self,
        outbox: &mut Outbox,
    ) -> Result<bool, StopReason> {
        let Some(end) = self.lookahead.end().filter(|end| *end > self.applied()) else {
            return Ok(false);
        };
        self.retire(outbox);
        self.stuck = None;
        while self.applied() + 1 < end {
            for entry in &read(&self.context, self.group, self.applied() + 1, end - 1)? {
                if entry.kind == EntryKind::Configuration {
                    self.replicated.configure(configuration(entry)?);
                }
                self.replicated.skip_to(entry.index);
            }
        }
        outbox.on_snapshot_installed(self.applied());
        Ok(true)
    }
}
