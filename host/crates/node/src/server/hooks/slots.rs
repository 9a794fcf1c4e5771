//! A concurrency limit for each key, such as a tenant.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::error::DeliveryError;

/// The timeout for acquiring a slot. The outbox relay bounds the number of waiters.
const SLOT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct KeyedSemaphore {
    limit: usize,
    /// The name of the limited resource, for error messages.
    what: &'static str,
    by_key: Mutex<HashMap<String, Weak<Semaphore>>>,
}

impl KeyedSemaphore {
    pub(super) fn new(limit: usize, what: &'static str) -> Self {
        let by_key = Mutex::default();
        Self {
            limit,
            what,
            by_key,
        }
    }

    /// Acquires a slot for `key`. Waiters are served in FIFO order.
    pub(super) async fn take(&self, key: &str) -> Result<OwnedSemaphorePermit, DeliveryError> {
        let Self { limit, what, .. } = *self;
        match timeout(SLOT_TIMEOUT, self.semaphore(key).acquire_owned()).await {
            Ok(Ok(slot)) => Ok(slot),
            _ => Err(DeliveryError::Busy { limit, what }),
        }
    }

    fn semaphore(&self, key: &str) -> Arc<Semaphore> {
        let mut by_key = self.by_key.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = by_key.get(key).and_then(Weak::upgrade) {
            return semaphore;
        }
        // Remove unused keys before the map grows.
        if by_key.len() == by_key.capacity() {
            by_key.retain(|_, semaphore| semaphore.strong_count() > 0);
        }
        let semaphore = Arc::new(Semaphore::new(self.limit));
        by_key.insert(key.to_owned(), Arc::downgrade(&semaphore));
        semaphore
    }
}
