//! The points that a check has reached, without those that can lead nowhere new.
//!
//! An operation of unknown fate never has to happen. Of two points that differ only in such operations, the one that has
//! spent a subset of the other's can do all that the other can. Without this, sixteen of them are 65,536 points.

use std::collections::BTreeMap;

use crate::values::State;

#[derive(Debug, Default)]
pub(crate) struct Reached {
    /// For a value and the required operations that have happened: the sets of optional ones spent to get there.
    spent: BTreeMap<(State, u64), Vec<u64>>,
}

impl Reached {
    /// Notes a point, and returns true if it has to be followed. Both sets have a bit for each operation.
    ///
    /// Points should come breadth first, so that small sets are known before their supersets.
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
