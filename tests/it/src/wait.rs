//! Waiting for a condition, with a deadline.

use std::time::{Duration, Instant};

/// The default timeout. Most conditions hold within seconds, but test machines can be slow or overloaded.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(25);

/// Polls `look` until it returns `Ok`.
///
/// # Panics
/// After a minute, with `what` and the last error.
pub fn eventually<T>(what: &str, look: impl FnMut() -> Result<T, String>) -> T {
    eventually_for(TIMEOUT, what, look)
}

/// Like [`eventually`], with another timeout.
///
/// # Panics
/// After `timeout`, with `what` and the last reason it gave.
pub fn eventually_for<T>(
    timeout: Duration,
    what: &str,
    mut look: impl FnMut() -> Result<T, String>,
) -> T {
    let start = Instant::now();
    loop {
        match look() {
            Ok(value) => return value,
            Err(reason) if start.elapsed() > timeout => {
                panic!("waited {timeout:?} for {what}: {reason}")
            }
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}
