//! Frees the disk space of deleted rows.
//!
//! The store merges only after flushes, which a lightly used fsm rarely has, so the worker requests a compaction when
//! its tables have shrunk. The old files stay until newer snapshots replace those that link them. Sleep is postponed
//! meanwhile, because an fsm wakes up with the files of its newest snapshot.
//!
//! A *worker* applies one group's committed entries to its state machine.

use coracle_contract::rows::{Compaction, Rows};
use coracle_proto::Index;

use super::applier::Applier;
use super::outbox::Outbox;
use super::stop::StopReason;
use crate::task::Progress;

/// How many times sleep may be postponed for the same rows: half an hour on a node. A limit is needed because a merge
/// may lack disk space, and a follower cannot start checkpoints.
const MAX_DELAYS: u32 = 900;

/// Table files need merging once they exceed this multiple of the rows' size plus [`SPARE_FLUSHES`] flushes. The
/// store's own threshold is lower, so such a merge is already due.
const WASTE_FACTOR: u64 = 2;
const SPARE_FLUSHES: u64 = 2;

/// A compaction rewrites all rows, so it starts only after `1 / DELETED_FRACTION` of the data, and at least
/// [`MIN_DELETED_BYTES`], has been deleted.
const DELETED_FRACTION: u64 = 8;
const MIN_DELETED_BYTES: u64 = 1 << 20;

/// The number of `step` calls to wait after a compaction, so that a long series of deletions does not merge
/// continuously.
const PAUSE_STEPS: u32 = 12;

#[derive(Debug, Default)]
enum Phase {
    /// The files that the worker started with have not been measured.
    #[default]
    Starting,
    Watching,
    /// `peak_bytes` is restored if the compaction is incomplete.
    Compacting {
        peak_bytes: u64,
    },
    Pausing {
        steps: u32,
    },
}

/// Decides when to compact an fsm's table files.
#[derive(Debug, Default)]
pub(super) struct SpaceReclaimer {
    /// The checksum of the rows to which `delays` applies.
    sum: u64,
    delays: u32,
    phase: Phase,
    /// The largest size of the rows since the last compaction began.
    peak_bytes: u64,
    /// The applied index when the last compaction ended.
    compacted_at: Option<Index>,
}

impl SpaceReclaimer {
    pub(super) fn observe(&mut self, applier: &Applier) {
        self.peak_bytes = self.peak_bytes.max(stored_bytes(applier));
    }

    /// Starts a compaction that is due, or publishes the end of a compaction. The guest must be imaged and live.
    pub(super) fn step(&mut self, applier: &mut Applier) -> Result<(), StopReason> {
        match self.phase {
            Phase::Starting if applier.guest().rows().is_none() => self.phase = Phase::Watching,
            Phase::Starting => {
                // Rows may have been deleted before a restart, so estimate the peak from the files. Subtract a quarter
                // for their indexes and filters.
                self.peak_bytes = self.peak_bytes.max(disk_bytes(applier) / 4 * 3);
                self.phase = Phase::Watching;
            }
            Phase::Pausing { steps: 0 } => self.phase = Phase::Watching,
            Phase::Pausing { steps } => self.phase = Phase::Pausing { steps: steps - 1 },
            Phase::Watching | Phase::Compacting { .. } => {}
        }
        if matches!(self.phase, Phase::Watching) && self.is_due(applier) {
            if !applier.guest_mut().compact_rows()? {
                return Ok(());
            }
            if disk_bytes(applier) > 0 || applier.snapshots().unsaved() > 0 {
                self.phase = Phase::Compacting {
                    peak_bytes: self.peak_bytes,
                };
            }
            self.peak_bytes = stored_bytes(applier);
        }
        if let Phase::Compacting { peak_bytes } = self.phase {
            self.finish_compaction(applier, peak_bytes);
        }
        Ok(())
    }

    fn is_due(&self, applier: &Applier) -> bool {
        let deleted = self.peak_bytes.saturating_sub(stored_bytes(applier));
        deleted >= MIN_DELETED_BYTES.max(self.peak_bytes / DELETED_FRACTION)
    }

    fn finish_compaction(&mut self, applier: &Applier, peak_bytes: u64) {
        let rows = applier.guest().rows();
        let has_freed_files = match rows.map(Rows::compaction).unwrap_or_default() {
            Compaction::Running => return,
            Compaction::Done => true,
            Compaction::Incomplete => {
                self.peak_bytes = self.peak_bytes.max(peak_bytes);
                rows.map_or(0, file_bytes) < applier.snapshots().linked_bytes()
            }
        };
        if has_freed_files {
            self.compacted_at = Some(applier.applied());
            applier
                .guest()
                .published()
                .publish_compaction(applier.applied());
        }
        self.phase = Phase::Pausing { steps: PAUSE_STEPS };
    }

    /// Returns true if the fsm must stay awake to free disk space.
    ///
    /// Requests checkpoints only after the merge. Two checkpoints then replace both retained snapshots, which link the
    /// old files.
    pub(super) fn delays_sleep(&mut self, applier: &Applier, outbox: &mut Outbox) -> bool {
        let store = applier.context().machines.store();
        let (Some(rows), Some(store)) = (applier.guest().rows(), store) else {
            return false;
        };
        if std::mem::replace(&mut self.sum, rows.sum()) != self.sum {
            self.delays = 0;
        }
        let spare = store.flush_bytes().saturating_mul(SPARE_FLUSHES);
        let max_bytes = rows
            .stored_bytes()
            .saturating_add(spare)
            .saturating_mul(WASTE_FACTOR);
        let is_compacting = matches!(self.phase, Phase::Compacting { .. }) || self.is_due(applier);
        let is_merged = !is_compacting && file_bytes(rows) <= max_bytes;
        let snapshots = applier.snapshots();
        let is_saved = self.compacted_at < Some(snapshots.index());
        if is_merged && is_saved && snapshots.linked_bytes() <= max_bytes {
            self.delays = 0;
            return false;
        }
        if self.delays == MAX_DELAYS {
            return false;
        }
        self.delays += 1;
        if is_merged && snapshots.unsaved() == 0 {
            outbox.progress(Progress::CheckpointDue { urgent: false });
        }
        true
    }
}

fn stored_bytes(applier: &Applier) -> u64 {
    applier.guest().rows().map_or(0, Rows::stored_bytes)
}

/// The size of the table files in use, or of those in a recent snapshot if that is larger.
fn disk_bytes(applier: &Applier) -> u64 {
    let in_use = applier.guest().rows().map_or(0, file_bytes);
    in_use.max(applier.snapshots().linked_bytes())
}

/// Returns the size of the table files, or 0 if they cannot be listed. The next read or checkpoint reports the error.
fn file_bytes(rows: &Rows) -> u64 {
    let tree = rows.files().ok().flatten();
    tree.map_or(0, |tree| tree.files.iter().map(|file| file.bytes).sum())
}
