//! The log entries of a link's sender and receiver. Stale and duplicate entries have no effect.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. A *link* is a
//! queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation* increases each time
//! it is set up again, so that stale traffic can be ignored. A message is *settled* once the sender has logged its
//! result, the *receipt*. A *held* link is paused until an operator resumes it.

use coracle_contract::MessageAnswer;
use coracle_proto::{NodeId, Term};
use serde::{Deserialize, Serialize};

use super::policy::{DEFAULT_RETRY_NOT_FOUND, PolicyChange};
use super::route::Route;

/// An entry about links. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkEntry {
    /// The sender creates a queue, or moves it to a new generation.
    Open { link: String, route: Route },
    /// The receiver accepts a generation and answers `[is_exact]`, or refuses.
    Accept(Accept),
    /// The sender learns that the receiver has accepted. `is_exact`: the receiver knows which of the queued messages it
    /// has applied.
    Accepted {
        link: String,
        generation: u64,
        is_exact: bool,
    },
    /// The sender records the answers to messages. Valid only in the term of the relay that received them.
    Receipts {
        link: String,
        generation: u64,
        term: Term,
        receipts: Vec<Receipt>,
    },
    /// The receiver discards the outcomes below a number. Used when no further delivery carries the acknowledgement.
    Acknowledge {
        sender: Sender,
        generation: u64,
        below: u64,
    },
    /// The sender holds the link, because the receiver rejected a span starting at `first`. Ignored as stale if the
    /// sender has settled more since.
    Hold {
        link: String,
        generation: u64,
        first: u64,
    },
    /// The fsm may have gone back in time without a restore, so all its links are held.
    HoldAll,
    /// The sender answers all messages `unknown`, and removes the queue.
    Close { link: String, generation: u64 },
    /// The receiver forgets the link.
    End { sender: Sender, generation: u64 },
    /// Messages and dormant answers are tried again at once.
    Retry { link: String },
    /// The dormant answers are dropped.
    DropAnswers { link: String },
    /// The sender ends this generation, even an unopened one. Refused if the queue has a backlog or a later generation.
    CloseIfEmpty { link: String, generation: u64 },
    /// Like `Open`, but a new queue gets this retry period. This variant and the next two need the feature `progress`.
    OpenHook {
        link: String,
        route: Route,
        retry_not_found_ms: u64,
    },
    /// The sender changes how a queue is delivered. It refuses if the queue has another generation.
    SetPolicy {
        link: String,
        generation: u64,
        change: PolicyChange,
    },
    /// Timers that wait for queue space keep waiting after the next rewind, instead of becoming dormant.
    PrepareRewind,
    /// Like `Receipts`, but the timers that wait for the queue fire in this entry, before other calls can take the freed
    /// space. Requires the feature `safeguards`.
    PriorityReceipts {
        link: String,
        generation: u64,
        term: Term,
        receipts: Vec<Receipt>,
        /// Whether to wake the waiting commands, however little the queue has drained.
        wakes_commands: bool,
        /// As for [`Body::Timers`](crate::payload::Body::Timers). Consensus fills this in when it proposes the entry.
        founders: Vec<NodeId>,
    },
    /// Wakes the commands that wait for the queue, but not the timers. Requires the feature `contention`.
    WakeCommands { link: String },
}

impl LinkEntry {
    /// Returns the entry that opens `route`. `has_progress` says whether the cluster uses the feature `progress`.
    ///
    /// The entry for a hook carries the default retry period even if the queue exists now, because an entry that is
    /// still in flight may remove that queue first.
    pub(crate) fn open(link: &str, route: Route, has_progress: bool) -> Self {
        let link = link.to_owned();
        match route.receiver.is_hook() && has_progress {
            true => Self::OpenHook {
                link,
                route,
                retry_not_found_ms: DEFAULT_RETRY_NOT_FOUND.as_millis() as u64,
            },
            false => Self::Open { link, route },
        }
    }

    /// Sets the founders of an entry that lists them.
    pub(crate) fn with_founders(mut self, nodes: Vec<NodeId>) -> Self {
        if let Self::PriorityReceipts { founders, .. } = &mut self {
            *founders = nodes;
        }
        self
    }
}

/// Identifies a link at its receiver. Uses names, which unlike group ids survive a restore.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Sender {
    /// The sending fsm's name within its tenant.
    pub fsm: String,
    pub link: String,
}

/// A range of consecutive messages on a link, without their contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The number of the first message.
    pub first: u64,
    /// The link's running digest before the first message.
    pub before: u64,
    /// The running digest after each message.
    pub digests: Vec<u64>,
}

/// A request for the receiver to accept a generation of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accept {
    pub sender: Sender,
    pub generation: u64,
    /// All unsettled messages that the receiver may have applied.
    pub span: Span,
    /// Whether the receiver must accept even if it has a different history.
    pub is_forced: bool,
}

/// The header that marks a batch of commands as the messages of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryHeader {
    pub sender: Sender,
    pub generation: u64,
    /// The sender has settled all messages below this number.
    pub acknowledged: u64,
    pub span: Span,
}

/// The answer to one message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub number: u64,
    /// The message's [digest](super::Queued::digest). Guards against a diverged leader, or one from before a skip, that
    /// had a different message under this number.
    pub digest: u64,
    pub answer: MessageAnswer,
}
