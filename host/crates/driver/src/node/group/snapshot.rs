//! Sends and installs a group's snapshots, and compacts the log below them.

use std::collections::{BTreeMap, VecDeque};

use coracle_proto::{
    Envelope, HardState, Index, Input, LogId, Message, PersistId, ReplicaId, SnapshotMeta, Term,
};

use crate::task::Task;
use crate::{Floor, SnapshotRef, WriteKind};

use super::super::SendSnapshot;
use super::super::tail::retained;
use super::super::turn::is_node_write;
use super::availability::Availability;
use super::catch_up::CatchUps;
use super::{Group, ReplicaKind, Turn};

/// A group's snapshots, and the transfers, installations and compactions in progress.
#[derive(Debug, Default)]
pub(super) struct Snapshotting {
    /// This replica's newest snapshot.
    newest: Option<SnapshotRef>,
    /// The snapshot that the durable floor references.
    durable: Option<SnapshotRef>,
    /// The last requested floor, which may not be durable yet.
    floor: Index,
    /// The first entry that is kept for a rollback.
    kept: Option<Index>,
    catch_ups: CatchUps,
    /// The size of the tables, with which the retained log grows.
    row_bytes: u64,
    /// The floor is lower than it would be without the followers that catch up.
    is_held: bool,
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
}

impl Group {
    /// Returns true if this replica needs the snapshot that a peer offers.
    pub(in super::super) fn wants_snapshot(&self, to: ReplicaId, term: Term, last: LogId) -> bool {
        !self.is_stopped() && to == self.replica && self.raft.wants_snapshot(term, last)
    }

    /// Passes a leader's snapshot, now durable locally, to the core, which decides whether to install it.
    pub(in super::super) fn snapshot_arrived(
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
            group: self.id,
            from,
            to,
            term,
            message: Message::Snapshot { meta },
        };
        self.step(turn, Input::Received(envelope));
        if self.snapshots.arrived.take().is_some() {
            self.retain(turn);
        }
    }

    pub(super) fn send_snapshot(&mut self, turn: &mut Turn<'_>, to: ReplicaId) {
        let newest = self.snapshots.newest.clone();
        if newest.is_none() {
            // The peer does not know that this log begins above 1, and only a snapshot can bring it there.
            self.checkpoint_due(false);
        }
        let newest = newest.filter(|_| self.availability != Availability::Quarantined);
        match newest.filter(|_| !turn.shared.down.contains(&to.node)) {
            Some(newest) => {
                let snapshot = self.snapshots.catch_ups.begin(to, newest);
                turn.out.snapshots.push(SendSnapshot {
                    group: self.id,
                    from: self.replica,
                    to,
                    term: self.term,
                    snapshot,
                });
            }
            None => self.snapshots.unsent.push(to),
        }
    }

    pub(in super::super) fn snapshot_sent(
        &mut self,
        turn: &mut Turn<'_>,
        to: ReplicaId,
        delivered: bool,
    ) {
        match delivered {
            true => self.snapshots.catch_ups.delivered(to),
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

    /// Compacts the log that was retained for followers, once they no longer need it or disk space is low. This cannot
    /// wait for the next checkpoint, which never comes if the fsm is idle or the disk is full.
    pub(super) fn release_log(&mut self, turn: &mut Turn<'_>) {
        let Some(newest) = self.snapshots.newest().filter(|_| self.snapshots.is_held) else {
            return;
        };
        let peers = self.raft.status().peers;
        let is_needed = (self.snapshots.catch_ups).holds_log(&peers, newest.last.index);
        if !is_needed || turn.shared.fitness.has(crate::Unfit::Disk) {
            self.snapshots.is_held = false;
            self.keep(turn, self.snapshots.kept);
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
        if arrived.is_none() && self.kind != ReplicaKind::Full {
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
        self.set_kind(turn, ReplicaKind::Full);
        self.snapshots.installing.insert(id, snapshot.clone());
        self.raise(meta.last.index);
        let floor = Floor {
            last: meta.last,
            configuration: meta.configuration.clone(),
            snapshot: Some(snapshot),
        };
        let kind = WriteKind::Install { hard_state, floor };
        self.write(turn, Some(id), kind);
    }

    /// Restarts the log after the snapshot at `index`.
    pub(super) fn raise(&mut self, index: Index) {
        self.snapshots.floor = index;
        self.indexes.set_last(index);
        self.snapshots.catch_ups.clear();
        self.callers.may_change_at(index);
        // The snapshot may cover a rewind.
        self.time = 0;
    }

    /// Marks the entries of an installed snapshot as committed, and ends any suspension.
    fn installed(&mut self, turn: &mut Turn<'_>, meta: SnapshotMeta) {
        self.suspended = None;
        self.indexes.raise_commit(meta.last.index);
        if meta.configuration.index > self.committed.index {
            self.configuration_committed(turn, meta.configuration);
        }
        self.settle_changes(turn);
        self.compact_witness_log(turn);
    }

    /// Handles a write that has become durable.
    pub(in super::super) fn persisted(&mut self, turn: &mut Turn<'_>, id: PersistId) {
        if is_node_write(id) {
            self.compacted(turn, id);
            return;
        }
        if let Some(snapshot) = self.snapshots.installing.remove(&id) {
            // The worker must get the snapshot before any later entry is committed.
            let task = Task::Install {
                snapshot: snapshot.clone(),
            };
            self.task(turn, task);
            self.installed(turn, meta(&snapshot));
            self.snapshots.newest = Some(snapshot.clone());
            self.snapshots.durable = Some(snapshot);
            self.retain(turn);
        }
        if let Some(meta) = self.snapshots.installing_bare.remove(&id) {
            self.installed(turn, meta);
        }
        self.step(turn, Input::Persisted { id });
    }

    /// Handles a durable checkpoint by compacting the log below it.
    pub(in super::super) fn checkpointed(&mut self, turn: &mut Turn<'_>, snapshot: SnapshotRef) {
        self.checkpoint.taken(snapshot.last.index);
        self.suspended = None;
        let newest = self.snapshots.newest.as_ref();
        let newest = newest.map_or(0, |newest| newest.last.index);
        // A checkpoint beyond the commit index comes from an earlier replica's worker.
        let foreign = snapshot.last.index > self.indexes.commit();
        if foreign || snapshot.last.index <= newest.max(self.snapshots.floor) {
            self.retain(turn);
            return;
        }
        self.snapshots.newest = Some(snapshot.clone());
        let down = &turn.shared.down;
        (self.snapshots.catch_ups).record_failure(|follower| down.contains(&follower.node));
        if let Some(floor) = self.floor_below(turn, snapshot) {
            self.compact(turn, floor);
        }
    }

    pub(in super::super) fn set_row_bytes(&mut self, bytes: u64) {
        self.snapshots.row_bytes = bytes;
    }

    /// Retains the entries from `from` on. Compacts earlier ones immediately, because an idle fsm has no next
    /// checkpoint.
    pub(in super::super) fn keep(&mut self, turn: &mut Turn<'_>, from: Option<Index>) {
        self.snapshots.kept = from;
        let (present, is_full) = (self.snapshots.floor, self.kind == ReplicaKind::Full);
        let above = self.snapshots.newest.clone();
        let above = above.filter(|snapshot| is_full && snapshot.last.index > present);
        let higher = above.and_then(|snapshot| self.floor_below(turn, snapshot));
        if let Some(higher) = higher.filter(|floor| floor.last.index > present) {
            self.compact(turn, higher);
        }
    }

    /// Requests a checkpoint to replace a corrupt snapshot. Otherwise, a follower that needs the snapshot would wait
    /// for the next regular checkpoint, which an idle group never takes.
    pub(in super::super) fn snapshot_damaged(&mut self, turn: &mut Turn<'_>, last: LogId) {
        self.snapshots.catch_ups.clear();
        let newest = self.snapshots.newest.as_ref();
        if newest.is_some_and(|newest| newest.last == last) {
            self.task(turn, Task::SnapshotDamaged);
            self.checkpoint.report(false);
        }
    }

    /// Installs a peer's snapshot in place of a lost one. It must end at the same entry, or at a later entry that
    /// matches the log. Other snapshots are ignored.
    pub(in super::super) fn snapshot_fetched(
        &mut self,
        turn: &mut Turn<'_>,
        snapshot: SnapshotRef,
    ) {
        // The snapshot was fetched for an earlier replica of this node. If this one is a witness, it would restart as a
        // full replica whose log has no payloads.
        if self.kind != ReplicaKind::Full {
            return;
        }
        let last = snapshot.last;
        // A leader's snapshot has overtaken this one. That raises the floor immediately, but `newest` only once
        // durable.
        if last.index < self.snapshots.floor {
            self.retain(turn);
            return;
        }
        let newest = self.snapshots.newest.clone();
        let same = newest.as_ref().is_some_and(|newest| newest.last == last);
        // Image files for the same entry can differ between replicas.
        let is_other_file = same
            && newest
                .as_ref()
                .is_some_and(|newest| newest.digest != snapshot.digest);
        let newer = newest.is_none_or(|newest| newest.last.index < last.index);
        // A snapshot can arrive before its last entry is known to be committed. The log must not be compacted that far
        // yet, so leave it to the next attempt.
        let committed = last.index <= self.indexes.announced();
        let fits = newer && committed && self.raft.term_at(last.index) == Some(last.term);
        // The snapshot includes the entry being skipped, and this may be the last replica that has not applied it.
        let fits = fits && !self.skips.is_in_flight();
        if !same && !fits {
            self.retain(turn);
            return;
        }
        // This replica's previous state may have been wrong, and may belong to another plugin.
        self.snapshots.catch_ups.clear();
        self.callers.forget();
        if is_other_file || (newer && last.index > self.snapshots.floor) {
            self.snapshots.newest = Some(snapshot.clone());
            if let Some(floor) = self.floor_below(turn, snapshot.clone()) {
                self.compact(turn, floor);
            }
        }
        turn.task(self.id, Task::Install { snapshot });
    }

    fn floor_below(&mut self, turn: &Turn<'_>, snapshot: SnapshotRef) -> Option<Floor> {
        let covered = snapshot.last.index;
        let is_short = turn.shared.fitness.has(crate::Unfit::Disk);
        let (entries, bytes) = match is_short {
            true => (0, 0),
            false => retained(turn.config, self.snapshots.row_bytes),
        };
        let usual = self.tail.floor(covered, entries, bytes);
        let config = &turn.config;
        let lowest = (self.tail).floor(
            covered,
            config.max_catch_up_entries,
            config.max_catch_up_bytes,
        );
        let mut peers = self.raft.status().peers;
        peers.retain(|_| !is_short);
        let index = self.snapshots.catch_ups.floor(&peers, lowest, usual);
        self.snapshots.is_held = index < usual;
        let kept = self.snapshots.kept;
        let kept = kept.filter(|from| !is_short && *from > self.snapshots.floor);
        let index = kept.map_or(index, |from| index.min(from - 1));
        let index = index.clamp(self.snapshots.floor, covered);
        let term = self.raft.term_at(index)?;
        let configuration = self.raft.configuration_at(index)?.clone();
        Some(Floor {
            last: LogId { term, index },
            configuration,
            snapshot: Some(snapshot),
        })
    }

    pub(super) fn compact(&mut self, turn: &mut Turn<'_>, floor: Floor) {
        let id = turn.shared.next_write_id();
        let pending = (id, floor.last, floor.snapshot.clone());
        self.snapshots.compacting.push_back(pending);
        self.snapshots.floor = floor.last.index;
        self.tail.compact(floor.last.index);
        self.write(turn, Some(id), WriteKind::Compact { floor });
    }

    /// Handles a durable floor: the core forgets the entries below it, and older files may be deleted.
    fn compacted(&mut self, turn: &mut Turn<'_>, id: PersistId) {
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
            self.compacted_bare(turn, floor);
            return;
        };
        let mut installed = self.snapshots.installing.values();
        let overtaken = installed.any(|installed| installed.last.index >= floor.index);
        self.snapshots.durable = Some(snapshot.clone());
        if !overtaken {
            let snapshot = meta(&snapshot);
            self.step(turn, Input::Compacted { floor, snapshot });
        }
        self.retain(turn);
    }

    /// Tells the host which snapshot files to retain. Newer files are always kept. An empty list is not sent, because
    /// it would delete a snapshot that may be arriving.
    fn retain(&self, turn: &mut Turn<'_>) {
        let needed = self.snapshots.needed();
        if !needed.is_empty() {
            turn.out.retain.push((self.id, needed));
        }
    }
}

fn meta(snapshot: &SnapshotRef) -> SnapshotMeta {
    SnapshotMeta {
        last: snapshot.last,
        configuration: snapshot.configuration.clone(),
    }
}
