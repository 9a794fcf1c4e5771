//! The memory that this node has for guests, over all fsms and their readers, and for what it keeps
//! because of them.
//!
//! An fsm's own limit is the same on every replica, and breaking it is an outcome that all of them see. This
//! budget is the node's own affair: what does not fit into it never shows in a guest. Its fsm pauses on this
//! node and is tried again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coracle_contract::rows::Store;
use rustix::process::{Resource, getrlimit};

use crate::flush::Flusher;
use crate::image::Arena;

/// What there is for the guests of this node.
#[derive(Debug, Clone)]
pub(crate) struct Budgets {
    /// Memory that they use.
    pub(crate) memory: Arc<Budget>,
    /// Addresses set aside for their memories, used or not.
    pub(crate) addresses: Arc<Budget>,
    /// Where the pages of their images are. The process that compiles has none.
    pub(crate) arena: Option<Arc<Arena>>,
    /// Where their rows are; none: in memory.
    pub(crate) store: Option<Arc<dyn Store>>,
    pub(crate) flusher: Arc<Flusher>,
}

/// Half of the addresses that a process has on most machines.
const ADDRESSES: u64 = 64 << 40;

/// Of a limited address space, what is left to the node's own threads and heaps.
const OWN_ADDRESSES: u64 = 3 << 30;

/// How much there is of something, and how much of it is in use.
#[derive(Debug)]
pub(crate) struct Budget {
    of: &'static str,
    limit: u64,
    used: AtomicU64,
}

/// Bytes that somebody has taken; given back when this is dropped.
#[derive(Debug)]
pub struct Share {
    budget: Arc<Budget>,
    bytes: u64,
}

/// There is not enough left.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the guests of this node use {used} of the {limit} bytes of {of} that they may have together, \
     and {wanted} more are wanted"
)]
pub(crate) struct NoMemory {
    of: &'static str,
    wanted: u64,
    used: u64,
    limit: u64,
}

impl Budgets {
    pub(crate) fn new(memory_bytes: u64, arena: Option<Arena>) -> Self {
        // The process that compiles may not ask.
        let addresses = arena.as_ref().map_or(ADDRESSES, |_| addresses());
        Self {
            memory: Budget::new("memory (limits.guest_memory_bytes)", memory_bytes),
            addresses: Budget::new("address space", addresses),
            arena: arena.map(Arc::new),
            store: None,
            flusher: Arc::default(),
        }
    }
}

/// The addresses that guests can have: fewer under `ulimit -v`, and where the kernel has only 39 bits of them.
fn addresses() -> u64 {
    let limit = getrlimit(Resource::As).current;
    let granted = limit.map(|limit| limit.saturating_sub(OWN_ADDRESSES));
    let there = coracle_os::top_of_stack().and_then(u64::checked_next_power_of_two);
    let limits = granted.into_iter().chain(there.map(|all| all / 2));
    limits.fold(ADDRESSES, u64::min)
}

impl Budget {
    pub(crate) fn new(of: &'static str, limit: u64) -> Arc<Self> {
        let used = AtomicU64::new(0);
        Arc::new(Self { of, limit, used })
    }

    /// How much of it is in use, and how much there is.
    pub(crate) fn state(&self) -> (u64, u64) {
        (self.used.load(Ordering::Relaxed), self.limit)
    }

    /// Nothing yet, of this budget.
    pub(crate) fn share(self: &Arc<Self>) -> Share {
        Share {
            budget: Arc::clone(self),
            bytes: 0,
        }
    }
}

impl Share {
    /// Nothing yet, of the same budget.
    pub(crate) fn another(&self) -> Self {
        self.budget.share()
    }

    /// Takes more.
    pub(crate) fn grow(&mut self, bytes: u64) -> Result<(), NoMemory> {
        let Budget { of, limit, used } = &*self.budget;
        let fits = |used: u64| used.checked_add(bytes).filter(|used| used <= limit);
        match used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits) {
            Ok(_) => {
                self.bytes += bytes;
                Ok(())
            }
            Err(used) => Err(NoMemory {
                of,
                wanted: bytes,
                used,
                limit: *limit,
            }),
        }
    }

    /// Takes as much of this as there is, and says how much that was.
    pub(crate) fn grow_up_to(&mut self, bytes: u64) -> u64 {
        let Budget { limit, used, .. } = &*self.budget;
        let there = |used: u64| bytes.min(limit.saturating_sub(used));
        let take = |used| Some(used + there(used));
        let before = used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take);
        let taken = before.map_or(0, there);
        self.bytes += taken;
        taken
    }

    /// Takes exactly so much, whether it is there or not: for what cannot be refused. Whoever wants more
    /// meets the limit then.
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
