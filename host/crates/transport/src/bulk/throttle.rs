//! Rate limiting of outgoing bulk data.
//!
//! A *bulk transfer* sends a large file, such as a snapshot or plugin, over a dedicated connection.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::limits::{BULK_CHUNK_BYTES, MIN_BULK_CHUNK_BYTES, MIN_BULK_RATE};

/// A rate limit shared by all transfers. A chunk is charged after it is sent, so it waits only for earlier chunks.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// Bytes per second; zero means no limit.
    rate: watch::Sender<u64>,
    /// The earliest time at which the next chunk may be sent.
    next_send_at: Mutex<Option<Instant>>,
}

impl Throttle {
    pub(crate) fn new(rate: u64) -> Self {
        let throttle = Self {
            rate: watch::Sender::new(0),
            next_send_at: Mutex::default(),
        };
        throttle.set(rate);
        throttle
    }

    /// Changes the rate immediately, including for transfers that are already waiting.
    pub(crate) fn set(&self, rate: u64) {
        let rate = if rate == 0 {
            0
        } else {
            rate.max(MIN_BULK_RATE)
        };
        *self.next_send_at.lock().expect("the mutex is not poisoned") = None;
        self.rate.send_replace(rate);
    }

    pub(crate) fn rate(&self) -> u64 {
        *self.rate.borrow()
    }

    /// Returns the chunk size: about a quarter of a second at the current rate.
    pub(crate) fn chunk(&self) -> usize {
        let quarter = match self.rate() {
            0 => usize::MAX,
            rate => usize::try_from(rate / 4).unwrap_or(usize::MAX),
        };
        quarter.clamp(MIN_BULK_CHUNK_BYTES, BULK_CHUNK_BYTES)
    }

    /// Waits until `bytes` bytes may be sent.
    pub(crate) async fn take(&self, bytes: usize) {
        let mut changes = self.rate.subscribe();
        loop {
            let rate = *changes.borrow_and_update();
            let Some(wait_until) = self.reserve(rate, bytes, Instant::now()) else {
                return;
            };
            tokio::select! {
                () = tokio::time::sleep_until(wait_until) => return,
                // `set` discarded the reservation, so reserve again at the new rate.
                _ = changes.changed() => {}
            }
        }
    }

    /// Reserves bandwidth for `bytes`. Returns the time to wait until, or `None` to send immediately.
    fn reserve(&self, rate: u64, bytes: usize, now: Instant) -> Option<Instant> {
        if rate == 0 {
            return None;
        }
        let cost = Duration::from_secs_f64(bytes as f64 / rate as f64);
        let mut next_send_at = self.next_send_at.lock().expect("the mutex is not poisoned");
        let begin = next_send_at.map_or(now, |at| at.max(now));
        *next_send_at = Some(begin + cost);
        (begin > now).then_some(begin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_booked_one_after_the_other_at_the_rate() {
        let throttle = Throttle::new(1 << 20);
        let now = Instant::now();
        let reserve = |at| throttle.reserve(throttle.rate(), 512 << 10, at);
        let half = Duration::from_millis(500);
        assert_eq!(reserve(now), None, "nothing was sent yet");
        assert_eq!(reserve(now), Some(now + half));
        assert_eq!(reserve(now), Some(now + 2 * half));
        assert_eq!(reserve(now + 4 * half), None, "long paid for");
        throttle.set(0);
        assert_eq!(reserve(now), None);
    }

    #[test]
    fn a_rate_that_would_look_like_a_stall_is_raised_and_small_rates_take_small_chunks() {
        assert_eq!(Throttle::new(1).rate(), MIN_BULK_RATE);
        assert_eq!(Throttle::new(MIN_BULK_RATE).chunk(), MIN_BULK_CHUNK_BYTES);
        assert_eq!(Throttle::new(0).chunk(), BULK_CHUNK_BYTES);
    }
}
