//! Formats and parses timestamps and durations. JSON output uses seconds instead.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_client::parse_duration;
use humantime::{format_duration, format_rfc3339_seconds};

/// The last second that RFC 3339 can represent: the end of the year 9999.
const MAX_TIMESTAMP: u64 = 253_402_300_799;

/// Formats a Unix timestamp as RFC 3339 in UTC.
pub(super) fn format_timestamp(seconds: u64) -> String {
    if seconds > MAX_TIMESTAMP {
        return format!("{seconds} s after 1970");
    }
    format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

/// Formats a duration in whole seconds, such as "1h 30m".
pub(super) fn span(time: Duration) -> String {
    format_duration(Duration::from_secs(time.as_secs())).to_string()
}

/// Parses a duration of at least one second, such as a token's lifetime.
pub(super) fn lifetime(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).map_err(|e| e.to_string())?;
    match time.as_secs() {
        0 => Err("must be 1s or more".to_owned()),
        _ => Ok(time),
    }
}

/// Returns whether the Unix timestamp `expires` is in the past.
pub(super) fn has_ended(expires: Option<u64>) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    expires.is_some_and(|seconds| Duration::from_secs(seconds) < now.unwrap_or_default())
}

/// Formats an expiry time relative to now.
pub(super) fn ends(expires: Option<u64>) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let Some(expires) = expires else {
        return "never".to_owned();
    };
    match Duration::from_secs(expires).checked_sub(now.unwrap_or_default()) {
        None => "expired".to_owned(),
        Some(left) => format!("in {}", span(left)),
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_and_spans_are_written_for_people() {
        assert_eq!(format_timestamp(0), "1970-01-01T00:00:00Z");
        assert_eq!(format_timestamp(1_795_296_000), "2026-11-21T21:20:00Z");
        assert_eq!(format_timestamp(MAX_TIMESTAMP), "9999-12-31T23:59:59Z");
        assert_eq!(
            format_timestamp(u64::MAX),
            "18446744073709551615 s after 1970"
        );
        assert_eq!(span(Duration::from_millis(3_600_999)), "1h");
        assert_eq!(span(Duration::from_secs(5400)), "1h 30m");
    }
}
