//! The fuel that `apply` borrows for garbage collection.
//!
//! A collection visits the whole heap, whatever the command. If it ran out of fuel, the call would be undone and leave
//! no trace, so the guest would attempt the same collection in every later command. The host therefore pays for it.
//!
//! The guest never learns an amount. A query instance has wider limits, and must still replay each call exactly.

use coracle_contract::Limits;

/// The fuel for the collections of one call, per MiB of memory. Part of the semantics.
const FUEL_PER_MIB: u64 = 200_000_000;

/// The loan of one call. The default lends nothing.
#[derive(Debug, Default)]
pub(crate) struct CollectionFuel {
    per_mib: u64,
    /// The fuel that the call has borrowed and not returned.
    lent: u64,
    /// The call's own fuel at the start of the running collection.
    own: Option<u64>,
}

impl CollectionFuel {
    /// Returns the loan for a call of `apply`. It never exceeds the fuel of a snapshot, which the operator bounds.
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            per_mib: FUEL_PER_MIB.min(limits.state_fuel_per_mib),
            ..Self::default()
        }
    }

    pub(crate) fn lent(&self) -> u64 {
        self.lent
    }

    /// Begins a collection in a call that has `left` fuel, and returns its new fuel.
    pub(crate) fn begin(&mut self, left: u64, memory_bytes: u64) -> u64 {
        let allowance = self.per_mib.saturating_mul((memory_bytes >> 20) + 1);
        let raised = left.saturating_add(allowance.saturating_sub(self.lent));
        self.lent += raised - left;
        self.own = self.own.or(Some(left));
        raised
    }

    /// Ends a collection in a call that has `left` fuel, and returns its new fuel.
    pub(crate) fn end(&mut self, left: u64) -> u64 {
        let kept = self.own.take().map_or(left, |own| own.min(left));
        self.lent = self.lent.saturating_sub(left - kept);
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loan(state_fuel_per_mib: u64) -> CollectionFuel {
        CollectionFuel::new(&Limits {
            state_fuel_per_mib,
            ..Limits::default()
        })
    }

    #[test]
    fn a_collection_leaves_the_commands_their_fuel_and_is_counted() {
        let mut fuel = loan(u64::MAX);
        let raised = fuel.begin(7, 2 << 20);
        assert_eq!(raised, 7 + 3 * FUEL_PER_MIB);
        assert_eq!(fuel.end(raised - 1000), 7);
        assert_eq!(fuel.lent(), 1000);
    }

    #[test]
    fn the_collections_of_a_call_share_one_allowance() {
        let mut fuel = loan(100);
        assert_eq!(fuel.begin(7, 0), 107);
        assert_eq!(fuel.begin(97, 0), 97);
        assert_eq!(fuel.end(47), 7);
        assert_eq!(fuel.begin(7, 0), 47);
        // The rest comes from the call's own fuel.
        assert_eq!(fuel.end(5), 5);
        assert_eq!(fuel.begin(5, 0), 5);
        assert_eq!(fuel.lent(), 100);
    }

    #[test]
    fn nothing_is_lent_outside_apply_or_taken_outside_a_collection() {
        assert_eq!(CollectionFuel::default().begin(7, 1 << 30), 7);
        assert_eq!(loan(100).end(7), 7);
    }
}
