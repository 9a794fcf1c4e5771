//! Changes the log of a [recovery](crate::recovery)'s source without a majority.
//!
//! The core receives each change as a message from a leader that does not exist, in a term of its own. So the change
//! is checked and made durable in one write, exactly as on any follower.
//!
//! A *recovery* rebuilds a group that has lost its majority from one surviving replica, the *source*.

use coracle_proto::{Envelope, Index, Input, LogId, Message, NodeId, ReplicaId};

use super::{Group, Turn};
use crate::SnapshotRef;
use crate::recovery::{ForcedEntries, TERMS_AHEAD};

/// The fictitious leader that sends forced changes. No node has the id 0.
pub(super) const RECOVERY_LEADER: ReplicaId = ReplicaId {
    node: NodeId(0),
    born: 0,
};

impl Group {
    /// Appends and commits the forced entries, unless the replica or its configuration has changed meanwhile.
    pub(in crate::node) fn force(
        &mut self,
        turn: &mut Turn<'_>,
        configuration: Index,
        forced: &ForcedEntries,
    ) {
        if forced.source != self.replica.id || configuration != self.replica.configuration_index() {
            return;
        }
        // This replica was a learner in an earlier recovery, whose source was lost too. Its worker is already at that
        // recovery's raised index and would never apply entries appended here, so install that snapshot first.
        if self.install_raised(turn) {
            return;
        }
        let status = self.replica.raft.status();
        let first = LogId {
            term: status.hard_state.term + TERMS_AHEAD,
            index: status.last.index + 1,
        };
        let entries = forced.encode(first, turn.shared.entropy.bytes());
        let envelope = Envelope {
            group: self.replica.group,
            from: RECOVERY_LEADER,
            to: self.replica.id,
            term: first.term,
            message: Message::Append {
                prev: status.last,
                commit: status.last.index + entries.len() as Index,
                entries,
            },
        };
        self.step(turn, Input::Received(envelope));
        self.campaign(turn);
    }

    /// Handles the snapshot that the worker saved after a recovery raised the log index. The sole voter installs it at
    /// once, whereas a learner waits for the leader's snapshot.
    pub(super) fn on_index_raised(&mut self, turn: &mut Turn<'_>, snapshot: SnapshotRef) {
        self.raised = Some(Box::new(snapshot));
        if self
            .replica
            .raft
            .configuration()
            .voters
            .iter()
            .eq([&self.replica.id])
        {
            self.install_raised(turn);
        }
    }

    /// Replaces the log by the snapshot at the raised index. Returns false if no such snapshot is waiting.
    fn install_raised(&mut self, turn: &mut Turn<'_>) -> bool {
        let last = self.replica.indexes.last();
        let Some(snapshot) = self
            .raised
            .take()
            .filter(|snapshot| snapshot.last.index > last)
        else {
            return false;
        };
        let term = snapshot
            .last
            .term
            .max(self.replica.raft.status().hard_state.term + 1);
        self.on_snapshot_arrived(turn, RECOVERY_LEADER, self.replica.id, term, *snapshot);
        self.campaign(turn);
        true
    }
}
