//! The node-wide memory budget for guests, their query instances, and the data that the node keeps for them.
//!
//! An fsm's own limit is the same on every replica, and exceeding it is a replicated outcome. This budget is local, and
//! guests never observe it: when it is exhausted, the fsm pauses on this node and is retried.
//!
//! A *query instance* is a copy of the live instance that answers queries and replays the log to stay current. A
//! *guest* is a running instance of a plugin.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coracle_contract::rows::Store;
use rustix::process::{Resource, getrlimit};

use crate::flush::Flusher;
use crate::image::Arena;

/// The resources that this node's guests share.
#[derive(Debug, Clone)]
pub(crate) struct Budgets {
    /// The budget for memory in use.
    pub(crate) memory: Arc<Budget>,
    /// The budget for reserved address space, whether used or not.
    pub(crate) addresses: Arc<Budget>,
    /// The storage for images' pages. The compiler process has none.
    pub(crate) arena: Option<Arc<Arena>>,
    /// The store for rows, or `None` to keep them in memory.
    pub(crate) store: Option<Arc<dyn Store>>,
    pub(crate) flusher: Arc<Flusher>,
}

/// Half of a process's address space on most machines.
const MAX_GUEST_ADDRESS_BYTES: u64 = 64 << 40;

/// The part of a limited address space that is reserved for the node's own threads and heaps.
const HOST_ADDRESS_BYTES: u64 = 3 << 30;

/// The limit and current use of a resource.
#[derive(Debug)]
pub(crate) struct Budget {
    resource: &'static str,
    limit: u64,
    used: AtomicU64,
}

/// A reservation from a budget, which is released on drop.
#[derive(Debug)]
pub struct Share {
    budget: Arc<Budget>,
    bytes: u64,
}

/// The error for a reservation that exceeds its budget.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the guests of this node are out of {resource}: cannot reserve {wanted} more bytes, because {used} of {limit} \
     bytes are in use"
)]
pub(crate) struct NoMemory {
    resource: &'static str,
    wanted: u64,
    used: u64,
    limit: u64,
}

impl Budgets {
    pub(crate) fn new(memory_bytes: u64, arena: Option<Arena>) -> Self {
        // Only the compiler process has no arena. Its sandbox forbids querying resource limits, so it uses the default.
        let addresses = arena
            .as_ref()
            .map_or(MAX_GUEST_ADDRESS_BYTES, |_| addresses());
        Self {
            memory: Budget::new("memory (limits.guest_memory_bytes)", memory_bytes),
            addresses: Budget::new("address space", addresses),
            arena: arena.map(Arc::new),
            store: None,
            flusher: Arc::default(),
        }
    }
}

/// Returns the address space for guests. It is smaller under `ulimit -v`, and on kernels with 39-bit addresses.
fn addresses() -> u64 {
    let limit = getrlimit(Resource::As).current;
    let granted = limit.map(|limit| limit.saturating_sub(HOST_ADDRESS_BYTES));
    let available = coracle_os::top_of_stack().and_then(u64::checked_next_power_of_two);
    let limits = granted.into_iter().chain(available.map(|all| all / 2));
    limits.fold(MAX_GUEST_ADDRESS_BYTES, u64::min)
}

impl Budget {
    pub(crate) fn new(resource: &'static str, limit: u64) -> Arc<Self> {
        let used = AtomicU64::new(0);
        Arc::new(Self {
            resource,
            limit,
            used,
        })
    }

    /// Returns the amount in use and the limit.
    pub(crate) fn state(&self) -> (u64, u64) {
        (self.used.load(Ordering::Relaxed), self.limit)
    }

    /// Creates an empty reservation.
    pub(crate) fn share(self: &Arc<Self>) -> Share {
        Share {
            budget: Arc::clone(self),
            bytes: 0,
        }
    }
}

impl Share {
    /// Creates an empty reservation from the same budget.
    pub(crate) fn another(&self) -> Self {
        self.budget.share()
    }

    /// Reserves `bytes` more, or fails if that exceeds the budget.
    pub(crate) fn grow(&mut self, bytes: u64) -> Result<(), NoMemory> {
        let Budget {
            resource,
            limit,
            used,
        } = &*self.budget;
        let fits = |used: u64| used.checked_add(bytes).filter(|used| used <= limit);
        match used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits) {
            Ok(_) => {
                self.bytes += bytes;
                Ok(())
            }
            Err(used) => Err(NoMemory {
                resource,
                wanted: bytes,
                used,
                limit: *limit,
            }),
        }
    }

    /// Returns `bytes` of the reservation to the budget.
    pub(crate) fn shrink(&mut self, bytes: u64) {
        self.set(self.bytes.saturating_sub(bytes));
    }

    /// Reserves up to `bytes` more, and returns the amount reserved.
    pub(crate) fn grow_up_to(&mut self, bytes: u64) -> u64 {
        let Budget { limit, used, .. } = &*self.budget;
        let available = |used: u64| bytes.min(limit.saturating_sub(used));
        let take = |used| Some(used + available(used));
        let before = used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take);
        let taken = before.map_or(0, available);
        self.bytes += taken;
        taken
    }

    /// Sets the reservation even if it exceeds the budget, for memory that cannot be refused. Later requests then fail.
    pub fn set(&mut self, bytes: u64) {
        let used = &self.budget.used;
        used.fetch_add(bytes, Ordering::Relaxed);
        used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_one_gives_back_another_can_take() {
        let budget = Budget::new("memory", 100);
        let (mut one, mut other) = (budget.share(), budget.share());
        one.grow(60).expect("there is room");
        let refused = other.grow(41).expect_err("there is none");
        assert_eq!((refused.used, refused.wanted), (60, 41));
        drop(one);
        other.grow(100).expect("there is room again");
        assert!(other.grow(u64::MAX).is_err());
    }

    #[test]
    fn what_cannot_be_refused_is_counted_and_others_meet_the_limit() {
        let budget = Budget::new("memory", 100);
        let (mut sessions, mut guest) = (budget.share(), budget.share());
        sessions.set(150);
        assert_eq!(budget.state(), (150, 100));
        guest.grow(1).expect_err("there is less than nothing");
        sessions.set(60);
        guest.grow(40).expect("there is room again");
        drop(sessions);
        assert_eq!(budget.state(), (40, 100));
    }
}
