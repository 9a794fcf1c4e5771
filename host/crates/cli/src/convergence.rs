//! Waits until all groups have applied a change that the cluster directory has recorded.

use std::time::{Duration, Instant};

use coracle_client::{ClientError, Code};
use tokio::time::sleep;

use super::failure::Exit;
use super::{Failure, Global, console};

/// The minimum and maximum poll interval. Each poll may scan all fsms, so the interval grows during a long wait.
const POLL_INTERVAL_BOUNDS: (Duration, Duration) =
    (Duration::from_millis(200), Duration::from_secs(2));
/// The interval between progress lines.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
/// Time without progress after which the command gives up, unless `--timeout` limits the whole wait.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The part of a change that is not complete yet.
pub(super) struct Outstanding {
    pub(super) what: String,
    /// The number of replicas still to be added or removed, if known.
    pub(super) replicas: Option<u64>,
}

/// The deadline of a wait, relative to its start.
struct Deadline {
    timeout: Option<Duration>,
    /// The lowest number of outstanding replicas so far, and when it was reached.
    best: (u64, Duration),
}

impl Deadline {
    fn new(timeout: Option<Duration>) -> Self {
        let best = (u64::MAX, Duration::ZERO);
        Self { timeout, best }
    }

    fn has_passed(&mut self, now: Duration, replicas: Option<u64>) -> bool {
        if let Some(fewer) = replicas.filter(|count| *count < self.best.0) {
            self.best = (fewer, now);
        }
        now > self.timeout.unwrap_or(self.best.1 + STALL_TIMEOUT)
    }
}

/// Polls `poll` until nothing is outstanding. `status_command` is the command to suggest if the wait fails.
pub(super) async fn wait(
    global: &Global,
    status_command: &str,
    poll: impl AsyncFn() -> Result<Option<Outstanding>, ClientError>,
) -> Result<(), Failure> {
    wait_within(global.timeout, status_command, poll).await
}

async fn wait_within(
    timeout: Option<Duration>,
    status_command: &str,
    poll: impl AsyncFn() -> Result<Option<Outstanding>, ClientError>,
) -> Result<(), Failure> {
    let started = Instant::now();
    let (mut last_reported, mut deadline) = (started, Deadline::new(timeout));
    loop {
        let (what, replicas) = match poll().await {
            Ok(None) => return Ok(()),
            Ok(Some(outstanding)) => (outstanding.what, outstanding.replicas),
            Err(error) if error.code() == Some(Code::NotFound) => return Err(error.into()),
            // Waiting cannot fix an expired token or a missing role.
            Err(error) if matches!(error.code(), Some(Code::Unauthorized | Code::Forbidden)) => {
                let failure = Failure::from(error)
                    .at("the change is recorded, but its progress cannot be checked");
                return Err(failure.then(&format!(
                    "the change continues in the background; see {status_command}"
                )));
            }
            // Other errors may be temporary, for example if the node being removed was the leader.
            Err(error) => (error.to_string(), None),
        };
        let waited = started.elapsed();
        if last_reported.elapsed() >= LINE_INTERVAL {
            console::message(&format!("  waiting for {what} ({waited:.0?})"));
            last_reported = Instant::now();
        }
        if deadline.has_passed(waited, replicas) {
            let waited = timeout.unwrap_or(waited);
            let text = format!(
                "the change is recorded, but waiting for {what} timed out after {waited:.0?}; the change \
                 continues in the background, see {status_command}"
            );
            return Err(Failure::new(Exit::TimedOut, text));
        }
        sleep((waited / 20).clamp(POLL_INTERVAL_BOUNDS.0, POLL_INTERVAL_BOUNDS.1)).await;
    }
}

#[cfg(test)]
mod tests {
    use coracle_client::Problem;

    use super::*;

    #[tokio::test]
    async fn a_refused_token_ends_the_wait_and_an_outage_does_not() {
        for (code, exit) in [
            (Code::Unauthorized, Exit::Forbidden),
            (Code::Forbidden, Exit::Forbidden),
            (Code::Unavailable, Exit::TimedOut),
        ] {
            let poll = async || Err(ClientError::Problem(Box::new(Problem::new(code, "no"))));
            let waited = wait_within(Some(Duration::ZERO), "the list", poll).await;
            let failure = waited.unwrap_err();
            assert_eq!(failure.exit, exit);
            assert!(failure.message().starts_with("the change is recorded"));
        }
    }

    #[test]
    fn a_wait_lasts_while_replicas_get_fewer() {
        let mut deadline = Deadline::new(None);
        assert!(!deadline.has_passed(Duration::ZERO, Some(5000)));
        assert!(!deadline.has_passed(STALL_TIMEOUT * 9, Some(40)));
        assert!(!deadline.has_passed(STALL_TIMEOUT * 10, Some(41)));
        assert!(deadline.has_passed(STALL_TIMEOUT * 11, Some(40)));
    }

    #[test]
    fn a_timeout_ends_it_whatever_the_progress() {
        let mut deadline = Deadline::new(Some(STALL_TIMEOUT));
        assert!(!deadline.has_passed(Duration::ZERO, Some(2)));
        assert!(deadline.has_passed(STALL_TIMEOUT * 2, Some(1)));
    }
}
