//! The pre-vote rules (thesis 9.6): a candidate must first get pre-votes from a quorum.
//!
//! A response may be sent long after its request arrived, and after other writes of the same turn. It is therefore
//! valid if it was correct in any state that the replica had in between.

use std::collections::{BTreeMap, BTreeSet};

use crate::event::HardState;
use crate::refusal::{Verdict, contradiction, missing};
use crate::spec::Spec;
use crate::{LogId, ReplicaId, Term};

/// The facts about pre-votes so far.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct PreVotes {
    /// The nodes that use pre-vote.
    pub(crate) careful: BTreeSet<u64>,
    /// For each term and candidate, the most up-to-date last entry in its requests.
    asked: BTreeMap<(Term, ReplicaId), LogId>,
    /// The state of each recipient since it received a request.
    heard: BTreeMap<(ReplicaId, Term, ReplicaId), ReceivedPreVote>,
    /// The replicas that granted a pre-vote, by term and candidate.
    granted: BTreeMap<(Term, ReplicaId), BTreeSet<ReplicaId>>,
    /// The replicas that a leader told to campaign in the next term.
    handed_over: BTreeSet<(Term, ReplicaId)>,
    /// Terms whose leader has stepped down.
    over: BTreeSet<Term>,
}

/// A summary of a replica's states since it first received a pre-vote request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct ReceivedPreVote {
    then: HardState,
    /// The lowest last entry that the replica had.
    last: LogId,
    /// Whether the replica was the leader each time it received the request.
    led: bool,
}

impl PreVotes {
    /// Discards the requests that a restarted node had received, and ends its leadership of the terms in `led`.
    pub(crate) fn boot(&mut self, node: u64, led: impl Iterator<Item = Term>) {
        self.over.extend(led);
        self.heard.retain(|(voter, _, _), _| voter.node != node);
    }
}

impl Spec {
    /// Validates an outgoing pre-vote request.
    pub fn asks_pre_vote(&mut self, id: ReplicaId, term: Term, last: LogId) -> Verdict {
        let own = self.replica(id)?.asked.hard_state.term;
        if term > own + 1 {
            return contradiction(format!(
                "{id} asks for pre-votes in {term}, and is in {own}"
            ));
        }
        let known = self.pre_votes.asked.entry((term, id)).or_default();
        *known = last.max(*known);
        Ok(())
    }

    /// Records an incoming pre-vote request.
    pub fn hears_pre_vote(&mut self, id: ReplicaId, term: Term, by: ReplicaId) -> Verdict {
        let asked = &self.replica(id)?.asked;
        let (then, last) = (asked.hard_state, asked.last());
        let led = self.is_leading(id);
        let first = ReceivedPreVote { then, last, led };
        let heard = self.pre_votes.heard.entry((id, term, by)).or_insert(first);
        heard.last = heard.last.min(last);
        heard.led &= led;
        Ok(())
    }

    /// Records a change to the log of a replica that may have pending responses.
    pub(crate) fn note_last(&mut self, id: ReplicaId) {
        let last = self.last(id);
        let of = (id, 0, ReplicaId::LEAST)..=(id, Term::MAX, ReplicaId::GREATEST);
        for (_, heard) in self.pre_votes.heard.range_mut(of) {
            heard.last = heard.last.min(last);
        }
    }

    /// Validates a granted pre-vote. The candidate's log must be up to date, its term must not be old, and the vote in
    /// that term must be available. A leader grants no pre-votes.
    pub fn grants_pre_vote(&mut self, id: ReplicaId, term: Term, to: ReplicaId) -> Verdict {
        self.replica(id)?;
        let Some(heard) = self.pre_votes.heard.get(&(id, term, to)) else {
            return contradiction(format!("{id} grants {to} a pre-vote it was not asked for"));
        };
        let ReceivedPreVote { then, last, led } = *heard;
        if term < then.term {
            let own = then.term;
            return contradiction(format!(
                "{id} grants {to} a pre-vote in {term}, and is in {own}"
            ));
        }
        if term == then.term && then.vote.is_some_and(|vote| vote != to) {
            return contradiction(format!(
                "{id} grants {to} a pre-vote in {term}, in which it voted for another"
            ));
        }
        if led && self.is_leading(id) {
            return contradiction(format!("{id} leads, and grants {to} a pre-vote in {term}"));
        }
        let Some(theirs) = self.pre_votes.asked.get(&(term, to)) else {
            return missing(format!("{to} asks for pre-votes in {term}"));
        };
        // The candidate may have sent another request with a different log.
        if *theirs < last {
            return missing(format!(
                "{id}, whose log ends with {last}, grants {to}, whose log ends with {theirs}, a \
                 pre-vote"
            ));
        }
        let granted = self.pre_votes.granted.entry((term, to)).or_default();
        granted.insert(id);
        Ok(())
    }

    /// Validates a leadership transfer, which lets `to` campaign without pre-votes.
    pub fn hands_over(&mut self, id: ReplicaId, term: Term, to: ReplicaId) -> Verdict {
        match self.leaders.get(&term) {
            Some(leader) if leader.id == id => {
                self.pre_votes.handed_over.insert((term, to));
                Ok(())
            }
            _ => contradiction(format!("{id} hands over {term}, which it does not lead")),
        }
    }

    /// Validates a leader stepping down.
    pub fn steps_down(&mut self, id: ReplicaId) -> Verdict {
        let led = self.leaders.iter().rev();
        let mut led = led.filter(|(_, leader)| leader.id == id);
        if let Some((term, _)) = led.next() {
            self.pre_votes.over.insert(*term);
        }
        Ok(())
    }

    /// Whether the replica may campaign: a quorum would vote for it, or the leader told it to.
    pub(crate) fn may_stand(&self, id: ReplicaId, term: Term) -> Verdict {
        let votes = &self.pre_votes;
        if !votes.careful.contains(&id.node) || votes.handed_over.contains(&(term - 1, id)) {
            return Ok(());
        }
        let granted = votes.granted.get(&(term, id));
        let would = |voter| voter == id || granted.is_some_and(|all| all.contains(&voter));
        match self.replicas[&id].asked.configuration().is_quorum(would) {
            true => Ok(()),
            false => missing(format!("a quorum would vote for {id} in term {term}")),
        }
    }

    /// Returns whether the leader of `term` has started a leadership transfer.
    pub(crate) fn has_let_go(&self, term: Term) -> bool {
        let told = (term, ReplicaId::LEAST)..=(term, ReplicaId::GREATEST);
        self.pre_votes.handed_over.range(told).next().is_some()
    }

    /// Returns whether the replica leads the term that it is in.
    pub(crate) fn is_leading(&self, id: ReplicaId) -> bool {
        let term = self.hard_state(id).term;
        let leads = self.leaders.get(&term).map(|leader| leader.id) == Some(id);
        leads && !self.pre_votes.over.contains(&term)
    }
}
