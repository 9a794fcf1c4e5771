//! Limits long-lived connections: watches, waits and event streams. They are never evicted as idle, so they must leave
//! capacity for commands, probes and admins.

use std::sync::Arc;

use super::slots::{Slot, Slots};

/// The divisor that gives the share of spare connections which long-lived connections may not use.
const RESERVE_DIVISOR: usize = 4;

/// The maximum ratio of an fsm's or tenant's connections to those left for others.
const MAX_SHARE_RATIO: usize = 7;

/// The number of long-lived connections, by fsm and tenant.
#[derive(Debug, Default)]
pub(super) struct LongLivedConnections(Arc<Slots>);

/// The slot of a long-lived connection, released on drop.
pub(crate) type LongLivedSlot = Slot;

impl LongLivedConnections {
    pub(super) fn count(&self) -> usize {
        self.0.count()
    }

    /// Takes a slot if one is available. `capacity` is the number of connections not used by in-flight requests.
    pub(super) fn add(&self, fsm: &str, capacity: usize) -> Option<LongLivedSlot> {
        let added = self.0.take(fsm, 0, capacity, MAX_SHARE_RATIO);
        added.filter(|_| self.count() <= capacity - capacity.div_ceil(RESERVE_DIVISOR))
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;

    #[test]
    fn some_connections_stay_free_however_few_there_are() {
        let all = LongLivedConnections::default();
        let max_connections = |capacity| {
            let taken = (0..capacity).filter_map(|fsm| all.add(&format!("f{fsm}"), capacity));
            Vec::from_iter(taken).len()
        };
        assert_eq!(
            [0, 1, 2, 64, 2048].map(max_connections),
            [0, 0, 1, 48, 1536]
        );
        assert_eq!(all.count(), 0);
    }

    #[test]
    fn one_tenant_leaves_some_to_the_others() {
        let all = LongLivedConnections::default();
        let fsms = ["shop/a", "shop/b", "bank/a"];
        let taken = fsms.map(|fsm| Vec::from_iter(from_fn(|| all.add(fsm, 2048))));
        assert_eq!(taken.each_ref().map(Vec::len), [1344, 0, 168]);
    }
}
