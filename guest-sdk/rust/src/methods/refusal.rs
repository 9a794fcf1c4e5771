//! The errors with which a method refuses a call.

use std::fmt::Display;

/// The error type of a method. Strings, errors and [`Wait`] convert into this type, so the `?` operator works.
///
/// A refusal rolls back the command's state changes, timers, events and messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The call is refused, and the client receives this reason.
    Reason(String),
    /// The client should retry after an event on this topic.
    NotYet(String),
}

/// A temporary refusal: the call may succeed after an event on this topic.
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
