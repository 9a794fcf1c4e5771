//! Checks the status that replicas report, on which operators and the leader's quorums depend.
//!
//! A replica's status must match its log. A leader's status for a peer must match what that peer has acknowledged in
//! this term and has on disk.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{
    AppendOutcome, Envelope, Index, LogId, Message, NodeId, PeerStatus, ReplicaId, Status, Term,
};

use super::shadow::Shadow;
use super::{Check, violated};

const NAME: &str = "own word";

/// Tracks the acknowledgements that nodes have received, and whose status needs checking.
#[derive(Debug, Default)]
pub(super) struct ReportedStatus {
    /// The nodes whose status may have changed in this turn.
    stirred: BTreeSet<NodeId>,
    /// The highest match index that each peer has acknowledged in a term.
    matched: BTreeMap<(NodeId, ReplicaId), (Term, Index)>,
}

impl ReportedStatus {
    /// Records a message for the replica hosted by a node in `term`.
    pub(super) fn heard(&mut self, envelope: &Envelope, term: Term) {
        let Message::AppendReply(outcome) = envelope.message else {
            return;
        };
        let at = envelope.to.node;
        self.stirred.insert(at);
        if let AppendOutcome::Matched { index } = outcome
            && envelope.term == term
        {
            let known = self.matched.entry((at, envelope.from)).or_default();
            *known = (term, index).max(*known);
        }
    }

    /// Records that a node has submitted a write.
    pub(super) fn written(&mut self, at: NodeId) {
        self.stirred.insert(at);
    }

    /// Discards the volatile state of a node that has stopped.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.matched.retain(|(node, _), _| *node != at);
    }

    /// Returns whether a node's status should be checked after its turn.
    pub(super) fn is_due(&mut self, at: NodeId) -> bool {
        self.stirred.remove(&at)
    }

    /// Checks the status that a node reports.
    pub(super) fn said(&self, status: &Status, shadows: &BTreeMap<NodeId, Shadow>) -> Check {
        let (own, said) = (status.id, &status.configuration);
        let Some(shadow) = shadows.get(&own.node) else {
            return Ok(());
        };
        let log = &shadow.asked;
        if !log.hosted || log.born != own.born {
            return Ok(());
        }
        let written = log.configuration();
        if written != said {
            return violated(
                NAME,
                format!("{own} says that its members are {said}, its log says {written}"),
            );
        }
        if (status.hard_state, status.last) != (log.hard_state, log.last()) {
            let (last, written) = (status.last, log.last());
            let (voted, asked) = (status.hard_state, log.hard_state);
            return violated(
                NAME,
                format!("{own} says {voted:?} and {last}, its log says {asked:?} and {written}"),
            );
        }
        let mut peers = status.peers.iter();
        peers.try_for_each(|peer| self.counted(own, peer, shadow, shadows))
    }

    /// Checks a leader's replication status for one peer.
    fn counted(
        &self,
        own: ReplicaId,
        peer: &PeerStatus,
        shadow: &Shadow,
        shadows: &BTreeMap<NodeId, Shadow>,
    ) -> Check {
        let PeerStatus {
            id, matched, next, ..
        } = *peer;
        let log = &shadow.asked;
        let term = log.hard_state.term;
        let told = self.matched.get(&(own.node, id));
        let told = told.filter(|told| told.0 == term).map_or(0, |told| told.1);
        if matched > told || next <= matched {
            return violated(
                NAME,
                format!(
                    "{own} counts {id} up to {matched} and sends {next} next, but was told {told} \
                     in term {term}"
                ),
            );
        }
        let Some(theirs) = shadows.get(&id.node).map(|shadow| &shadow.durable) else {
            return Ok(());
        };
        // A replacement replica, or one in a later term, may have a different log.
        let same = theirs.born == id.born && theirs.hosted && theirs.hard_state.term <= term;
        match log.term_at(matched) {
            Some(term)
                if same
                    && !theirs.holds(LogId {
                        term,
                        index: matched,
                    }) =>
            {
                violated(
                    NAME,
                    format!("{own} counts {id} up to {matched}, which has another log"),
                )
            }
            _ => Ok(()),
        }
    }
}
