//! Retains the log for followers that are receiving a snapshot.
//!
//! A transfer may outlast the checkpoint interval. If the entries after its snapshot were compacted meanwhile, the
//! follower would need another snapshot, and might never catch up.

use std::collections::BTreeMap;

use coracle_proto::{Index, PeerStatus, ReplicaId};

use crate::SnapshotRef;

/// The number of failed transfers, or checkpoints while a follower is down, after which its log is no longer retained.
const MAX_FAILURES: u32 = 8;

/// The followers that were sent a snapshot and have not caught up yet.
#[derive(Debug, Default)]
pub(super) struct CatchUps(BTreeMap<ReplicaId, CatchUp>);

#[derive(Debug)]
struct CatchUp {
    /// The last entry that the follower has, or will have with its snapshot.
    last_index: Index,
    /// The snapshot in transfer. An interrupted transfer can be resumed only with the same snapshot.
    snapshot: Option<SnapshotRef>,
    failures: u32,
}

impl CatchUps {
    /// Returns the snapshot to send: the one that `follower` has partly received, or else `newest`.
    pub(super) fn begin(&mut self, follower: ReplicaId, newest: SnapshotRef) -> SnapshotRef {
        if let Some(in_transfer) = self
            .0
            .get(&follower)
            .and_then(|catch_up| catch_up.snapshot.clone())
        {
            return in_transfer;
        }
        let catch_up = CatchUp {
            last_index: newest.last.index,
            snapshot: Some(newest.clone()),
            failures: 0,
        };
        self.0.insert(follower, catch_up);
        newest
    }

    pub(super) fn delivered(&mut self, follower: ReplicaId) {
        if let Some(catch_up) = self.0.get_mut(&follower) {
            catch_up.snapshot = None;
        }
    }

    pub(super) fn record_failure(&mut self, has_failed: impl Fn(ReplicaId) -> bool) {
        self.0.retain(|follower, catch_up| {
            catch_up.failures += u32::from(has_failed(*follower));
            catch_up.failures < MAX_FAILURES
        });
    }

    /// Forgets all followers, because the older snapshots may no longer be valid.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn snapshots(&self) -> impl Iterator<Item = &SnapshotRef> {
        self.0.values().flat_map(|catch_up| &catch_up.snapshot)
    }

    /// Returns the index up to which the log may be compacted without stranding a follower. `usual` is that index
    /// without lagging followers, and `lowest` is the limit of the extra retention.
    ///
    /// Forgets followers that are not in `peers`, have caught up, or need entries below `lowest`.
    pub(super) fn floor(&mut self, peers: &[PeerStatus], lowest: Index, usual: Index) -> Index {
        self.0.retain(|follower, CatchUp { last_index, .. }| {
            let Some(peer) = peers.iter().find(|peer| peer.id == *follower) else {
                return false;
            };
            let has_caught_up = peer.matched >= usual.max(*last_index);
            *last_index = peer.matched.max(*last_index);
            !has_caught_up && *last_index >= lowest
        });
        self.0
            .values()
            .map(|catch_up| catch_up.last_index)
            .fold(usual, Index::min)
    }

    /// Returns true if a tracked follower among `peers` has not reached `newest`, the index of the newest snapshot.
    pub(super) fn holds_log(&self, peers: &[PeerStatus], newest: Index) -> bool {
        let mut behind = peers.iter().filter(|peer| peer.matched < newest);
        behind.any(|peer| self.0.contains_key(&peer.id))
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::Digest;
    use coracle_proto::{Configuration, LogId, NodeId, ProgressState};

    use super::*;

    const FOLLOWER: ReplicaId = ReplicaId {
        node: NodeId(3),
        born: 0,
    };

    fn at(matched: Index) -> [PeerStatus; 1] {
        [PeerStatus {
            id: FOLLOWER,
            matched,
            next: matched + 1,
            state: ProgressState::Probe,
            active: true,
            inflight_appends: 0,
            inflight_bytes: 0,
        }]
    }

    fn snapshot(index: Index) -> SnapshotRef {
        SnapshotRef {
            last: LogId { term: 1, index },
            configuration: Configuration::default(),
            digest: Digest([1; 32]),
            plugin: Digest([2; 32]),
        }
    }

    fn sent(index: Index) -> CatchUps {
        let mut all = CatchUps::default();
        all.begin(FOLLOWER, snapshot(index));
        all
    }

    #[test]
    fn the_floor_stays_at_the_snapshot_and_then_follows_the_follower_until_it_has_caught_up() {
        let mut all = sent(100);
        assert_eq!(all.floor(&at(7), 0, 90), 90);
        assert_eq!(all.floor(&at(7), 0, 300), 100);
        assert_eq!(all.floor(&at(250), 0, 500), 250);
        assert_eq!(all.floor(&at(700), 0, 700), 700);
        assert_eq!(all.floor(&at(700), 0, 900), 900);
    }

    #[test]
    fn nothing_is_kept_for_one_that_is_gone_or_needs_more_than_the_limit() {
        assert_eq!(sent(100).floor(&[], 0, 300), 300);
        assert_eq!(sent(100).floor(&at(7), 101, 300), 300);
    }

    #[test]
    fn a_transfer_that_breaks_off_is_resumed_with_its_snapshot_but_not_for_ever() {
        let mut all = sent(100);
        for _ in 1..MAX_FAILURES {
            all.record_failure(|follower| follower == FOLLOWER);
            assert_eq!(all.begin(FOLLOWER, snapshot(300)), snapshot(100));
        }
        all.record_failure(|follower| follower == FOLLOWER);
        assert_eq!(all.floor(&at(7), 0, 300), 300);
        assert_eq!(all.begin(FOLLOWER, snapshot(300)), snapshot(300));
        all.delivered(FOLLOWER);
        assert_eq!(all.begin(FOLLOWER, snapshot(500)), snapshot(500));
    }
}
