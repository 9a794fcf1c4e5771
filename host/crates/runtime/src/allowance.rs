//! What one process that compiles may use: all that any plugin is promised, or less where this node has less.
//!
//! A compilation that fails with less says nothing of the plugin.

use std::sync::Arc;

use rustix::process::{Resource, getrlimit};

use crate::budget::{Budget, Share};
use crate::compile::STACK_BYTES;
use crate::stage::StageError;

/// Memory that compiling a plugin may take.
pub(crate) const MEMORY_BYTES: u64 = 1 << 30;
/// Processor time that it may take, over all threads.
pub(crate) const PROCESSOR_SECONDS: u64 = 120;
/// Threads that compile functions beside it: each needs memory of its own.
const HELPERS: usize = 4;
/// The stack of each.
pub(crate) const HELPER_STACK_BYTES: usize = 16 << 20;
/// Stacks are address space until they are used, but count as memory.
pub(crate) const FULL_BYTES: u64 =
    MEMORY_BYTES + (STACK_BYTES + HELPERS * HELPER_STACK_BYTES) as u64;
/// With less, not even the smallest plugin is compiled.
const LEAST_BYTES: u64 = 48 << 20;
/// Addresses for the compiler itself and for one memory of the plugin.
const FULL_ADDRESSES: u64 = 8 << 30;

/// The memory of the node that compilers can have.
#[derive(Debug)]
pub(crate) struct Compilers {
    /// What guests can never take.
    own: Arc<Budget>,
    guests: Arc<Budget>,
    /// For both together.
    all_bytes: u64,
}

/// What one compiler may use. Nobody else gets that memory until this is dropped.
#[derive(Debug)]
pub(crate) struct Allowance {
    /// With its stacks.
    pub(crate) bytes: u64,
    _shares: [Share; 2],
}

impl Compilers {
    pub(crate) fn new(guests: Arc<Budget>, all_bytes: u64) -> Self {
        let own = Budget::new(
            "memory for compilers",
            all_bytes.saturating_sub(guests.state().1),
        );
        Self {
            own,
            guests,
            all_bytes,
        }
    }

    /// As much as there is, but for a quarter of what the guests have left: they go on meanwhile.
    pub(crate) fn allow(&self) -> Result<Allowance, StageError> {
        let wanted = within_hard_limit(Resource::Data, FULL_BYTES);
        let (mut own, mut borrowed) = (self.own.share(), self.guests.share());
        let mut bytes = own.grow_up_to(wanted);
        let (used, limit) = self.guests.state();
        let left = limit.min(self.all_bytes).saturating_sub(used);
        bytes += borrowed.grow_up_to((wanted - bytes).min(left / 4 * 3));
        let allowance = Allowance {
            bytes,
            _shares: [own, borrowed],
        };
        match allowance.lack_of_memory() {
            Some(lack) if bytes < LEAST_BYTES => Err(lack),
            _ => Ok(allowance),
        }
    }
}

impl Allowance {
    /// Fewer threads need less memory.
    pub(crate) fn helpers(&self) -> usize {
        if self.bytes < FULL_BYTES { 1 } else { HELPERS }
    }

    /// Why it is this node's fault if the compiler gets no more memory; none if the plugin has had all that it may.
    pub(crate) fn lack_of_memory(&self) -> Option<StageError> {
        let addresses = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
        let (bytes, of) = if within_hard_limit(Resource::Data, FULL_BYTES) == self.bytes
            && self.bytes < FULL_BYTES
        {
            (self.bytes, "memory (ulimit -d)")
        } else if self.bytes < FULL_BYTES {
            (
                self.bytes,
                "memory beside its fsms, within the limit of its machine or cgroup,",
            )
        } else if addresses < FULL_ADDRESSES {
            (addresses, "address space (ulimit -v)")
        } else {
            return None;
        };
        Some(StageError::Lacks(format!(
            "has {} MiB of {of} for compiling, which is too little",
            bytes >> 20
        )))
    }
}

/// The stack of a compiler that has so much memory in all. A plugin can make it use all of it.
pub(crate) fn stack_bytes(all_bytes: u64) -> usize {
    if all_bytes < FULL_BYTES {
        (all_bytes / 8) as usize
    } else {
        STACK_BYTES
    }
}

/// The seconds after which a compiler is told to end. At the hard limit it would be killed without a word.
pub(crate) fn processor_seconds() -> u64 {
    within_hard_limit(Resource::Cpu, PROCESSOR_SECONDS + 1).saturating_sub(1)
}

/// No process may raise a hard limit.
pub(crate) fn within_hard_limit(resource: Resource, wanted: u64) -> u64 {
    getrlimit(resource)
        .maximum
        .map_or(wanted, |hard| hard.min(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn compilers_and_guests_together_stay_within_the_memory_of_the_node() {
        let guests = Budget::new("memory", 512 * MIB);
        let compilers = Compilers::new(Arc::clone(&guests), 768 * MIB);
        let mut guest = guests.share();
        guest.grow(112 * MIB).expect("there is room");

        let first = compilers.allow().expect("there is room");
        assert_eq!(first.bytes, (256 + 300) * MIB);
        assert!(first.lack_of_memory().is_some());
        guest.grow(101 * MIB).expect_err("the compiler may need it");
        guest.grow(100 * MIB).expect("a quarter was left");
        assert!(matches!(compilers.allow(), Err(StageError::Lacks(_))));

        drop(first);
        guest.grow(300 * MIB).expect("it is back");
    }

    #[test]
    fn on_a_large_machine_a_compiler_takes_nothing_from_the_guests() {
        let guests = Budget::new("memory", MIB);
        let compilers = Compilers::new(Arc::clone(&guests), 8192 * MIB);
        let allowance = compilers.allow().expect("there is room");
        assert_eq!((allowance.bytes, guests.state().0), (FULL_BYTES, 0));
        assert_eq!(allowance.lack_of_memory(), None);
    }
}
