//! The links of one fsm as the directory has them.

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

/// What people want of the links of one fsm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    /// The fsm's name within its tenant.
    pub fsm: String,
    /// The highest that this copy of the directory has given to any link. Of higher ones it knows nothing.
    pub generation: u64,
    /// The routes on which the fsm may send, by the link's name.
    pub outgoing: BTreeMap<String, Route>,
    /// For each hook among them, a digest that changes with its URL or its secret.
    pub hooks: BTreeMap<String, u64>,
    /// The names of the links that lead here, by the name of their fsm within the tenant.
    pub incoming: BTreeMap<String, BTreeSet<String>>,
    /// The outgoing links for whose queue space incoming messages may wait.
    pub deferring: BTreeSet<String>,
    /// Whether the cluster uses the feature `progress`.
    pub has_progress: bool,
}

/// The permission to send on one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Grows each time somebody links, and fences off what is still under way from before. Never 0.
    pub generation: u64,
    pub receiver: Receiver,
    pub queue_bytes: u64,
    pub resumption: Resumption,
    /// The sender's index when the resumption was chosen. It does not end a hold that began later.
    pub seen: Index,
}

/// Where a link leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receiver {
    Fsm(GroupId),
    Hook { is_ordered: bool },
}

/// What becomes of the queue when a link is made again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resumption {
    /// The link goes on only if nothing is lost or doubled by that, and is held otherwise.
    #[default]
    Exact,
    /// Its messages are sent, even if some may have been applied.
    Resend,
    /// Its messages are answered `unknown`.
    GiveUp,
}

impl Receiver {
    pub fn is_hook(self) -> bool {
        matches!(self, Self::Hook { .. })
    }
}
