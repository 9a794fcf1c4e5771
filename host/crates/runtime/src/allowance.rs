//! The resource limits of a compiler process: the full amount guaranteed to every plugin, or less on a small node.
//!
//! A compilation that fails with less than the full amount is not the plugin's fault.

use std::sync::Arc;

use rustix::process::{Resource, getrlimit};

use crate::budget::{Budget, Share};
use crate::compile::STACK_BYTES;
use crate::stage::StageError;

/// The maximum memory for compiling a plugin.
pub(crate) const MEMORY_BYTES: u64 = 1 << 30;
/// The maximum CPU time for compiling a plugin, summed over all threads.
pub(crate) const PROCESSOR_SECONDS: u64 = 120;
/// The number of helper threads that compile functions. Each needs its own memory.
const HELPERS: usize = 4;
/// The stack size of each helper thread.
pub(crate) const HELPER_STACK_BYTES: usize = 16 << 20;
/// The full allowance. It includes the stacks, which count as memory even while unused.
pub(crate) const FULL_BYTES: u64 =
    MEMORY_BYTES + (STACK_BYTES + HELPERS * HELPER_STACK_BYTES) as u64;
/// The minimum memory for compiling even the smallest plugin.
const MIN_BYTES: u64 = 48 << 20;
/// The address space for the compiler itself and for one of the plugin's memories.
const FULL_ADDRESSES: u64 = 8 << 30;

/// The node's memory that is available to compilers.
#[derive(Debug)]
pub(crate) struct Compilers {
    /// The memory reserved for compilers, which guests cannot use.
    dedicated: Arc<Budget>,
    guests: Arc<Budget>,
    /// The total for compilers and guests.
    total_bytes: u64,
}

/// The memory reserved for one compiler, until this is dropped.
#[derive(Debug)]
pub(crate) struct Allowance {
    /// The size of the reservation, including stacks.
    pub(crate) bytes: u64,
    _shares: [Share; 2],
}

impl Compilers {
    pub(crate) fn new(guests: Arc<Budget>, total_bytes: u64) -> Self {
        let dedicated = Budget::new(
            "memory for compilers",
            total_bytes.saturating_sub(guests.state().1),
        );
        Self {
            dedicated,
            guests,
            total_bytes,
        }
    }

    /// Reserves as much of the full allowance as possible, but leaves running guests a quarter of their free memory.
    pub(crate) fn allow(&self) -> Result<Allowance, StageError> {
        let wanted = within_hard_limit(Resource::Data, FULL_BYTES);
        let (mut dedicated, mut borrowed) = (self.dedicated.share(), self.guests.share());
        let mut bytes = dedicated.grow_up_to(wanted);
        let (used, limit) = self.guests.state();
        let guests_free_bytes = limit.min(self.total_bytes).saturating_sub(used);
        bytes += borrowed.grow_up_to((wanted - bytes).min(guests_free_bytes / 4 * 3));
        let allowance = Allowance {
            bytes,
            _shares: [dedicated, borrowed],
        };
        match allowance.out_of_memory_error() {
            Some(error) if bytes < MIN_BYTES => Err(error),
            _ => Ok(allowance),
        }
    }
}

impl Allowance {
    /// Returns the number of helper threads, which is reduced when memory is short.
    pub(crate) fn helpers(&self) -> usize {
        if self.bytes < FULL_BYTES { 1 } else { HELPERS }
    }

    /// Returns the local error to report if the compiler runs out of memory, or `None` if it had the full allowance.
    pub(crate) fn out_of_memory_error(&self) -> Option<StageError> {
        let addresses = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
        let (bytes, resource_name) = if within_hard_limit(Resource::Data, FULL_BYTES) == self.bytes
            && self.bytes < FULL_BYTES
        {
            (self.bytes, "memory (ulimit -d)")
        } else if self.bytes < FULL_BYTES {
            (
                self.bytes,
                "memory (the machine or cgroup limit, minus what fsms use)",
            )
        } else if addresses < FULL_ADDRESSES {
            (addresses, "address space (ulimit -v)")
        } else {
            return None;
        };
        Some(StageError::Lacks(format!(
            "has {} MiB of {resource_name} for compiling, which is too little",
            bytes >> 20
        )))
    }
}

/// Returns the stack size for a compiler with `total_bytes` of memory. A plugin can make it use the whole stack.
pub(crate) fn stack_bytes(total_bytes: u64) -> usize {
    if total_bytes < FULL_BYTES {
        (total_bytes / 8) as usize
    } else {
        STACK_BYTES
    }
}

/// Returns a compiler's soft CPU limit in seconds. It stays below the hard limit, which kills without a diagnostic.
pub(crate) fn processor_seconds() -> u64 {
    within_hard_limit(Resource::Cpu, PROCESSOR_SECONDS + 1).saturating_sub(1)
}

/// Clamps `wanted` to the hard limit, which the process cannot raise.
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
        assert!(first.out_of_memory_error().is_some());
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
        assert_eq!(allowance.out_of_memory_error(), None);
    }
}
