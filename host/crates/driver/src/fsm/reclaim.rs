//! An idle fsm frees the disk of its deleted rows before it sleeps.
//!
//! Sleep would end the merge that drops them. And the old files stay until newer snapshots replace those that link them.

use coracle_contract::rows::Rows;

use super::applier::Applier;
use super::outbox::Outbox;
use crate::task::Progress;

/// The most times that sleep is put off for the same rows: half an hour on a node. A merge may have no room, and a follower
/// gets only the checkpoints that its leader wants.
const MAX_DELAYS: u32 = 900;

/// Files are wasteful above so many times the bytes of the rows and of [`SPARE_FLUSHES`]. The store merges earlier.
const WASTE_FACTOR: u64 = 2;
const SPARE_FLUSHES: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct Reclaim {
    /// The sum of the rows for which `delays` counts.
    sum: u64,
    delays: u32,
}

impl Reclaim {
    /// Returns true if the fsm is to stay awake. Checkpoints are asked for only after the merge, so two are enough.
    pub(super) fn delays_sleep(&mut self, applier: &Applier, outbox: &mut Outbox) -> bool {
        let store = applier.context().machines.store();
        let (Some(rows), Some(store)) = (applier.guest().rows(), store) else {
            return false;
        };
        if std::mem::replace(&mut self.sum, rows.sum()) != self.sum {
            self.delays = 0;
        }
        let spare = store.flush_bytes().saturating_mul(SPARE_FLUSHES);
        let most = rows
            .stored_bytes()
            .saturating_add(spare)
            .saturating_mul(WASTE_FACTOR);
        let (is_merged, snapshots) = (file_bytes(rows) <= most, applier.snapshots());
        if is_merged && snapshots.linked_bytes() <= most {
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

/// Files that cannot be listed count as none. The next read or checkpoint reports them.
fn file_bytes(rows: &Rows) -> u64 {
    let tree = rows.files().ok().flatten();
    tree.map_or(0, |tree| tree.files.iter().map(|it| it.bytes).sum())
}
