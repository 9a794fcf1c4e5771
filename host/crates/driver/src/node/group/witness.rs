//! Log compaction for witnesses, which have no state machine and no snapshot files.
//!
//! A witness simply discards old entries, and catches up through a snapshot that has no file.
//!
//! A log's *floor* is the point up to which its entries have been compacted away.

use coracle_proto::{Configuration, HardState, Index, Input, LogId, PersistId, SnapshotMeta};

use super::replica::Replica;
use super::snapshot::Snapshotting;
use super::{Group, ReplicaKind, Turn};
use crate::{Floor, WriteKind};

/// The number of excess entries at which a witness compacts its log, to avoid a floor write per entry.
const SLACK_ENTRIES: u64 = 256;

impl Snapshotting {
    /// Compacts a witness's log once it is long enough.
    pub(super) fn compact_witness_log(&mut self, replica: &mut Replica, turn: &mut Turn<'_>) {
        if replica.kind != ReplicaKind::Witness {
            return;
        }
        let commit = replica.indexes.commit();
        replica.indexes.set_applied(commit);
        let retained = turn.config.retained_entries;
        let index = commit.saturating_sub(retained);
        if index < self.floor().saturating_add(SLACK_ENTRIES) {
            return;
        }
        if let Some(floor) = replica.bare_floor_at(index) {
            self.compact(replica, turn, floor);
        }
    }
}

impl Replica {
    fn bare_floor_at(&self, index: Index) -> Option<Floor> {
        let term = self.raft.term_at(index)?;
        let configuration = self.raft.configuration_at(index)?.clone();
        Some(floor_without_snapshot(LogId { term, index }, configuration))
    }
}

impl Group {
    /// Raises a witness's floor to a leader's snapshot.
    pub(super) fn install_bare(
        &mut self,
        turn: &mut Turn<'_>,
        id: PersistId,
        hard_state: Option<HardState>,
        meta: &SnapshotMeta,
    ) {
        self.replica.set_kind(turn, ReplicaKind::Witness);
        self.reset_log(meta.last.index);
        let floor = floor_without_snapshot(meta.last, meta.configuration.clone());
        let kind = WriteKind::Install { hard_state, floor };
        self.replica.write(turn, Some(id), kind);
        self.snapshots.installing_bare(id, meta.clone());
    }

    /// Tells the core that a floor without a snapshot is durable.
    pub(super) fn on_compacted_bare(&mut self, turn: &mut Turn<'_>, floor: LogId) {
        let configuration = self.replica.raft.configuration_at(floor.index);
        let snapshot = SnapshotMeta {
            last: floor,
            configuration: configuration.cloned().unwrap_or_default(),
        };
        self.step(turn, Input::Compacted { floor, snapshot });
    }
}

fn floor_without_snapshot(last: LogId, configuration: Configuration) -> Floor {
    Floor {
        last,
        configuration,
        snapshot: None,
    }
}
