//! The time source for certificates and handshakes.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;

/// A source of wall-clock time. Defaults to the system clock.
#[derive(Clone)]
pub struct Calendar {
    now: Arc<dyn Fn() -> SystemTime + Send + Sync>,
    is_disputed: Arc<dyn Fn() -> bool + Send + Sync>,
    on_lag: Arc<dyn Fn(Duration) + Send + Sync>,
}

impl Calendar {
    /// Creates a custom time source, for a node whose system clock may be wrong.
    pub fn new(now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self {
            now: Arc::new(now),
            is_disputed: Arc::new(|| false),
            on_lag: Arc::new(|_| {}),
        }
    }

    /// Sets a predicate that reports when clocks disagree so much that the correct time is unknown. Server certificates
    /// are then issued with the widest validity period, because a client's clock may show any date.
    #[must_use]
    pub fn disputed_while(self, is_disputed: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        let is_disputed = Arc::new(is_disputed);
        Self {
            is_disputed,
            ..self
        }
    }

    /// Sets a function that learns how far this time is behind that of a dialled peer, before the connection is used.
    #[must_use]
    pub fn on_lag(self, on_lag: impl Fn(Duration) + Send + Sync + 'static) -> Self {
        let on_lag = Arc::new(on_lag);
        Self { on_lag, ..self }
    }

    /// Returns the seconds since the Unix epoch, unless the time is disputed.
    pub(crate) fn undisputed_seconds(&self) -> Option<u64> {
        (!self.is_disputed()).then(|| self.unix().as_secs())
    }

    pub(crate) fn report_peer_time(&self, seconds: u64) {
        let lag = seconds.saturating_sub(self.unix().as_secs());
        (self.on_lag)(Duration::from_secs(lag));
    }

    pub(crate) fn is_disputed(&self) -> bool {
        (self.is_disputed)()
    }

    pub(crate) fn now(&self) -> SystemTime {
        (self.now)()
    }

    pub(crate) fn unix(&self) -> UnixTime {
        UnixTime::since_unix_epoch(self.now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

impl Default for Calendar {
    fn default() -> Self {
        Self::new(SystemTime::now)
    }
}

impl TimeProvider for Calendar {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.unix())
    }
}

impl fmt::Debug for Calendar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Calendar")
    }
}
