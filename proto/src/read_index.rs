//! Linearizable reads (ReadIndex, thesis §6.4).
//!
//! A read must see every command that was acknowledged before it began. The commit index of the
//! leader covers them all, but a replica may have been deposed without knowing it:
//!
//! ```text
//! n1  leads term 2, cut off from n2 and n3
//! n2  leads term 3, has acknowledged a command that n1 has never seen
//! ```
//!
//! So the leader takes its commit index as the *read point*, sends a round of heartbeats, and grants
//! the read once a quorum has answered this round or a later one: then it was still the leader when
//! the round began, which was after the read. Whoever reads waits until the state machine has
//! applied the read point. Reads that come in while a round is under way share the next one.
//!
//! A new leader does not know yet how much of its log is committed, and no round begins before it
//! has committed an entry of its own term.
//!
//! A *promise* is a follower's commitment not to vote for a while, on which the leader's read lease depends.

use std::collections::VecDeque;

use crate::core::Core;
use crate::leader::Leader;
use crate::quorum::committed_index;
use crate::role::State;
use crate::{Effect, Index, Message, Raft, ReadId, ReadMode, RefuseReason, ReplicaId};

/// The origin of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Reader {
    /// A caller of this replica.
    Local(ReadId),
    /// A follower or learner, with its request id.
    Peer(ReplicaId, u64),
}

/// Reads that share a round.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Batch {
    round: u64,
    /// The commit index when the round began.
    index: Index,
    reads: Vec<Reader>,
}

/// Reads of one leader in one term. Rounds are counted from 0 in each term, and only answers of this
/// term count, so that the answer to another leader's round confirms nothing here.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(crate) struct Reads {
    round: u64,
    /// The reads queued for the next round. No round starts before the term's first commit.
    waiting: Vec<Reader>,
    batches: VecDeque<Batch>,
    /// Whether a lease read arrived since the last heartbeat. If so, the next rounds request promises.
    pub(crate) by_lease: bool,
}

impl Reads {
    /// Returns the number of the latest round.
    pub(crate) fn round(&self) -> u64 {
        self.round
    }

    /// Removes and returns all pending reads.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Reader> + use<> {
        let batches = std::mem::take(&mut self.batches);
        let waiting = std::mem::take(&mut self.waiting);
        let batched = batches.into_iter().flat_map(|batch| batch.reads);
        batched.chain(waiting)
    }

    fn len(&self) -> usize {
        let batched: usize = self.batches.iter().map(|batch| batch.reads.len()).sum();
        batched + self.waiting.len()
    }

    /// Returns whether `reader` duplicates a peer's pending request.
    fn is_duplicate(&self, reader: Reader) -> bool {
        let mut batched = self.batches.iter().flat_map(|batch| &batch.reads);
        matches!(reader, Reader::Peer(..))
            && (self.waiting.contains(&reader) || batched.any(|known| *known == reader))
    }

    /// Returns whether there are no pending reads and no recent lease reads.
    pub(crate) fn is_idle(&self) -> bool {
        self.len() == 0 && !self.by_lease
    }

    fn begin(&mut self, index: Index) {
        self.batches.push_back(Batch {
            round: self.round,
            index,
            reads: std::mem::take(&mut self.waiting),
        });
    }

    /// Completes the batches up to `round`, which a quorum has confirmed.
    fn finish(&mut self, round: u64, mut ready: impl FnMut(Reader, Index)) {
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.round <= round) {
            batch
                .reads
                .into_iter()
                .for_each(|reader| ready(reader, batch.index));
        }
    }
}

impl Leader {
    pub(crate) fn read(&mut self, core: &mut Core, reader: Reader, mode: ReadMode) {
        if mode == ReadMode::Lease && core.config.check_quorum {
            self.reads.by_lease = true;
            if self.has_lease(core) {
                core.grant(reader, core.commit);
                return;
            }
        }
        if self.reads.is_duplicate(reader) {
            return;
        }
        if self.reads.len() >= core.config.max_pending_reads {
            core.refuse_read(reader, RefuseReason::Busy);
            return;
        }
        self.reads.waiting.push(reader);
        self.start_waiting_round(core);
    }

    /// Starts a round unless one is in flight. Reads that arrive meanwhile share the next round.
    pub(crate) fn start_waiting_round(&mut self, core: &mut Core) {
        if self.reads.batches.is_empty() {
            self.start_round(core);
        }
    }

    /// Starts a round for the queued reads, and returns whether it did. A later round also confirms all earlier ones.
    pub(crate) fn start_round(&mut self, core: &mut Core) -> bool {
        if self.reads.waiting.is_empty() || !self.has_committed_in_term(core) {
            return false;
        }
        self.advance_round(core);
        self.reads.begin(core.commit);
        self.broadcast_heartbeat(core);
        self.finish_rounds(core);
        true
    }

    /// Advances the round number. Each request for promises needs its own number, so that a reply identifies when the
    /// request was sent.
    fn advance_round(&mut self, core: &mut Core) {
        self.reads.round += 1;
        if self.reads.by_lease {
            self.begin_lease_round(core, self.reads.round);
        }
    }

    /// Makes the next periodic heartbeat renew the lease, if the lease is in use.
    pub(crate) fn renew_lease(&mut self, core: &mut Core) {
        if self.reads.by_lease {
            self.advance_round(core);
        }
    }

    /// Grants the reads whose round a quorum has echoed.
    pub(crate) fn finish_rounds(&mut self, core: &mut Core) {
        if self.reads.batches.is_empty() {
            return;
        }
        let (own, round) = (core.id(), self.reads.round());
        let echoed = |id: &ReplicaId| match self.peers.get(id) {
            Some(peer) => Some(peer.round),
            None => (*id == own).then_some(round),
        };
        let confirmed = committed_index(core.log.configuration(), echoed);
        self.reads
            .finish(confirmed, |reader, index| core.grant(reader, index));
        self.start_waiting_round(core);
    }
}

impl Core {
    fn grant(&mut self, reader: Reader, index: Index) {
        match reader {
            Reader::Local(id) => self.out.events.push(Effect::ReadReady { id, index }),
            Reader::Peer(to, round) => {
                let index = Some(index);
                self.send(to, Message::ReadIndexReply { round, index });
            }
        }
    }

    pub(crate) fn refuse_read(&mut self, reader: Reader, reason: RefuseReason) {
        match reader {
            Reader::Local(id) => self.out.events.push(Effect::ReadRefused { id, reason }),
            Reader::Peer(to, round) => {
                let index = None;
                self.send(to, Message::ReadIndexReply { round, index });
            }
        }
    }
}

impl Raft {
    /// Handles a read index request. Refuses it unless this replica is the leader and `from` is one of its peers.
    pub(crate) fn on_read_index(&mut self, from: ReplicaId, round: u64, mode: ReadMode) {
        let reader = Reader::Peer(from, round);
        match &mut self.state {
            State::Leader(leader) if leader.peers.contains_key(&from) => {
                leader.read(&mut self.core, reader, mode);
            }
            _ => {
                let leader = self.leader();
                self.core
                    .refuse_read(reader, RefuseReason::NotLeader { leader });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::fixtures::{
        elect, follower, from, heartbeat, heartbeat_reply, id, initial, leader, matched, persisted,
        read, replica, step, vote,
    };
    use crate::{Config, Input, Instant, Raft, TimeoutKind, VoteKind};

    const NOTHING: [&str; 0] = [];

    /// The leader of term 2, whose no-op at 2 is committed.
    fn serving() -> Raft {
        let mut raft = leader(&[1]);
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        raft
    }

    #[test]
    fn a_read_is_granted_by_a_round_that_began_after_it() {
        let mut raft = serving();
        assert_eq!(
            step(&mut raft, read(1)),
            [
                "send n1.0->n2.0 t2 heartbeat commit=2 round=1",
                "send n1.0->n3.0 t2 heartbeat commit=0 round=1"
            ]
        );
        let effects = step(&mut raft, from(2, 2, heartbeat_reply(0)));
        assert_eq!(effects, NOTHING, "an echo of an older round");
        assert_eq!(
            step(&mut raft, from(2, 2, heartbeat_reply(1))),
            ["read-ready r1 index=2"]
        );
    }

    #[test]
    fn reads_that_come_during_a_round_share_the_next() {
        let mut raft = serving();
        step(&mut raft, read(1));
        assert_eq!(step(&mut raft, read(2)), NOTHING);
        assert_eq!(step(&mut raft, read(3)), NOTHING);
        let effects = step(&mut raft, from(2, 2, heartbeat_reply(1)));
        assert_eq!(
            effects,
            [
                "send n1.0->n2.0 t2 heartbeat commit=2 round=2",
                "send n1.0->n3.0 t2 heartbeat commit=0 round=2",
                "read-ready r1 index=2"
            ]
        );
        assert_eq!(
            step(&mut raft, from(2, 2, heartbeat_reply(2))),
            ["read-ready r2 index=2", "read-ready r3 index=2"]
        );
    }

    #[test]
    fn a_lost_round_is_made_up_for_by_the_next_heartbeat() {
        let mut raft = serving();
        step(&mut raft, read(1));
        step(&mut raft, read(2));
        let (kind, jitter) = (TimeoutKind::Heartbeat, 0);
        let effects = step(&mut raft, Input::Timeout { kind, jitter });
        assert_eq!(effects[0], "send n1.0->n2.0 t2 heartbeat commit=2 round=2");
        assert_eq!(
            step(&mut raft, from(2, 2, heartbeat_reply(2))),
            ["read-ready r1 index=2", "read-ready r2 index=2"]
        );
    }

    #[test]
    fn before_the_first_commit_of_the_term_reads_wait() {
        let mut raft = leader(&[1]);
        assert_eq!(step(&mut raft, read(1)), NOTHING);
        step(&mut raft, persisted(2, 2));
        let effects = step(&mut raft, from(2, 2, matched(2)));
        let began = "send n1.0->n2.0 t2 heartbeat commit=2 round=1".to_owned();
        assert!(effects.contains(&began), "{effects:?}");
        assert_eq!(
            step(&mut raft, from(2, 2, heartbeat_reply(1))),
            ["read-ready r1 index=2"]
        );
    }

    /// Whoever led that term may lead the next one when the answer arrives, and then be in a round
    /// of the same number, which began after the answer was sent.
    #[test]
    fn the_answer_to_a_heartbeat_of_an_older_term_echoes_no_round() {
        let mut raft = follower(&[1]);
        step(&mut raft, from(3, 2, vote(VoteKind::Real, id(1, 1))));
        step(&mut raft, persisted(2, 1));
        assert_eq!(
            step(&mut raft, from(3, 1, heartbeat(0, 17))),
            ["send n1.0->n3.0 t2 heartbeat-reply round=0"]
        );
    }

    #[test]
    fn a_round_that_was_never_begun_confirms_nothing() {
        let mut raft = serving();
        step(&mut raft, read(1));
        assert_eq!(step(&mut raft, from(2, 2, heartbeat_reply(9))), NOTHING);
        step(&mut raft, from(2, 2, heartbeat_reply(1)));
        assert_eq!(step(&mut raft, read(2)).len(), 2, "a round of its own");
    }

    #[test]
    fn a_learner_confirms_nothing() {
        let mut with_learner = initial(&[1]);
        with_learner.configurations[0].learners = [replica(4)].into();
        let raft = Raft::new(
            crate::tests::fixtures::config(1),
            with_learner,
            Instant(0),
            0,
        );
        let mut raft = elect(raft);
        step(&mut raft, persisted(2, 2));
        step(&mut raft, from(2, 2, matched(2)));
        step(&mut raft, read(1));
        let effects = step(&mut raft, from(4, 2, heartbeat_reply(1)));
        assert!(
            !effects.iter().any(|e| e.starts_with("read-")),
            "{effects:?}"
        );
    }

    #[test]
    fn reads_are_refused_when_leadership_ends_and_where_there_is_none() {
        let mut raft = serving();
        step(&mut raft, read(1));
        step(&mut raft, read(2));
        let effects = step(&mut raft, from(3, 3, heartbeat(0, 0)));
        assert_eq!(
            effects[1..],
            [
                "read-refused r1: no leader is known",
                "read-refused r2: no leader is known",
                "leader t3 n3.0"
            ]
        );
        let mut lost = follower(&[1]);
        step(
            &mut lost,
            from(2, 2, vote(VoteKind::Real, crate::LogId::default())),
        );
        assert_eq!(
            step(&mut lost, read(4)),
            ["read-refused r4: no leader is known"]
        );
    }

    #[test]
    fn more_reads_than_the_limit_are_refused_as_busy() {
        let config = Config {
            max_pending_reads: 2,
            ..crate::tests::fixtures::config(1)
        };
        let mut raft = elect(Raft::new(config, initial(&[1]), Instant(0), 0));
        step(&mut raft, read(1));
        step(&mut raft, read(2));
        assert_eq!(step(&mut raft, read(3)), ["read-refused r3: busy"]);
    }
}
