//! Links, on which an fsm sends messages to another fsm or to a hook (docs/internals/design-messages.md).
//!
//! The directory holds the desired [`Routes`]. Each fsm's log determines its [`Links`]: the outgoing queues and the
//! incoming positions. The [`OutboxRelay`] on the fsm's leader reconciles the links with the routes, and delivers the
//! messages.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

mod entry;
mod failed;
mod fences;
#[cfg(test)]
pub(crate) mod golden;
mod incoming;
mod outgoing;
mod policy;
mod protocol;
mod relay;
mod route;
mod table;
mod turns;

pub use self::entry::{Accept, DeliveryHeader, LinkEntry, Receipt, Sender, Span};
pub use self::failed::{FailedMessage, FailedMessages, FailedTotals};
pub use self::incoming::Incoming;
pub(crate) use self::incoming::{Admission, Rejection};
pub(crate) use self::outgoing::Settlement;
pub use self::outgoing::{
    DEFAULT_QUEUE_BYTES, DELIVERY_WINDOW, HoldReason, LinkState, MAX_QUEUE_BYTES, MESSAGE_OVERHEAD,
    MIN_QUEUE_BYTES, MessageId, Outgoing, Queued,
};
pub use self::policy::{
    DEFAULT_RETRY_NOT_FOUND, DeliveryPolicy, HOOK_WINDOW, PolicyChange, WindowChange,
};
pub use self::protocol::{LinkRequest, LinkResponse};
pub use self::relay::{
    ANSWER_OVERFLOW_BYTES, Action, ActionId, Attempt, Drain, HOOK_CONCURRENCY, HOOK_EXPIRY,
    MAX_RETRY_DELAY, OutboxRelay,
};
pub use self::route::{Receiver, Resumption, Route, Routes};
pub(crate) use self::table::{LinkRecord, Settled};
pub use self::table::{LinkView, Links, MAX_INCOMING_LINKS, MAX_OUTGOING_LINKS, PendingAnswers};
pub use self::turns::Turns;

/// The former name of `ActionId`.
#[deprecated(note = "renamed to `ActionId`")]
pub use ActionId as Ticket;
/// The former name of `LinkRequest`.
#[deprecated(note = "renamed to `LinkRequest`")]
pub use LinkRequest as Parcel;
/// The former name of `LinkResponse`.
#[deprecated(note = "renamed to `LinkResponse`")]
pub use LinkResponse as ParcelReply;
/// The former name of `OutboxRelay`.
#[deprecated(note = "renamed to `OutboxRelay`")]
pub use OutboxRelay as Courier;
