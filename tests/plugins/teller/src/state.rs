//! The state that `teller` and `teller-deaf` share.

use std::collections::{BTreeMap, VecDeque};

use coracle_guest::Value;
use serde::{Deserialize, Serialize};

/// Running totals since the fsm was created. Tests use them to compute the amount in transit.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Books {
    /// The sum of all balances. Set only in the result of the `books` query.
    pub(crate) total: u64,
    /// The amount sent by transfers.
    pub(crate) sent: u64,
    /// The amount deposited by other fsms.
    pub(crate) received: u64,
    pub(crate) refunded: u64,
    /// The amount in messages whose outcome is `unknown`.
    pub(crate) doubtful: u64,
    /// The amount sent to webhooks.
    pub(crate) charged: u64,
    /// The amount that webhooks accepted.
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
