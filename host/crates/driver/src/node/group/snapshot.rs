//! Sends and installs a group's snapshots, and compacts the log below them.
//!
//! A log's *floor* is the point up to which its entries have been compacted away. A *witness* is a replica that votes,
//! but stores no commands and runs no state machine.

use std::collections::{BTreeMap, VecDeque};

use coracle_proto::{
    Envelope, HardState, Index, Input, LogId, Message, PersistId, ReplicaId, SnapshotMeta, Status,
    Term,
};

use super::super::SendSnapshot;
use super::super::tail::{Tail, retained};
use super::super::turn::is_node_write;
use super::availability::Availability;
use super::catch_up::CatchUps;
use super::damage::Damage;
use super::proposals::Proposals;
use super::replica::Replica;
use super::skips::Skips;
use super::{Group, ReplicaKind, Turn};
use crate::task::Task;
use crate::{Floor, SnapshotCondition, SnapshotRef, WriteKind};

/// A group's snapshots, and the transfers, installations and compactions in progress.
#[derive(Debug, Default)]
pub(in crate::node) struct Snapshotting {
    /// This replica's newest snapshot.
    newest: Option<SnapshotRef>,
    /// The last damage that was found. It is obsolete once there is a newer snapshot.
    damage: Option<Box<Damage>>,
    /// The snapshot that the durable floor references.
    durable: Option<SnapshotRef>,
    /// The last requested floor, which may not be durable yet.
    floor: Index,
    /// The first entry that is kept for a rollback.
    retain_from: Option<Index>,
    catch_ups: CatchUps,
    pub(super) tail: Tail,
    /// The size of the tables, with which the retained log grows.
    row_bytes: u64,
    /// Whether extra log entries are being retained for followers that are catching up.
    retains_for_followers: bool,
    /// A received snapshot that the core has not accepted yet.
    arrived: Option<SnapshotRef>,
    /// The installed snapshots whose floor write is in flight.
    installing: BTreeMap<PersistId, SnapshotRef>,
    compacting: VecDeque<(PersistId, LogId, Option<SnapshotRef>)>,
    /// The peers that could not be sent a snapshot, because none was available or the peer is down.
    unsent: Vec<ReplicaId>,
    /// A witness's floor writes in flight.
    installing_bare: BTreeMap<PersistId, SnapshotMeta>,
}

impl Snapshotting {
    pub(super) fn recovered(floor: Floor) -> Self {
        Self {
            newest: floor.snapshot.clone(),
            durable: floor.snapshot,
            floor: floor.last.index,
            ..Self::default()
        }
    }

    pub(super) fn newest(&self) -> Option<&SnapshotRef> {
        self.newest.as_ref()
    }

    pub(super) fn condition(&self, raft: &Status) -> SnapshotCondition {
        match self.damage.as_ref().zip(self.newest()) {
            Some((damage, newest)) if damage.last == newest.last => damage.condition(raft),
            _ => SnapshotCondition::Intact,
        }
    }

    /// Returns the last requested floor.
    pub(super) fn floor(&self) -> Index {
        self.floor
    }

    pub(super) fn installing_bare(&mut self, id: PersistId, meta: SnapshotMeta) {
        self.installing_bare.insert(id, meta);
    }

    /// Returns the snapshots whose files are still needed. Any floor write in flight may be the last before a crash.
    fn needed(&self) -> Vec<SnapshotRef> {
        let mut needed: Vec<SnapshotRef> = Vec::new();
        let all = self.durable.iter().chain(&self.newest).chain(&self.arrived);
        let all = all.chain(self.catch_ups.snapshots());
        let named = self.compacting.iter().flat_map(|(_, _, named)| named);
        for snapshot in all.chain(self.installing.values()).chain(named) {
            if !needed.contains(snapshot) {
                needed.push(snapshot.clone());
            }
        }
        needed
    }

    pub(super) fn send(&mut self, replica: &Replica, turn: &mut Turn<'_>, to: ReplicaId) {
        let newest = self.newest.clone();

        let newest = newest.filter(|_| replica.health.availability != Availability::Quarantined);
        match newest.filter(|_| !turn.shared.down.contains(&to.node)) {
            Some(newest) => {
                if let Some(damage) = &mut self.damage {
                    damage.needed_by.insert(to.node);
                }
                let snapshot = self.catch_ups.begin(to, newest);
                turn.out.snapshots.push(SendSnapshot {
                    group: replica.group,
                    from: replica.id,
                    to,
                    term: replica.term,
                    snapshot,
                });
            }
            None => self.unsent.push(to),
        }
    }

    /// Compacts the log that was retained for followers, once they no longer need it or disk space is low. This cannot
    /// wait for the next checkpoint, which never comes if the fsm is idle or the disk is full.
    pub(super) fn release_log(&mut self, replica: &mut Replica, turn: &mut Turn<'_>) {
        let Some(newest) = self.newest().filter(|_| self.retains_for_followers) else {
            return;
        };
        let peers = replica.raft.status().peers;
        let is_needed = self.catch_ups.holds_log(&peers, newest.last.index);
        if !is_needed || turn.shared.fitness.has(crate::Unfit::Disk) {
            self.retains_for_followers = false;
            self.retain_log_from(replica, turn, self.retain_from);
        }
    }

    /// Handles a durable checkpoint by compacting the log below it.
    pub(super) fn on_checkpoint(
        &mut self,
        replica: &mut Replica,
        turn: &mut Turn<'_>,
        snapshot: SnapshotRef,
    ) {
        let newest = self.newest.as_ref();
        let newest = newest.map_or(0, |newest| newest.last.index);
        // A checkpoint beyond the commit index comes from an earlier replica's worker.
        let is_from_old_replica = snapshot.last.index > replica.indexes.commit();
        if is_from_old_replica || snapshot.last.index <= newest.max(self.floor) {
            self.retain_files(replica, turn);
            return;
        }
        self.newest = Some(snapshot.clone());
        let down = &turn.shared.down;
        self.catch_ups
            .record_failure(|follower| down.contains(&follower.node));
        if let Some(floor) = self.floor_below(replica, turn, snapshot) {
            self.compact(replica, turn, floor);
        }
    }

    pub(super) fn set_row_bytes(&mut self, bytes: u64) {
        self.row_bytes = bytes;
    }

    /// Retains the entries from `from` on. Compacts earlier ones immediately, because an idle fsm has no next
    /// checkpoint.
    pub(super) fn retain_log_from(
        &mut self,
        replica: &mut Replica,
        turn: &mut Turn<'_>,
        from: Option<Index>,
    ) {
        self.retain_from = from;
        let (current_floor, is_full) = (self.floor, replica.kind == ReplicaKind::Full);
        let above = self.newest.clone();
        let above = above.filter(|snapshot| is_full && snapshot.last.index > current_floor);
        let higher = above.and_then(|snapshot| self.floor_below(replica, turn, snapshot));
        if let Some(higher) = higher.filter(|floor| floor.last.index > current_floor) {
            self.compact(replica, turn, higher);
        }
    }

    /// Requests a checkpoint to replace a corrupt snapshot. Otherwise, a follower that needs the snapshot would wait
    /// for the next regular checkpoint, which an idle group never takes.
    fn on_damaged(
        &mut self,
        replica: &Replica,
        proposals: &mut Proposals,
        turn: &mut Turn<'_>,
        last: LogId,
    ) {
        self.catch_ups.clear();
        let newest = self.newest.as_ref();
        if newest.is_some_and(|newest| newest.last == last) {
            if self.damage.as_ref().is_none_or(|known| known.last != last) {
                self.damage = Some(Box::new(Damage::new(last)));
            }
            replica.send_task(turn, Task::SnapshotDamaged);
            proposals.checkpoint.report(false);
        }
    }

    /// Installs a peer's snapshot in place of a lost one. It must end at the same entry, or at a later entry that
    /// matches the log. Other snapshots are ignored.
    pub(in crate::node) fn on_fetched(
        &mut self,
        replica: &mut Replica,
        skips: &Skips,
        proposals: &mut Proposals,
        turn: &mut Turn<'_>,
        snapshot: SnapshotRef,
        last_skipped: Index,
    ) {
        // The snapshot was fetched for an earlier replica of this node. If this one is a witness, it would restart as a
        // full replica whose log has no payloads.
        if replica.kind != ReplicaKind::Full {
            return;
        }
        let last = snapshot.last;
        // A newer snapshot from the leader has arrived meanwhile. Compare with the floor, which rises immediately,
        // because `newest` changes only once that snapshot is durable.
        if last.index < self.floor {
            self.retain_files(replica, turn);
            return;
        }
        let newest = self.newest.clone();
        let is_same_entry = newest.as_ref().is_some_and(|newest| newest.last == last);
        // Image files for the same entry can differ between replicas.
        let is_other_file = is_same_entry
            && newest
                .as_ref()
                .is_some_and(|newest| newest.digest != snapshot.digest);
        let newer = newest.is_none_or(|newest| newest.last.index < last.index);
        // A snapshot can arrive before its last entry is known to be committed. The log must not be compacted that far
        // yet, so leave it to the next attempt.
        let committed = last.index <= replica.indexes.announced();
        let can_install = newer && committed && replica.raft.term_at(last.index) == Some(last.term);
        // Reject the snapshot during a skip. It includes the entry being skipped, and this may be the last replica that
        // has not applied that entry.
        let can_install = can_install && !skips.is_in_flight();
        if !is_same_entry && !can_install
            || skips.rules_out_snapshot(replica, turn, last.index, last_skipped)
        {
            self.retain_files(replica, turn);
            return;
        }
        // This replica's previous state may have been wrong, and may belong to another plugin.
        self.catch_ups.clear();
        proposals.callers.forget();
        self.damage = None;
        if is_other_file || (newer && last.index > self.floor) {
            self.newest = Some(snapshot.clone());
            if let Some(floor) = self.floor_below(replica, turn, snapshot.clone()) {
                self.compact(replica, turn, floor);
            }
        }
        turn.task(replica.group, Task::Install { snapshot });
    }

    /// Chooses how far to compact the log below `snapshot`. Retains extra entries for lagging followers and for a
    /// rollback, unless disk space is low.
    fn floor_below(
        &mut self,
        replica: &Replica,
        turn: &Turn<'_>,
        snapshot: SnapshotRef,
    ) -> Option<Floor> {
        let covered = snapshot.last.index;
        let is_disk_low = turn.shared.fitness.has(crate::Unfit::Disk);
        let (entries, bytes) = match is_disk_low {
            true => (0, 0),
            false => retained(turn.config, self.row_bytes),
        };
        let usual = self.tail.floor(covered, entries, bytes);
        let config = &turn.config;
        let lowest = self.tail.floor(
            covered,
            config.max_catch_up_entries,
            config.max_catch_up_bytes,
        );
        let mut peers = replica.raft.status().peers;
        peers.retain(|_| !is_disk_low);
        let index = self.catch_ups.floor(&peers, lowest, usual);
        debug_assert!(
            index <= usual,
            "lagging followers can only extend the retained log"
        );
        self.retains_for_followers = index < usual;
        let retain_from = self.retain_from;
        let retain_from = retain_from.filter(|from| !is_disk_low && *from > self.floor);
        let index = retain_from.map_or(index, |from| index.min(from - 1));
        let index = index.clamp(self.floor, covered);
        let term = replica.raft.term_at(index)?;
        let configuration = replica.raft.configuration_at(index)?.clone();
        Some(Floor {
            last: LogId { term, index },
            configuration,
            snapshot: Some(snapshot),
        })
    }

    pub(super) fn compact(&mut self, replica: &mut Replica, turn: &mut Turn<'_>, floor: Floor) {
        debug_assert!(
            floor.last.index >= self.floor,
            "compaction must not lower the floor"
        );
        let id = turn.shared.next_write_id();
        let pending = (id, floor.last, floor.snapshot.clone());
        self.compacting.push_back(pending);
        self.floor = floor.last.index;
        self.tail.compact(floor.last.index);
        replica.write(turn, Some(id), WriteKind::Compact { floor });
    }

    /// Tells the host which snapshot files to retain. Newer files are always kept. An empty list is not sent, because
    /// it would delete a snapshot that may be arriving.
    fn retain_files(&self, replica: &Replica, turn: &mut Turn<'_>) {
        let needed = self.needed();
        if !needed.is_empty() {
            turn.out.retain.push((replica.group, needed));
        }
    }
}

impl Group {
    /// Passes a leader's snapshot, now durable locally, to the core, which decides whether to install it.
    pub(in crate::node) fn on_snapshot_arrived(
        &mut self,
        turn: &mut Turn<'_>,
        from: ReplicaId,
        to: ReplicaId,
        term: Term,
        snapshot: SnapshotRef,
    ) {
        let meta = meta(&snapshot);
        self.snapshots.arrived = Some(snapshot);
        let envelope = Envelope {
            group: self.replica.group,
            from,
            to,
            term,
            message: Message::Snapshot { meta },
        };
        self.step(turn, Input::Received(envelope));
        if self.snapshots.arrived.take().is_some() {
            self.snapshots.retain_files(&self.replica, turn);
        }
    }

    /// Handles a corrupt snapshot. A leader that cannot commit a new one hands over, since another voter may have an
    /// intact snapshot for the followers.
    pub(in crate::node) fn on_snapshot_damaged(&mut self, turn: &mut Turn<'_>, last: LogId) {
        self.snapshots
            .on_damaged(&self.replica, &mut self.proposals, turn, last);
        let condition = self.snapshots.condition(&self.replica.raft.status());
        if condition == SnapshotCondition::BlocksCommits {
            self.on_waiting_for_snapshot(turn);
        }
    }

    pub(in crate::node) fn on_snapshot_sent(
        &mut self,
        turn: &mut Turn<'_>,
        to: ReplicaId,
        delivered: bool,
    ) {
        match delivered {
            true => {
                self.snapshots.damage = None;
                self.snapshots.catch_ups.delivered(to);
            }
            false => self
                .snapshots
                .catch_ups
                .record_failure(|follower| follower == to),
        }
        self.step(turn, Input::SnapshotSent { to, delivered });
    }

    /// Tells the core of snapshots that could not be sent. Done when a timer fires, so that
    /// the next attempt is a heartbeat away.
    pub(super) fn report_unsent_snapshots(&mut self, turn: &mut Turn<'_>) {
        for to in std::mem::take(&mut self.snapshots.unsent) {
            let delivered = false;
            self.step(turn, Input::SnapshotSent { to, delivered });
        }
    }

    pub(super) fn install(
        &mut self,
        turn: &mut Turn<'_>,
        id: PersistId,
        hard_state: Option<HardState>,
        meta: &SnapshotMeta,
    ) {
        let arrived = self.snapshots.arrived.take();
        if arrived.is_none() && self.replica.kind != ReplicaKind::Full {
            self.install_bare(turn, id, hard_state, meta);
            return;
        }
        let Some(snapshot) = arrived.filter(|snapshot| snapshot.last == meta.last) else {
            let last = meta.last;
            self.stop(
                turn,
                format!("cannot install snapshot {last}: its file has not been received"),
            );
            return;
        };
        self.replica.set_kind(turn, ReplicaKind::Full);
        self.snapshots.installing.insert(id, snapshot.clone());
        self.reset_log(meta.last.index);
        let floor = Floor {
            last: meta.last,
            configuration: meta.configuration.clone(),
            snapshot: Some(snapshot),
        };
        let kind = WriteKind::Install { hard_state, floor };
        self.replica.write(turn, Some(id), kind);
    }

    /// Restarts the log after the snapshot at `index`.
    pub(super) fn reset_log(&mut self, index: Index) {
        self.snapshots.floor = index;
        self.replica.indexes.set_last(index);
        self.snapshots.catch_ups.clear();
        self.proposals.on_snapshot(index);
    }

    /// Marks the entries of an installed snapshot as committed, and ends any suspension.
    fn on_installed(&mut self, turn: &mut Turn<'_>, meta: SnapshotMeta) {
        self.replica.health.suspended = None;
        self.replica.indexes.raise_commit(meta.last.index);
        if meta.configuration.index > self.replica.committed.index {
            self.on_configuration_committed(turn, meta.configuration);
        }
        self.changes.settle(&self.replica, turn);
        self.snapshots.compact_witness_log(&mut self.replica, turn);
    }

    /// Handles a write that has become durable.
    pub(in crate::node) fn on_persisted(&mut self, turn: &mut Turn<'_>, id: PersistId) {
        if is_node_write(id) {
            self.on_compacted(turn, id);
            return;
        }
        if let Some(snapshot) = self.snapshots.installing.remove(&id) {
            // The worker must get the snapshot before any later entry is committed.
            let task = Task::Install {
                snapshot: snapshot.clone(),
            };
            self.replica.send_task(turn, task);
            self.on_installed(turn, meta(&snapshot));
            self.snapshots.newest = Some(snapshot.clone());
            self.snapshots.durable = Some(snapshot);
            self.snapshots.retain_files(&self.replica, turn);
        }
        if let Some(meta) = self.snapshots.installing_bare.remove(&id) {
            self.on_installed(turn, meta);
        }
        self.step(turn, Input::Persisted { id });
    }

    /// Handles a durable floor: the core forgets the entries below it, and older files may be deleted.
    fn on_compacted(&mut self, turn: &mut Turn<'_>, id: PersistId) {
        let at = self
            .snapshots
            .compacting
            .iter()
            .position(|(own, ..)| *own == id);
        let Some((_, floor, snapshot)) = at.and_then(|at| self.snapshots.compacting.remove(at))
        else {
            return;
        };
        let Some(snapshot) = snapshot else {
            self.on_compacted_bare(turn, floor);
            return;
        };
        let mut installed = self.snapshots.installing.values();
        let overtaken = installed.any(|installed| installed.last.index >= floor.index);
        self.snapshots.durable = Some(snapshot.clone());
        if !overtaken {
            let snapshot = meta(&snapshot);
            self.step(turn, Input::Compacted { floor, snapshot });
        }
        self.snapshots.retain_files(&self.replica, turn);
    }
}

fn meta(snapshot: &SnapshotRef) -> SnapshotMeta {
    SnapshotMeta {
        last: snapshot.last,
        configuration: snapshot.configuration.clone(),
    }
}
