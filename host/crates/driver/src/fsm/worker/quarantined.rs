//! Starts and ends a worker's quarantine, and does the work that a quarantined worker still owes to the comparison.
//!
//! A replica is *quarantined*, and applies no new entries, while its results are in dispute with other replicas. The
//! *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the *head*,
//! to detect divergence.

use coracle_proto::Index;

use crate::Event;
use crate::divergence::{ChainVerdict, Quarantine};
use crate::fsm::quarantine::{self, Change};
use crate::fsm::stop::StopReason;
use crate::fsm::worker::Worker;
use crate::task::Progress;

impl Worker {
    /// Resumes a quarantine from before a restart, unless the floor's snapshot ends it. The host must then pass
    /// [`quarantine_event`](Self::quarantine_event) to the node before the node's first turn.
    pub fn resume_quarantine(&mut self, quarantine: Quarantine) {
        let snapshot = self.pending_snapshot.as_ref();
        if snapshot.is_none_or(|snapshot| snapshot.last.index <= quarantine.through) {
            self.enter_quarantine(quarantine);
        }
    }

    /// Returns the event that tells the node about this worker's quarantine, if any.
    ///
    /// The worker reports the quarantine itself only after its first run, which may spend minutes on loading the state.
    /// A node that became the leader meanwhile would send the disputed state to other replicas.
    pub fn quarantine_event(&self) -> Option<Event> {
        Some(Event::Worker {
            group: self.status().group,
            progress: Progress::Quarantined(self.quarantine?),
        })
    }

    pub(super) fn on_chain_verdict(&mut self, ruling: ChainVerdict) {
        let chain_report = self.published().testimony(ruling.index);
        match chain_report
            .and_then(|chain_report| quarantine::change(self.quarantine, ruling, &chain_report))
        {
            Some(Change::Enter(quarantine)) => self.enter_quarantine(quarantine),
            // Repeat any step that has failed, so that an entry that still blocks the worker can be skipped.
            Some(Change::Lift) if self.quarantine.is_some() => {
                (self.quarantine, self.waiting) = (None, None);
            }
            Some(Change::Lift) | None => {}
        }
    }

    /// Returns the quarantine if the replica's state may still turn out to be the correct one.
    pub(super) fn undecided(&self) -> Option<Quarantine> {
        self.quarantine.filter(|current| !current.is_outvoted())
    }

    fn enter_quarantine(&mut self, quarantine: Quarantine) {
        (self.quarantine, self.was_blocked) = (Some(quarantine), true);
        self.applier.clear_stuck();
        self.stop_serving(&quarantine.to_string(), Progress::Quarantined(quarantine));
        self.applier.publish(self.state());
    }

    /// Returns false while the worker is quarantined. Another replica's snapshot or the fsm's removal ends a
    /// quarantine.
    pub(super) fn try_leave_quarantine(&mut self) -> Result<bool, StopReason> {
        let Some(quarantine) = self.quarantine else {
            return Ok(true);
        };
        self.install_pending_snapshot()?;
        if self.applier.applied() <= quarantine.through {
            self.applier.search_end();
            if !self.applier.skip_to_retirement(&mut self.outbox)? {
                return Ok(false);
            }
        }
        self.quarantine = None;
        Ok(true)
    }

    /// Computes the chain heads that an undecided replica lacks, because its vote may be the one that resolves the
    /// dispute. Returns true if more work is ready.
    ///
    /// A restart erases the heads, and the head at a checkpoint is known only once the image is saved.
    pub(super) fn prepare_chain_report(&mut self, budget: usize) -> Result<bool, StopReason> {
        let Some(quarantine) = self.undecided() else {
            return Ok(false);
        };
        let more = self.recompute_heads(quarantine.through, budget);
        self.applier.clear_stuck();
        if !matches!(more, Ok(true)) {
            self.applier.guest_mut().unload();
        }
        more
    }

    /// Saves the pending checkpoints, and applies up to `budget` of the entries up to `through` again.
    fn recompute_heads(&mut self, through: Index, budget: usize) -> Result<bool, StopReason> {
        self.applier.snapshots().saver().set_urgent(true);
        self.look_ahead()?;
        if self.applier.applied() > through {
            // The worker has jumped to the fsm's removal, so the next run ends the quarantine.
            return Ok(true);
        }
        self.applier.take_saved(&mut self.outbox)?;
        if self.waiting.is_some() {
            return Ok(false);
        }
        if self.applier.snapshots().saver().has_failed() {
            self.applier.save_all(&mut self.outbox)?;
        }
        let (applied, last) = (self.applier.applied(), self.last_to_apply().min(through));
        if applied == last && !self.applier.replicated().is_unlinked() {
            return Ok(false);
        }
        let budget = Index::try_from(budget).unwrap_or(Index::MAX);
        self.applier
            .apply_up_to(applied.saturating_add(budget).min(last), &mut self.outbox)?;
        Ok(self.applier.applied() < last)
    }
}
