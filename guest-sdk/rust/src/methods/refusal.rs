//! Why a method does not succeed.

use std::fmt::Display;

/// The error of a method. Any text, any error and [`Wait`] turn into it, so that `?` just works.
///
/// The command is undone: its changes, its timers, its events and its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The client gets this reason.
    Reason(String),
    /// The client tries again after an event on this topic.
    NotYet(String),
}

/// "Not yet": the command may succeed after an event on this topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wait<T>(pub T);

// Neither `Refusal` nor `Wait` has `Display`, so that this overlaps no other conversion.
impl<E: Display> From<E> for Refusal {
    fn from(reason: E) -> Self {
        Self::Reason(reason.to_string())
    }
}

impl<T: Display> From<Wait<T>> for Refusal {
    fn from(Wait(topic): Wait<T>) -> Self {
        Self::NotYet(topic.to_string())
    }
}
