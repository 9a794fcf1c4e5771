//! The links of one fsm as the directory has them.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A *held* link is paused until
//! an operator resumes it. The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

/// The desired links of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    /// The fsm's name within its tenant.
    pub fsm: String,
    /// The highest link generation that this copy of the directory has assigned. It knows nothing about higher ones.
    pub generation: u64,
    /// The routes on which the fsm may send, by the link's name.
    pub outgoing: BTreeMap<String, Route>,
    /// For each outgoing hook, a digest that changes with its URL or its secret.
    pub hooks: BTreeMap<String, u64>,
    /// The names of the incoming links, by the sender's name within the tenant.
    pub incoming: BTreeMap<String, BTreeSet<String>>,
    /// The outgoing links for whose queue space incoming messages may wait.
    pub deferring: BTreeSet<String>,
    /// Whether the cluster uses the feature `progress`.
    pub has_progress: bool,
    /// Whether the cluster uses the feature `safeguards`.
    pub has_safeguards: bool,
    /// Whether the cluster uses the feature `contention`.
    pub may_wake_commands: bool,
}

/// The permission to send on one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// A number that increases with each relink, and fences off earlier traffic still in flight. Never 0.
    pub generation: u64,
    pub receiver: Receiver,
    pub queue_bytes: u64,
    pub resumption: Resumption,
    /// The sender's index when the resumption was chosen. It does not end a hold that began later.
    pub seen: Index,
}

/// The destination of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receiver {
    Fsm(GroupId),
    Hook { is_ordered: bool },
}

/// How the queued messages are treated when a link is re-established.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resumption {
    /// Resume only if no message is lost or duplicated. Otherwise hold the link.
    #[default]
    Exact,
    /// Send the queued messages, even if some may have been applied.
    Resend,
    /// Answer the queued messages with `unknown`.
    GiveUp,
}

impl Receiver {
    pub fn is_hook(self) -> bool {
        matches!(self, Self::Hook { .. })
    }
}
