//! The leader of a term.
//!
//! A *quiescent* group is idle and has stopped its heartbeats and election timers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::core::Core;
use crate::lease::Lease;
use crate::progress::Progress;
use crate::quorum::{VoteResult, vote_result};
use crate::read_index::Reads;
use crate::transfer::Transfer;
use crate::violation::Violation;
use crate::{
    Effect, Entry, EntryKind, Index, Message, NodeId, PeerStatus, PersistId, ProposalId,
    RefuseReason, ReplicaId,
};

/// The maximum number of uncommitted entries in the leader's term. The byte limit alone is not enough, because payloads
/// may be empty.
const MAX_UNCOMMITTED_ENTRIES: usize = 1 << 16;

/// The state of a leader. See `replication` and `commit` for most of its logic.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    /// The progress of the other members, and of removed members that have not yet learned of their removal. Must
    /// contain no other replicas, see [`Raft::gives_way_to`](crate::Raft::gives_way_to).
    pub(crate) peers: BTreeMap<ReplicaId, Progress>,
    /// Whether `peers` includes replicas outside the current configuration.
    pub(crate) departing: bool,
    /// Index of the no-op that opened the term.
    pub(crate) first: Index,
    pub(crate) uncommitted: Uncommitted,
    pub(crate) reads: Reads,
    pub(crate) transfer: Option<Transfer>,
    /// The number of consecutive idle heartbeats.
    pub(crate) idle: u32,
    /// Whether the group is quiescent, with its timers stopped.
    pub(crate) quiet: bool,
    /// Whether `TimeoutNow` was sent in this term, which invalidates the lease.
    pub(crate) lease_revoked: bool,
    /// The oldest pending write at the last quorum check. If it is still pending at the next check, the disk has
    /// stalled.
    oldest_write_at_last_check: Option<PersistId>,
}

impl Leader {
    pub(crate) fn new(core: &Core) -> Self {
        let last = core.log.last().index;
        let current = core.log.configuration();
        let peers = current.members().into_iter().filter(|id| *id != core.id());
        let progress = |id| (id, Progress::new(last, current.is_witness(id)));
        Self {
            peers: peers.map(progress).collect(),
            departing: false,
            first: last + 1,
            uncommitted: Uncommitted::default(),
            reads: Reads::default(),
            transfer: None,
            idle: 0,
            quiet: false,
            lease_revoked: false,
            oldest_write_at_last_check: None,
        }
    }

    /// Appends the term's initial no-op. Earlier entries can be committed only through this entry (thesis §3.6.2), and
    /// reads wait for it (§6.4).
    pub(crate) fn open_term(&mut self, core: &mut Core) -> Result<(), Violation> {
        self.append(core, EntryKind::Noop, Bytes::new())?;
        core.clock.restart_heartbeat(&core.config);
        core.clock.restart_quorum_check(&core.config);
        core.clock.lease = Lease::default();
        Ok(())
    }

    pub(crate) fn propose(
        &mut self,
        core: &mut Core,
        id: ProposalId,
        payload: Bytes,
    ) -> Result<(), Violation> {
        if let Err(reason) = self.admits(payload.len(), core) {
            core.out.events.push(Effect::Refused {
                id,
                reason,
                payload,
            });
            return Ok(());
        }
        self.append(core, EntryKind::Normal, payload)?;
        let position = core.log.last();
        core.out.events.push(Effect::Accepted { id, position });
        Ok(())
    }

    fn admits(&self, bytes: usize, core: &Core) -> Result<(), RefuseReason> {
        if self.is_transferring() {
            return Err(RefuseReason::Transferring);
        }
        if core.writes.is_full() {
            return Err(RefuseReason::Busy);
        }
        match self.uncommitted.admits(bytes, core) {
            true => Ok(()),
            false => Err(RefuseReason::Uncommitted),
        }
    }

    /// Sends heartbeats, or quiesces the group if it has been idle for long enough.
    pub(crate) fn on_heartbeat_timeout(&mut self, core: &mut Core) {
        if self.try_quiesce(core) {
            return;
        }
        core.clock.restart_heartbeat(&core.config);
        self.retry_timeout_now();
        if !self.start_round(core) {
            self.renew_lease(core);
            self.broadcast_heartbeat(core);
        }
        self.reads.by_lease = false;
    }

    pub(crate) fn broadcast_heartbeat(&mut self, core: &mut Core) {
        let (round, lease) = (self.reads.round(), self.reads.by_lease);
        for (id, peer) in &mut self.peers {
            let commit = core.commit.min(peer.matched);
            peer.sent_commit = peer.sent_commit.max(commit);
            core.send(
                *id,
                Message::Heartbeat {
                    commit,
                    round,
                    lease,
                },
            );
        }
    }

    /// Returns whether to remain leader: since the last check, a quorum must have responded (thesis §6.2) and the local
    /// disk must not have stalled. Heartbeats would otherwise mask a hung disk.
    pub(crate) fn check_quorum(&mut self, core: &mut Core) -> bool {
        core.clock.restart_quorum_check(&core.config);
        self.drop_removed_peers(core);
        let own = core.id();
        let active = |id: &ReplicaId| {
            let active = self.peers.get(id).is_some_and(|peer| peer.active);
            Some(active || *id == own)
        };
        let has_quorum = vote_result(core.log.configuration(), active) == VoteResult::Won;
        let oldest = core.writes.oldest();
        let disk_stalled =
            oldest.is_some() && oldest == self.oldest_write_at_last_check && !self.peers.is_empty();
        self.oldest_write_at_last_check = oldest;
        self.peers.values_mut().for_each(Progress::begin_period);
        !core.config.check_quorum || (has_quorum && !disk_stalled)
    }

    /// Treats all messages in flight to `node` as lost.
    pub(crate) fn on_peer_down(&mut self, node: NodeId) {
        for (_, peer) in self.peers.iter_mut().filter(|(id, _)| id.node == node) {
            peer.on_connection_lost();
        }
    }

    /// Refuses all pending reads, which must be retried on the next leader.
    pub(crate) fn resign(mut self, core: &mut Core, leader: Option<ReplicaId>) {
        let reason = RefuseReason::NotLeader { leader };
        for reader in self.reads.drain() {
            core.refuse_read(reader, reason);
        }
    }

    pub(crate) fn peer_status(&self) -> Vec<PeerStatus> {
        let status = |(id, peer): (&ReplicaId, &Progress)| PeerStatus {
            id: *id,
            matched: peer.matched,
            next: peer.next,
            state: peer.state(),
            active: peer.is_active(),
            inflight_appends: peer.inflight().0,
            inflight_bytes: peer.inflight().1,
        };
        self.peers.iter().map(status).collect()
    }

    /// Appends an entry, and replicates it in parallel with the local write.
    pub(crate) fn append(
        &mut self,
        core: &mut Core,
        kind: EntryKind,
        payload: Bytes,
    ) -> Result<(), Violation> {
        let index = core.log.last().index + 1;
        self.uncommitted.push(index, payload.len());
        core.append(Entry {
            term: core.term(),
            index,
            kind,
            payload,
        })?;
        self.replicate_all(core, false);
        Ok(())
    }
}

/// The sizes of the uncommitted entries of the current term.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Uncommitted {
    entries: VecDeque<(Index, usize)>,
    bytes: usize,
}

impl Uncommitted {
    /// Returns whether another entry fits the limits. If no bytes are uncommitted, an entry of any size fits.
    fn admits(&self, bytes: usize, core: &Core) -> bool {
        let total = self.bytes.saturating_add(bytes);
        let fits = self.bytes == 0 || total <= core.config.max_uncommitted_bytes;
        fits && self.entries.len() < MAX_UNCOMMITTED_ENTRIES
    }

    fn push(&mut self, index: Index, bytes: usize) {
        self.entries.push_back((index, bytes));
        self.bytes = self.bytes.saturating_add(bytes);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn release(&mut self, commit: Index) {
        while let Some((_, bytes)) = self.entries.pop_front_if(|(index, _)| *index <= commit) {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
    }
}
