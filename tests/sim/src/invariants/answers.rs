//! Checks that a replica responds only to requests addressed to it. It must not respond for an earlier replica on the
//! same node, which had a different log and vote.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::Event;
use coracle_proto::{Envelope, GroupId, Message, NodeId, ReplicaId};

use super::{Check, violated};

/// The round number in a response that confirms no round.
const NO_ROUND: u64 = 0;

/// The requests that each node has received since it started. A node that was paused may respond to any of them.
#[derive(Debug, Default)]
pub(super) struct Answers {
    nodes: BTreeMap<NodeId, BTreeMap<RequestKey, BTreeSet<u64>>>,
}

/// The two replicas involved in a request, and the request's kind.
type RequestKey = (ReplicaId, ReplicaId, RequestKind);

/// The kind of a request. Each request has a number that its response repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RequestKind {
    /// A heartbeat, by its round.
    Alive,
    /// Entries or a snapshot; all of them have the same number.
    Append,
    /// A request for a read index.
    Read,
}

impl Answers {
    /// Records a message that a node receives, whichever replica it is addressed to.
    pub(super) fn heard(&mut self, envelope: &Envelope) {
        let (question, number) = match &envelope.message {
            Message::Heartbeat { round, .. } => (RequestKind::Alive, *round),
            Message::Quiesce { .. } | Message::Wake => (RequestKind::Alive, NO_ROUND),
            Message::Append { .. } | Message::Snapshot { .. } => (RequestKind::Append, 0),
            Message::ReadIndex { round, .. } => (RequestKind::Read, *round),
            _ => return,
        };
        if question == RequestKind::Alive {
            // A request from an older term also gets a response, but without its number.
            self.ask(envelope.from, envelope.to, question, NO_ROUND);
        }
        self.ask(envelope.from, envelope.to, question, number);
    }

    /// Records an input event of a node.
    pub(super) fn told(&mut self, event: &Event, group: GroupId) {
        if let Event::SnapshotArrived {
            group: of,
            from,
            to,
            ..
        } = event
            && *of == group
        {
            self.ask(*from, *to, RequestKind::Append, 0);
        }
    }

    fn ask(&mut self, from: ReplicaId, to: ReplicaId, question: RequestKind, number: u64) {
        let node = self.nodes.entry(to.node).or_default();
        node.entry((to, from, question)).or_default().insert(number);
    }

    /// Discards the requests of a node that has stopped.
    pub(super) fn crashed(&mut self, at: NodeId) {
        self.nodes.remove(&at);
    }

    /// Checks that an outgoing response matches a request.
    pub(super) fn sent(&self, envelope: &Envelope) -> Check {
        let (question, number) = match &envelope.message {
            Message::HeartbeatReply { round, .. } => (RequestKind::Alive, *round),
            Message::AppendReply(_) => (RequestKind::Append, 0),
            Message::ReadIndexReply { round, .. } => (RequestKind::Read, *round),
            _ => return Ok(()),
        };
        let Envelope { from, to, .. } = *envelope;
        let node = self.nodes.get(&from.node);
        let numbers = node.and_then(|node| node.get(&(from, to, question)));
        if numbers.is_some_and(|numbers| numbers.contains(&number)) {
            return Ok(());
        }
        violated(
            "answers",
            format!("{from} answers {to} ({question:?} {number}), which has not asked it"),
        )
    }
}
