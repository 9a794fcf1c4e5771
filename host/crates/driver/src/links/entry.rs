//! What the logs of the two ends say of a link. All of it may come late or twice, and then changes nothing.

use coracle_contract::MessageAnswer;
use coracle_proto::Term;
use serde::{Deserialize, Serialize};

use super::policy::PolicyChange;
use super::route::Route;

/// An entry about links. New variants go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkEntry {
    /// The sender makes a queue, or takes it into another generation.
    Open { link: String, route: Route },
    /// The receiver takes that generation. It answers `[is_exact]`, or refuses.
    Accept(Accept),
    /// The sender learns that the receiver has accepted. `is_exact`: the receiver knows which of the queued messages it has applied.
    Accepted {
        link: String,
        generation: u64,
        is_exact: bool,
    },
    /// The sender learns what became of messages. It counts only in the term whose courier has found that out.
    Receipts {
        link: String,
        generation: u64,
        term: Term,
        receipts: Vec<Receipt>,
    },
    /// The receiver forgets the outcomes below a number, which no further delivery has told it to.
    Acknowledge {
        sender: Sender,
        generation: u64,
        below: u64,
    },
    /// The receiver has rejected a span that begins at `first`. If the sender has settled more since, that span was only late.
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
    /// The sender ends this generation, also before it has opened. It refuses if it has a backlog, or a later one.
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
}

/// A link as its receiver names it. Groups change in a restore, and these names do not.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Sender {
    /// The name within the tenant.
    pub fsm: String,
    pub link: String,
}

/// Messages that follow one another on a link, without their contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The number of the first message.
    pub first: u64,
    /// The link's running digest before the first message.
    pub before: u64,
    /// The running digest behind each message.
    pub digests: Vec<u64>,
}

/// Asks a receiver to take a generation of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accept {
    pub sender: Sender,
    pub generation: u64,
    /// All unsettled messages that the receiver may have applied.
    pub span: Span,
    /// The receiver is to accept even if it remembers another history.
    pub is_forced: bool,
}

/// What makes a batch of commands the messages of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryHeader {
    pub sender: Sender,
    pub generation: u64,
    /// The sender has settled all messages below this number.
    pub acknowledged: u64,
    pub span: Span,
}

/// What became of the message with this number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub number: u64,
    /// The message's [digest](super::Queued::digest). A diverged leader, or one from before a skip, has meant another message.
    pub digest: u64,
    pub answer: MessageAnswer,
}
