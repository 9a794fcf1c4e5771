//! The log of requests that were refused.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::warn;

use crate::api::ApiError;
use crate::api::admission::{AdmissionPolicy, ConnectionInfo};

/// The maximum number of denials logged per interval. Further denials are only counted.
const MAX_LOGGED_DENIALS: u32 = 10;

const INTERVAL: Duration = Duration::from_secs(10);

/// A rate-limited log of denied requests.
#[derive(Debug, Default)]
pub(super) struct Denials(Mutex<Option<(Instant, u32)>>);

impl Denials {
    pub(super) fn log(&self, conn: &ConnectionInfo, policy: AdmissionPolicy, error: &ApiError) {
        if let Some(unshown) = self.admit() {
            if unshown > 0 {
                warn!(
                    unshown,
                    "further requests were denied, but not logged individually"
                );
            }
            let from = Some(conn.from);
            let reason = &error.problem().detail;
            warn!(?from, what = policy.name, reason, "request denied");
        }
    }

    /// Returns the number of suppressed denials to report, or `None` if this one must be suppressed too.
    fn admit(&self) -> Option<u32> {
        let mut since = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (began, count) = since.get_or_insert_with(|| (Instant::now(), 0));
        let unshown = match began.elapsed() < INTERVAL {
            true => 0,
            false => {
                *began = Instant::now();
                std::mem::take(count).saturating_sub(MAX_LOGGED_DENIALS)
            }
        };
        *count += 1;
        (*count <= MAX_LOGGED_DENIALS).then_some(unshown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_refusals_some_are_shown_and_the_others_counted() {
        let denials = Denials::default();
        let shown = (0..100).filter_map(|_| denials.admit());
        assert_eq!(
            shown.collect::<Vec<_>>(),
            vec![0; MAX_LOGGED_DENIALS as usize]
        );
        let mut since = denials.0.lock().expect("lock");
        let (began, _) = since.as_mut().expect("began");
        *began -= INTERVAL;
        drop(since);
        assert_eq!(denials.admit(), Some(100 - MAX_LOGGED_DENIALS));
        assert_eq!(denials.admit(), Some(0));
    }
}
