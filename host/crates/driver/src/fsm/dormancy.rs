//! Diagnostics that explain why a timer became dormant. They are not replicated.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried.

use coracle_contract::Explanation;

use super::effects::{Change, fired};
use super::timers::method_label;
use super::verdict::Explanations;

/// Why a timer has trapped or exceeded a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trap {
    /// The timer's method. This and `due` are as in its [`TimerFailure`](crate::fsm::TimerFailure).
    pub method: String,
    pub due: u64,
    pub explanation: Explanation,
}

impl Trap {
    /// Returns the trap, if any, of an entry that fired timers. A failure stops the entry from firing more timers, so
    /// the trap belongs to the last timer fired.
    pub(super) fn of(changes: &[Change], explanations: &Explanations) -> Option<Self> {
        let explanation = explanations.values().next_back()?.clone();
        let (command, due, _) = fired(changes).last()?;
        Some(Self {
            method: method_label(command),
            due,
            explanation,
        })
    }
}
