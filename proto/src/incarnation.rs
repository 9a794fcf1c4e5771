//! Decides which of two replicas on the same node is current.
//!
//! A node that is removed and added again is another replica, named after the index of the entry
//! that adds it (see [`ReplicaId`](crate::ReplicaId)). The valid one is not simply the one with the
//! higher index. An addition may be lost before it is committed, and a later leader with a shorter
//! log may add the node again at a lower index:
//!
//! ```text
//! term 1  n1 adds n4 by entry 9, which reaches nobody but n4     n4.9 exists
//! term 2  n2 overwrites that and adds n4 by entry 7              n4.7 is the member
//! ```
//!
//! What decides is the term of the entry that adds the replica: 2 goes before 1. A leader changes the
//! configuration only after it has committed an entry of its own term, and only once the
//! configuration before is committed. So once a log of some term has one replica of a node as a
//! member, an addition of another one in an earlier term can no longer be committed, unless its
//! removal is committed as well.

use crate::core::Core;
use crate::{Envelope, Message, Raft, Term};

impl Raft {
    /// Returns true if `envelope`, which is addressed to another replica on this node, proves that this replica is
    /// obsolete.
    ///
    /// The driver may then delete this replica's log and start the addressed replica with an empty log. The new replica
    /// inherits the term and vote, so that the node never votes twice in a term. No tombstone is left, because no
    /// configuration removed this replica.
    pub fn gives_way_to(&self, envelope: &Envelope) -> bool {
        let (own, to) = (self.core.id(), envelope.to);
        let other = to.node == own.node && to.born != own.born;
        if envelope.group != self.core.config.group || !other {
            return false;
        }
        let known = (self.core.added_in().unwrap_or(self.core.known_in), own.born);
        membership_term(envelope.term, &envelope.message)
            .is_some_and(|term| (term, to.born) > known)
    }

    /// Gives a new replica the message that proved its predecessor obsolete.
    ///
    /// Otherwise the replica would rely on the term that it inherited. Failed campaigns may have raised that term above
    /// the term of every log that could name a successor.
    pub fn note_succession(&mut self, proof: &Envelope) {
        debug_assert_eq!(proof.to, self.core.id());
        self.core.known_in =
            membership_term(proof.term, &proof.message).unwrap_or(self.core.known_in);
        // The driver may have stored the term of the proof together with the replica.
        self.core.is_known_in_stored = self.core.known_in < self.core.term();
    }

    /// Returns the term of the latest log that names this replica, if a restart could not derive that term.
    ///
    /// Without it, a restarted replica assumes its current term, and may never give way to a successor whose vote
    /// the group needs. The stored value is valid only until the next write of the hard state.
    pub fn known_in_to_store(&mut self) -> Option<Term> {
        let core = &mut self.core;
        let is_needed = core.known_in < core.term() && core.added_in().is_none();
        core.is_known_in_stored |= is_needed;
        is_needed.then_some(core.known_in)
    }

    /// Gives a restarted replica the value of [`known_in_to_store`](Self::known_in_to_store).
    pub fn restore_known_in(&mut self, term: Term) {
        self.core.known_in = term;
        self.core.is_known_in_stored = true;
    }
}

impl Envelope {
    /// Returns the term of a log that has the addressee as a member, if the message proves that there is such a log.
    pub fn addressee_known_in(&self) -> Option<Term> {
        membership_term(self.term, &self.message)
    }
}

impl Core {
    /// Returns the term of the entry that added this replica, or the floor's term if that entry was compacted. Returns
    /// `None` if the log has no such entry, in which case no acknowledgement from this replica has counted.
    fn added_in(&self) -> Option<Term> {
        let at = self.id().born.max(self.log.floor().index);
        let adds = self.log.configuration_at(at)?.is_member(self.id());
        adds.then(|| self.log.term_at(at)).flatten()
    }

    /// Updates `known_in`, the latest term in which this replica is known to be a member, from a message addressed to
    /// it.
    pub(crate) fn record_incarnation(&mut self, term: Term, message: &Message) {
        if let Some(term) = membership_term(term, message)
            && self.added_in().is_none()
        {
            if term > self.known_in {
                self.out.hard_state |= std::mem::take(&mut self.is_known_in_stored);
            }
            self.known_in = self.known_in.max(term);
        }
    }
}

/// Returns the term of a leader whose log has, or had in that term, the recipient as a member. A candidate's log is a
/// prefix of the log of the leader that wrote its last entry.
fn membership_term(term: Term, message: &Message) -> Option<Term> {
    match message {
        Message::Append { .. }
        | Message::Heartbeat { .. }
        | Message::Snapshot { .. }
        | Message::Quiesce { .. }
        | Message::TimeoutNow => Some(term),
        Message::Vote { last, .. } => Some(last.term),
        Message::VoteReply { .. }
        | Message::AppendReply(_)
        | Message::HeartbeatReply { .. }
        | Message::ReadIndex { .. }
        | Message::ReadIndexReply { .. }
        | Message::Wake => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::fixtures::{
        append, config, follower, heartbeat, heartbeat_reply, id, initial, replica, sets, step,
        vote,
    };
    use crate::{
        Change, Config, Configuration, Envelope, GroupId, HardState, Initial, Input, Instant,
        Message, NodeId, Raft, ReplicaId, Term, VoteKind,
    };

    fn one(born: u64) -> ReplicaId {
        ReplicaId { born, ..replica(1) }
    }

    fn to(to: ReplicaId, term: Term, message: Message) -> Envelope {
        Envelope {
            group: GroupId(7),
            from: replica(2),
            to,
            term,
            message,
        }
    }

    /// Node 1 as a replica born at 5, which has heard of its addition in term 3.
    fn added() -> Raft {
        let config = Config {
            id: one(5),
            ..config(1)
        };
        let empty = Initial::default();
        let mut raft = Raft::new(config, empty, Instant(0), 0);
        let before = Configuration::initial([2, 3].map(NodeId));
        let added = before.simple(5, &[Change::Voter(NodeId(1))]);
        let Message::Append {
            prev,
            mut entries,
            commit,
        } = append(id(0, 0), &[1, 1, 1, 3], 0)
        else {
            unreachable!("an append");
        };
        entries.push(sets(3, 5, &added.expect("one voter")));
        let message = Message::Append {
            prev,
            entries,
            commit,
        };
        step(&mut raft, Input::Received(to(one(5), 3, message)));
        raft
    }

    #[test]
    fn a_replica_gives_way_to_one_that_a_later_log_has_whatever_its_index() {
        let raft = added();
        for born in [4, 9] {
            assert!(raft.gives_way_to(&to(one(born), 4, heartbeat(0, 0))));
            assert!(raft.gives_way_to(&to(one(born), 9, vote(VoteKind::Pre, id(4, 9)))));
            assert!(!raft.gives_way_to(&to(one(born), 2, heartbeat(0, 0))));
        }
    }

    #[test]
    fn in_one_term_the_later_born_is_the_living_one() {
        let raft = added();
        assert!(raft.gives_way_to(&to(one(6), 3, heartbeat(0, 0))));
        assert!(!raft.gives_way_to(&to(one(4), 3, heartbeat(0, 0))));
    }

    #[test]
    fn a_candidate_proves_only_what_its_log_says() {
        let raft = added();
        let old = vote(VoteKind::Real, id(2, 9));
        assert!(!raft.gives_way_to(&to(one(4), 9, old)));
        assert!(!raft.gives_way_to(&to(one(9), 9, heartbeat_reply(0))));
    }

    #[test]
    fn only_another_replica_of_this_node_and_group_is_given_way_to() {
        let raft = added();
        assert!(!raft.gives_way_to(&to(one(5), 9, heartbeat(0, 0))));
        assert!(!raft.gives_way_to(&to(replica(4), 9, heartbeat(0, 0))));
        let group = GroupId(8);
        let foreign = to(one(9), 9, heartbeat(0, 0));
        assert!(!raft.gives_way_to(&Envelope { group, ..foreign }));
    }

    /// Else a stale candidate brings a dead replica back, with an empty log, and gets its vote.
    #[test]
    fn a_restarted_replica_with_an_empty_log_gives_way_only_beyond_its_term() {
        let config = Config {
            id: one(5),
            ..config(1)
        };
        let restarted = Initial {
            hard_state: HardState {
                term: 6,
                vote: None,
            },
            ..Initial::default()
        };
        let raft = Raft::new(config, restarted, Instant(0), 0);
        assert!(!raft.gives_way_to(&to(replica(1), 7, vote(VoteKind::Pre, id(5, 25)))));
        assert!(!raft.gives_way_to(&to(replica(1), 6, heartbeat(0, 0))));
        assert!(raft.gives_way_to(&to(one(9), 6, heartbeat(0, 0))));
    }

    #[test]
    fn a_replica_with_an_empty_log_goes_by_the_logs_that_named_it() {
        let config = Config {
            id: one(5),
            ..config(1)
        };
        let mut raft = Raft::new(config, Initial::default(), Instant(0), 0);
        let named = to(one(5), 8, vote(VoteKind::Pre, id(7, 9)));
        step(&mut raft, Input::Received(named));
        assert!(!raft.gives_way_to(&to(one(4), 6, heartbeat(0, 0))));
        assert!(raft.gives_way_to(&to(one(4), 8, heartbeat(0, 0))));
    }

    /// Its own term is no measure: it may have campaigned in vain for long.
    #[test]
    fn a_replica_of_a_high_term_gives_way_as_well() {
        let mut raft = follower(&[1]);
        for _ in 0..9 {
            step(&mut raft, Input::Campaign { jitter: 0 });
        }
        assert!(raft.gives_way_to(&to(one(4), 2, heartbeat(0, 0))));
        let restarted = Initial {
            hard_state: raft.status().hard_state,
            ..initial(&[1])
        };
        let raft = Raft::new(config(1), restarted, Instant(0), 0);
        assert!(raft.gives_way_to(&to(one(4), 2, heartbeat(0, 0))));
    }
}
