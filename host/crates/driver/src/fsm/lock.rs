//! Locks on what a worker shares with its readers and its saver.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A panic elsewhere while it was held cannot leave anything half written in a way that matters: the node stops.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
