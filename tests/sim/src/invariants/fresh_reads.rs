//! Checks ReadIndex (thesis §6.4) and lease reads (§6.4.1).
//!
//! A leader may grant a read only after a quorum has acknowledged a heartbeat sent after the read request. A lease read
//! may also be granted while a quorum has promised not to vote for another candidate. A leader that starts a leadership
//! transfer loses its lease for that term.
//!
//! The check sees only a node's inputs and outputs. If it cannot tell how a node handled a message, it assumes the more
//! permissive case.

use std::collections::BTreeMap;

use coracle_driver::task::WaiterId;
use coracle_proto::{Configuration, Envelope, Instant, Message, NodeId, ReadMode, ReplicaId, Term};

use super::membership::is_quorum;
use super::{Check, violated};

/// The maximum number of reads and rounds tracked per node and term. Older reads are not checked.
const MAX_REMEMBERED: usize = 2000;

/// Tracks pending reads and the acknowledgements that leaders have received.
#[derive(Debug, Default)]
pub(super) struct FreshReads {
    nodes: BTreeMap<NodeId, LeaderState>,
}

/// The state of one node in one term, since the node last started.
#[derive(Debug, Default)]
struct LeaderState {
    term: Term,
    /// The number of turns that the node has taken.
    turn: u64,
    now: Instant,
    /// The mode of each read, and the turn in which it was requested.
    asked: BTreeMap<Reader, (ReadMode, u64)>,
    /// In which turn each round of heartbeats was first sent, and when.
    rounds: BTreeMap<u64, (u64, Instant)>,
    /// The last round that each peer has answered.
    echoes: BTreeMap<ReplicaId, u64>,
    /// The time until which each peer has promised not to vote for another candidate.
    promises: BTreeMap<ReplicaId, Instant>,
    /// The turn in which the leader first told a peer to campaign.
    let_go: Option<u64>,
}

/// The origin of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reader {
    /// A client of this node.
    Local(WaiterId),
    /// Another replica, with its request number.
    Peer(ReplicaId, u64),
}

impl FreshReads {
    /// Records the start of a turn of a node in `term`.
    pub(super) fn takes(&mut self, at: NodeId, now: Instant, term: Term) {
        let reign = self.nodes.entry(at).or_default();
        reign.enter(term);
        reign.turn += 1;
        reign.now = now;
    }

    /// Records a client's request for a read index.
    pub(super) fn told(&mut self, at: NodeId, waiter: WaiterId, mode: ReadMode) {
        if let Some(reign) = self.nodes.get_mut(&at) {
            reign.ask(Reader::Local(waiter), mode);
        }
    }

    /// Records a message that the node's replica receives in the current turn.
    pub(super) fn heard(&mut self, envelope: &Envelope) {
        let Envelope { from, to, term, .. } = *envelope;
        let Some(reign) = self.nodes.get_mut(&to.node) else {
            return;
        };
        match envelope.message {
            Message::ReadIndex { round, mode } => reign.ask(Reader::Peer(from, round), mode),
            Message::HeartbeatReply { round, hold, .. } if term == reign.term => {
                let echo = reign.echoes.entry(from).or_default();
                *echo = round.max(*echo);
                if let Some((_, sent)) = reign.rounds.get(&round) {
                    let promise = reign.promises.entry(from).or_default();
                    *promise = (*sent + hold).max(*promise);
                }
            }
            _ => {}
        }
    }

    /// Discards the volatile state of a node that has stopped.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.nodes.remove(&at);
    }

    /// Checks an outgoing message. `configuration` returns the sender's active configuration, if that is certain.
    pub(super) fn sent(
        &mut self,
        envelope: &Envelope,
        configuration: impl FnOnce() -> Option<Configuration>,
    ) -> Check {
        let Envelope { from, to, term, .. } = *envelope;
        let Some(reign) = self.nodes.get_mut(&from.node) else {
            return Ok(());
        };
        match envelope.message {
            Message::Heartbeat { round, .. } => {
                reign.enter(term);
                let first = (reign.turn, reign.now);
                reign.rounds.entry(round).or_insert(first);
                if reign.rounds.len() > MAX_REMEMBERED {
                    reign.rounds.pop_first();
                }
                Ok(())
            }
            Message::TimeoutNow => {
                reign.enter(term);
                reign.let_go.get_or_insert(reign.turn);
                Ok(())
            }
            Message::ReadIndexReply {
                round,
                index: Some(_),
            } if term == reign.term => reign.grants(from, Reader::Peer(to, round), configuration),
            _ => Ok(()),
        }
    }

    /// Checks a read that a leader grants to a local client.
    pub(super) fn granted(
        &mut self,
        leader: ReplicaId,
        waiter: WaiterId,
        configuration: impl FnOnce() -> Option<Configuration>,
    ) -> Check {
        match self.nodes.get_mut(&leader.node) {
            Some(reign) => reign.grants(leader, Reader::Local(waiter), configuration),
            None => Ok(()),
        }
    }
}

impl LeaderState {
    fn enter(&mut self, term: Term) {
        if term > self.term {
            let (turn, now) = (self.turn, self.now);
            *self = Self {
                term,
                turn,
                now,
                ..Self::default()
            };
        }
    }

    fn ask(&mut self, reader: Reader, mode: ReadMode) {
        if self.asked.len() == MAX_REMEMBERED {
            self.asked.clear();
        }
        let turn = self.turn;
        self.asked.entry(reader).or_insert((mode, turn));
    }

    fn grants(
        &mut self,
        own: ReplicaId,
        reader: Reader,
        configuration: impl FnOnce() -> Option<Configuration>,
    ) -> Check {
        // Keep the record: a peer's request may arrive several times, and only the core knows whether a copy is still
        // pending.
        let Some((mode, asked)) = self.asked.get(&reader).copied() else {
            return Ok(());
        };
        let Some(configuration) = configuration() else {
            return Ok(());
        };
        let mut rounds = self.rounds.iter();
        let round = rounds.find(|(_, (sent, _))| *sent >= asked);
        let round = round.map_or(u64::MAX, |(round, _)| *round);
        let answered =
            |id: &ReplicaId| *id == own || self.echoes.get(id).is_some_and(|echo| *echo >= round);
        let promised = |id: &ReplicaId| {
            *id == own || self.promises.get(id).is_some_and(|until| *until > self.now)
        };
        let let_go = self.let_go.is_some_and(|turn| turn < self.turn);
        let by_lease = mode == ReadMode::Lease && !let_go;
        if is_quorum(&configuration, answered) || by_lease && is_quorum(&configuration, promised) {
            return Ok(());
        }
        let term = self.term;
        violated(
            "fresh reads",
            format!(
                "{own} grants {reader:?} ({mode:?}) in term {term}: {configuration} have answered \
                 {:?}, asked was before {round}, promised until {:?}, now {:?}, handed over {let_go}",
                self.echoes, self.promises, self.now
            ),
        )
    }
}
