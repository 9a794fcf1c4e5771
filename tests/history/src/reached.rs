//! The set of visited search states, with pruning of dominated states.
//!
//! An operation with an unknown outcome is optional. If two states differ only in the optional operations that they
//! have used, the one that used a subset can reach everything that the other can. Without pruning, sixteen such
//! operations produce 65,536 states.

use std::collections::BTreeMap;

use crate::values::State;

#[derive(Debug, Default)]
pub(crate) struct Reached {
    /// For a value and the required operations that have happened: the sets of optional ones spent to get there.
    spent: BTreeMap<(State, u64), Vec<u64>>,
}

impl Reached {
    /// Records a state, and returns true if it must be explored. Both sets have one bit per operation.
    ///
    /// Insert states breadth first, so that small sets are known before their supersets.
    pub(crate) fn insert(&mut self, state: State, required: u64, optional: u64) -> bool {
        let known = self.spent.entry((state, required)).or_default();
        if known.iter().any(|other| other & !optional == 0) {
            return false;
        }
        known.retain(|other| optional & !other != 0);
        known.push(optional);
        true
    }
}
