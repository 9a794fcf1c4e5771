//! The resources that an fsm needs, as measured on a fork by one node. They never affect an outcome.
//!
//! A *fork* is a copy-on-write instance created from a memory image.

use coracle_contract::Limits;

/// The minimum limits under which a state can be saved and restored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequiredLimits {
    pub memory_bytes: u64,
    pub state_fuel_per_mib: u64,
    pub snapshot_bytes: u64,
}

impl RequiredLimits {
    /// Returns the maximum needs that `limits` allow.
    pub fn all_of(limits: &Limits) -> Self {
        Self {
            memory_bytes: limits.memory_bytes,
            state_fuel_per_mib: limits.state_fuel_per_mib,
            snapshot_bytes: limits.snapshot_bytes,
        }
    }

    /// The values with the names of their limits.
    pub fn by_name(self) -> [(&'static str, u64); 3] {
        [
            ("memory_bytes", self.memory_bytes),
            ("state_fuel_per_mib", self.state_fuel_per_mib),
            ("snapshot_bytes", self.snapshot_bytes),
        ]
    }

    /// Raises each value to that of `other`, if that is larger.
    pub(super) fn include(&mut self, other: Self) {
        self.memory_bytes = self.memory_bytes.max(other.memory_bytes);
        self.state_fuel_per_mib = self.state_fuel_per_mib.max(other.state_fuel_per_mib);
        self.snapshot_bytes = self.snapshot_bytes.max(other.snapshot_bytes);
    }
}
