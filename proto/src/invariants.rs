//! Debug assertions about a replica's state between steps.
//!
//! These invariants hold whatever a peer or the disk supplies, so a failure is a bug in this crate. Contradictory
//! input is reported as a `Violation` instead, which halts the replica without a panic.

use crate::core::Core;
use crate::leader::Leader;
use crate::role::State;
use crate::{Index, Raft};

impl Raft {
    /// Checks the state after a successful step. `previous_commit` is the commit index before that step.
    pub(crate) fn assert_invariants(&self, previous_commit: Index) {
        if !cfg!(debug_assertions) {
            return;
        }
        let core = &self.core;
        let last = core.log.last();
        debug_assert!(
            core.commit >= previous_commit,
            "the commit index must not decrease"
        );
        debug_assert!(
            core.commit <= last.index,
            "committed entries must be in the log"
        );
        debug_assert!(
            core.announced <= core.commit,
            "only committed entries may be applied"
        );
        debug_assert!(
            core.log.durable() <= last.index,
            "truncated entries must not count as durable"
        );
        debug_assert!(
            last.term <= core.term(),
            "the log must not contain entries of a future term"
        );
        if matches!(self.state, State::Candidate(_) | State::Leader(_)) {
            debug_assert_eq!(
                core.hard_state.vote,
                Some(core.id()),
                "a candidate or leader must have voted for itself"
            );
        }
        if let State::Leader(leader) = &self.state {
            leader.assert_invariants(core);
        }
    }
}

impl Leader {
    /// Checks the leader's log, and the progress that the leader has recorded for each peer.
    fn assert_invariants(&self, core: &Core) {
        let last = core.log.last();
        debug_assert_eq!(
            last.term,
            core.term(),
            "a leader's log must end in the leader's term"
        );
        for (id, peer) in &self.peers {
            debug_assert_ne!(*id, core.id(), "a leader must not be its own peer");
            debug_assert!(
                peer.matched < peer.next,
                "the next index of {id} must be above its match index"
            );
            debug_assert!(
                peer.matched <= last.index,
                "the match index of {id} must be within the leader's log"
            );
            debug_assert!(
                peer.sent_commit <= core.commit,
                "the commit index sent to {id} must not exceed the leader's"
            );
            debug_assert!(
                peer.round <= self.reads.round(),
                "{id} must not confirm a read round that has not started"
            );
        }
    }
}
