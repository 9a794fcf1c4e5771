//! Flushes rows before an image, and postpones the flush while the disk is full.
//!
//! The fsm must keep running, because its next checkpoint frees log space. Flushes within writes still bound its
//! memory.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use coracle_contract::rows::{Rows, StoreError};

/// The backoff after a flush fails for lack of space. Otherwise each failed command's image would retry it.
const BACKOFF: Duration = Duration::from_secs(1);

/// The flush backoff, which all instances of an engine share because they share a disk.
#[derive(Debug, Default)]
pub(crate) struct Flusher {
    paused_until: Mutex<Option<Instant>>,
}

impl Flusher {
    /// Flushes the rows, unless disk space is short.
    pub(crate) fn try_flush(
        &self,
        rows: &mut Rows,
        now: impl Fn() -> Instant,
    ) -> Result<(), StoreError> {
        let paused_until = || {
            self.paused_until
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        if paused_until().is_some_and(|end| now() < end) {
            return Ok(());
        }
        match rows.flush() {
            Err(error) if error.is_lack() => *paused_until() = Some(now() + BACKOFF),
            flushed => flushed?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use coracle_contract::rows::Row;
    use coracle_store::{DiskStore, StoreOptions};

    use super::*;

    #[test]
    fn a_flush_without_room_keeps_the_writes_and_is_tried_again_after_a_pause() {
        let is_full = AtomicBool::new(true);
        let store = DiskStore::new(StoreOptions {
            flush_bytes: 16 << 10,
            room: Arc::new(move |_| match is_full.swap(false, Ordering::Relaxed) {
                true => Err(io::ErrorKind::StorageFull.into()),
                false => Ok(()),
            }),
            ..StoreOptions::default()
        });
        let (mut rows, value) = (Rows::new(Some(Arc::new(store))), vec![7; 20_000]);
        rows.put("t", b"a", Row::new(0, &value), u64::MAX).unwrap();
        let (flusher, began) = (Flusher::default(), Instant::now());
        for (after, is_due) in [
            (Duration::ZERO, true),
            (BACKOFF / 2, true),
            (BACKOFF, false),
        ] {
            flusher.try_flush(&mut rows, || began + after).unwrap();
            assert_eq!(rows.is_flush_due(), is_due, "{after:?}");
            assert_eq!(rows.get("t", b"a").unwrap().unwrap().value(), &value[..]);
        }
    }
}
