//! The engine epochs that this node runs.
//!
//! An *engine epoch* is a numbered version of the rules for running plugins. Old epochs stay supported, so that old
//! logs replay identically.

use coracle_runtime::{EPOCHS, Epoch};

/// The engine epochs that this node runs, oldest first.
pub(crate) fn epochs() -> &'static [Epoch] {
    #[cfg(feature = "failpoints")]
    if crate::server::failpoints::runs_test_epoch() {
        return coracle_runtime::TEST_EPOCHS;
    }
    EPOCHS
}
