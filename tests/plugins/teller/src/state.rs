//! What the teller keeps, also in the version that takes no answers.

use std::collections::{BTreeMap, VecDeque};

use coracle_guest::Value;
use serde::{Deserialize, Serialize};

/// Sums since the creation, from which a test tells how much money is under way.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Books {
    /// Of the balances. Only the query fills it in.
    pub(crate) total: u64,
    /// By transfers.
    pub(crate) sent: u64,
    /// By deposits of other fsms.
    pub(crate) received: u64,
    pub(crate) refunded: u64,
    /// Answered `unknown`.
    pub(crate) doubtful: u64,
    /// Sent to a hook.
    pub(crate) charged: u64,
    /// Taken by a hook.
    pub(crate) spent: u64,
    pub(crate) marks: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Teller {
    pub(crate) accounts: BTreeMap<String, u64>,
    pub(crate) books: Books,
    pub(crate) callers: BTreeMap<String, u64>,
    pub(crate) answers: VecDeque<Value>,
    pub(crate) is_stubborn: bool,
}
