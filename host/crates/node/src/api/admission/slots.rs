//! Limits in-flight requests, and shares the slots among fsms and tenants.
//!
//! An fsm may hold at most as many slots as remain free: half if it is alone, a quarter if another fsm holds half, and
//! so on. Ten fsms could exhaust the slots this way, so some are reserved for fsms that hold few. The same rule applies
//! to a tenant's total, scaled by its weight. Each fsm of the default tenant counts as a separate tenant.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use coracle_driver::directory::{DEFAULT_TENANT, tenant_of};

/// The body size that costs one additional slot.
const BYTES_PER_SLOT: usize = 256 << 10;

/// The divisor that gives the share of slots reserved for lightly loaded fsms.
const RESERVE_DIVISOR: usize = 4;

/// The number of slots below which an fsm may use the reserve.
const RESERVE_THRESHOLD: usize = 4;

/// A body with an attached guard, which lives as long as the bytes even if the request is cancelled.
pub(crate) struct GuardedBytes<T>(pub(crate) Bytes, pub(crate) T);

impl<T> AsRef<[u8]> for GuardedBytes<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// The slots of the requests in progress.
#[derive(Debug, Default)]
pub(crate) struct Slots(Mutex<SlotUsage>);

#[derive(Debug, Default)]
struct SlotUsage {
    all: usize,
    by_fsm: BTreeMap<String, usize>,
    /// The slots per tenant. Each fsm of the default tenant has its own entry.
    by_owner: BTreeMap<String, usize>,
}

/// Returns the key of `by_owner` for an fsm.
fn owner(fsm: &str) -> &str {
    match tenant_of(fsm) {
        DEFAULT_TENANT => fsm,
        tenant => tenant,
    }
}

/// A request's slot; free again when dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<Slots>,
    fsm: String,
    count: usize,
}

impl Slots {
    /// Takes slots for a request, or returns `None` if its share is exhausted. `limit` may differ between calls.
    pub(super) fn take(
        self: &Arc<Self>,
        fsm: &str,
        bytes: usize,
        limit: usize,
        weight: usize,
    ) -> Option<Slot> {
        let count = 1 + bytes / BYTES_PER_SLOT;
        let mut taken = self.taken();
        let free = (limit - limit / RESERVE_DIVISOR).saturating_sub(taken.all);
        let slots_of =
            |map: &BTreeMap<String, usize>, name| map.get(name).copied().unwrap_or_default();
        let (used, owner_used) = (
            slots_of(&taken.by_fsm, fsm),
            slots_of(&taken.by_owner, owner(fsm)),
        );
        let is_within_share = used.max(owner_used) < free.saturating_mul(weight);
        let may_use_reserve =
            used < RESERVE_THRESHOLD && owner_used < limit / 2 && taken.all < limit;
        if !is_within_share && !may_use_reserve {
            return None;
        }
        taken.all += count;
        add(&mut taken.by_fsm, fsm, count);
        add(&mut taken.by_owner, owner(fsm), count);
        Some(Slot {
            slots: Arc::clone(self),
            fsm: fsm.to_owned(),
            count,
        })
    }

    /// Returns the number of slots in use.
    pub(super) fn count(&self) -> usize {
        self.taken().all
    }

    fn taken(&self) -> MutexGuard<'_, SlotUsage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken();
        taken.all -= self.count;
        release(&mut taken.by_fsm, &self.fsm, self.count);
        release(&mut taken.by_owner, owner(&self.fsm), self.count);
    }
}

fn add(taken: &mut BTreeMap<String, usize>, name: &str, count: usize) {
    match taken.get_mut(name) {
        Some(used) => *used += count,
        None => drop(taken.insert(name.to_owned(), count)),
    }
}

fn release(taken: &mut BTreeMap<String, usize>, name: &str, count: usize) {
    if let Some(used) = taken.get_mut(name) {
        *used -= count;
        if *used == 0 {
            taken.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_fsm_leaves_as_many_slots_free_as_it_has() {
        let slots = Arc::new(Slots::default());
        let mut taken = Vec::new();
        for fsm in ["a", "b", "c"] {
            let before = taken.len();
            taken.extend(fill(&slots, fsm, 1));
            assert!(taken.len() > before, "{fsm} got nothing");
        }
        assert_eq!(taken.len(), 38 + 19 + 9);
        drop(taken);
        assert!(slots.taken().by_fsm.is_empty() && slots.taken().by_owner.is_empty());
        assert_eq!(slots.taken().all, 0);
    }

    /// All that an fsm gets of a hundred.
    fn fill(slots: &Arc<Slots>, fsm: &str, weight: usize) -> Vec<Slot> {
        std::iter::from_fn(|| slots.take(fsm, 0, 100, weight)).collect()
    }

    #[test]
    fn a_tenant_gets_no_more_by_having_many_fsms() {
        let slots = Arc::new(Slots::default());
        let many = (0..100).map(|number| format!("greedy/f{number}"));
        let many: Vec<_> = many.flat_map(|fsm| fill(&slots, &fsm, 1)).collect();
        assert!(many.len() <= 50, "{}", many.len());
        assert!(fill(&slots, "calm/orders", 1).len() >= 10);
    }

    #[test]
    fn slots_are_shared_by_weight() {
        let slots = Arc::new(Slots::default());
        let (large, small) = (fill(&slots, "large/a", 3), fill(&slots, "small/a", 1));
        assert_eq!((large.len(), small.len()), (57, 9));
    }

    #[test]
    fn many_busy_fsms_leave_slots_for_those_that_have_few() {
        let slots = Arc::new(Slots::default());
        let mut taken = Vec::new();
        for number in 0..12 {
            let fsm = format!("busy-{number}");
            taken.extend(std::iter::from_fn(|| slots.take(&fsm, 0, 1000, 1)));
        }
        assert!(slots.take("calm", 0, 1000, 1).is_some());
    }

    #[test]
    fn a_large_body_takes_many_slots_and_keeps_them_as_long_as_its_memory() {
        let slots = Arc::new(Slots::default());
        let slot = slots.take("a", 10 * BYTES_PER_SLOT, 100, 1);
        let slot = Arc::new(slot.expect("nobody else is there"));
        let body = Bytes::from_owner(GuardedBytes(Bytes::from_static(b"body"), slot));
        let part = body.slice(1..2);
        drop(body);
        assert_eq!(slots.taken().all, 11);
        drop(part);
        assert_eq!(slots.taken().all, 0);
    }
}
