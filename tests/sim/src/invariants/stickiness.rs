//! Checks leader stickiness (thesis §4.2.3) and leases (§6.4.1).
//!
//! A replica must not vote for another candidate within an election timeout of a leader's message, or during a lease
//! promise. It must never vote for a candidate with an old term or an outdated log.
//!
//! The check follows each node's incoming messages in order, by the node's own clock. If it cannot tell how a node
//! handled a message, it assumes the more permissive case.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_driver::Event;
use coracle_proto::{Envelope, GroupId, Instant, Message, NodeId, ReplicaId, Term, VoteKind};

use super::shadow::Image;
use super::{Check, violated};

/// Tracks each node's leader contact and lease promises.
#[derive(Debug, Default)]
pub(super) struct Stickiness {
    election_timeout: Duration,
    nodes: BTreeMap<NodeId, VoterState>,
}

/// The state of one node since it last started.
#[derive(Debug, Default)]
struct VoterState {
    now: Instant,
    /// The node's term, or an upper bound if it is uncertain whether the node accepted a message.
    term: Term,
    /// The term and time of the last message from a leader.
    heard: Option<(Term, Instant)>,
    /// The time until which the node has promised not to vote.
    promised: Option<Instant>,
    /// Rounds that asked for a promise in this turn.
    rounds: BTreeSet<(ReplicaId, u64)>,
    /// Whether the node's log may have changed in this turn.
    log_moves: bool,
    /// The votes that the node may grant.
    permitted: BTreeSet<(Term, ReplicaId, Ballot)>,
}

/// Kinds of vote that stickiness is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ballot {
    Pre,
    Real,
}

impl Stickiness {
    /// Creates a checker for this election timeout.
    pub(super) fn new(election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            ..Self::default()
        }
    }

    /// Records the start of a node's turn, with its current log.
    pub(super) fn takes(&mut self, at: NodeId, now: Instant, log: &Image) {
        let ear = self.nodes.entry(at).or_default();
        ear.now = now;
        ear.term = log.hard_state.term;
        ear.rounds.clear();
        ear.log_moves = false;
    }

    /// Records an input event of the current turn.
    pub(super) fn told(&mut self, at: NodeId, group: GroupId, event: &Event) {
        let (Event::ForgetLeader { group: of } | Event::Campaign { group: of }) = event else {
            return;
        };
        if *of == group
            && let Some(ear) = self.nodes.get_mut(&at)
        {
            ear.heard = None;
            // A node that campaigns at once ignores the old leader's remaining messages in this turn.
            ear.term += u64::from(matches!(event, Event::Campaign { .. }));
        }
    }

    /// Records a message that the node's replica receives in the current turn.
    pub(super) fn heard(&mut self, envelope: &Envelope, log: &Image) {
        let timeout = self.election_timeout;
        if let Some(ear) = self.nodes.get_mut(&envelope.to.node) {
            ear.hears(envelope, log, timeout);
        }
    }

    /// Discards the volatile state of a node that has stopped.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.nodes.remove(&at);
    }

    /// Returns whether a node may vote for itself.
    pub(super) fn is_free(&self, at: NodeId) -> bool {
        self.nodes.get(&at).is_none_or(|ear| !ear.is_bound())
    }

    /// Observes an outgoing message.
    pub(super) fn sent(&mut self, envelope: &Envelope) -> Check {
        let Envelope { from, to, term, .. } = envelope;
        let Some(ear) = self.nodes.get_mut(&from.node) else {
            return Ok(());
        };
        let ballot = match envelope.message {
            Message::HeartbeatReply { round, hold, .. } if !hold.is_zero() => {
                // For a delayed reply, the promise starts at a time of receipt that is no longer known.
                if ear.rounds.contains(&(*to, round)) {
                    ear.promised = ear.promised.max(Some(ear.now + hold));
                }
                return Ok(());
            }
            Message::VoteReply {
                kind: VoteKind::Pre,
                granted: true,
            } => Ballot::Pre,
            Message::VoteReply {
                kind: VoteKind::Real,
                granted: true,
            } => Ballot::Real,
            _ => return Ok(()),
        };
        if ear.permitted.contains(&(*term, *to, ballot)) {
            return Ok(());
        }
        violated(
            "stickiness",
            format!(
                "{from} helps {to} in term {term} ({ballot:?}): {}",
                ear.why()
            ),
        )
    }
}

impl VoterState {
    fn hears(&mut self, envelope: &Envelope, log: &Image, timeout: Duration) {
        let Envelope { from, term, .. } = envelope;
        let higher = *term > self.term;
        match &envelope.message {
            Message::Vote {
                kind: VoteKind::Pre,
                last,
            } => {
                let behind = *last < log.last() && !self.log_moves;
                let over = *term < log.hard_state.term;
                if !behind && !over && !self.trusts(timeout) && !self.is_bound() {
                    self.permit(*term, *from, Ballot::Pre, log);
                }
            }
            Message::Vote {
                kind: VoteKind::Real,
                ..
            } => {
                let bound = self.is_bound();
                if higher && (bound || self.trusts(timeout)) {
                    return;
                }
                self.term = self.term.max(*term);
                if !bound {
                    self.permit(*term, *from, Ballot::Real, log);
                }
            }
            // Only a candidate that awaits this reply treats it as one.
            Message::VoteReply {
                kind: VoteKind::Pre,
                granted: true,
            } => {
                if !self.trusts(timeout) {
                    self.term = self.term.max(*term);
                }
            }
            // A node that campaigns at once ignores the old leader's remaining messages in this turn.
            Message::TimeoutNow => {
                self.term = self.term.max(term.saturating_add(1));
                self.heard = None;
                self.release();
            }
            message => {
                self.term = self.term.max(*term);
                if *term == self.term {
                    self.hears_leader(*from, message);
                }
                if higher && matches!(message, Message::Vote { .. }) {
                    self.release();
                }
            }
        }
    }

    /// Ends all promises to a leader that transfers leadership, including those made in this turn.
    fn release(&mut self) {
        self.promised = None;
        self.rounds.clear();
    }

    fn hears_leader(&mut self, from: ReplicaId, message: &Message) {
        match message {
            Message::Append { .. } | Message::Snapshot { .. } => self.log_moves = true,
            Message::Heartbeat {
                round, lease: true, ..
            } => {
                self.rounds.insert((from, *round));
            }
            Message::Heartbeat { .. } | Message::Quiesce { .. } => {}
            _ => return,
        }
        self.heard = Some((self.term, self.now));
    }

    fn trusts(&self, timeout: Duration) -> bool {
        self.heard
            .is_some_and(|(term, at)| term == self.term && self.now.since(at) < timeout)
    }

    fn is_bound(&self) -> bool {
        self.promised.is_some_and(|until| self.now < until)
    }

    fn permit(&mut self, term: Term, candidate: ReplicaId, ballot: Ballot, log: &Image) {
        // No vote may be granted for a past term.
        let current = log.hard_state.term;
        self.permitted.retain(|(term, ..)| *term >= current);
        self.permitted.insert((term, candidate, ballot));
    }

    fn why(&self) -> String {
        let (now, heard, promised) = (self.now, self.heard, self.promised);
        format!("now {now:?}, leader heard {heard:?}, promised until {promised:?}, or it is behind")
    }
}
