//! Checks a state by a round trip: a fork saves it, a new instance restores and saves it, and the two are compared.
//!
//! This verifies exports, dry-runs upgrades, and detects fsms that can no longer be exported (docs/concepts/images.md).
//! It runs on one node alongside the worker, and writes no log. The thread's stack must be large enough for guest
//! calls.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *fork* is a copy-on-write instance created
//! from a memory image.

mod buffer;
mod contrast;
mod difference;
mod fields;
mod finding;
mod json;
mod mismatches;
mod state_changes;
#[cfg(test)]
mod tests;
pub(super) mod trip;
mod unknown;
mod variants;

pub use self::buffer::MemoryApproval;
pub use self::contrast::{compare_rows, compare_states, is_same_answer};
pub(super) use self::fields::FieldFilter;
pub use self::finding::{FailedCall, RoundTripError, Unverified};
pub use self::state_changes::{StateChanges, StateRelay};
pub use self::trip::{Finding, RoundTrip};
