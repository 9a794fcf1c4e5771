//! Waits between the attempts of a call whose method returned "not yet". Each attempt is a separate command, so no node
//! holds a command that it could apply after the caller has given up.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use tokio::time::{Instant, sleep_until};

use super::fsm_path;
use super::methods::{Fsm, percent_encode};
use super::retry::{BACKOFF, Failed};
use super::send::Call;
use crate::{ClientError, Outcome, Woken, exact_code};

/// The maximum duration of one long poll. The client then polls again, possibly on another node.
pub(super) const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(20);

/// The initial and maximum delay before retrying a command when long polling fails. The delay doubles because each
/// retry writes to the log.
const FALLBACK_BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(4));

/// The maximum wait, which is effectively unlimited. A longer duration could overflow an `Instant`.
const MAX_WAIT: Duration = Duration::from_secs(1 << 32);

pub(super) struct Waiter<'a> {
    fsm: &'a Fsm,
    until: Instant,
    fallback_delay: Duration,
    /// A guard that counts this wait as open. `None` if the call does not wait.
    open_waits: Option<Arc<()>>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(fsm: &'a Fsm, wait: Duration) -> Self {
        Self {
            fsm,
            until: Instant::now() + wait.min(MAX_WAIT),
            fallback_delay: FALLBACK_BACKOFF.0,
            open_waits: (!wait.is_zero()).then(|| Arc::clone(&fsm.client.inner.open_waits)),
        }
    }

    /// Returns the end of the wait, or `None` if the call does not wait.
    pub(super) fn until(&self) -> Option<Instant> {
        self.open_waits.as_ref().map(|_| self.until)
    }

    /// Returns whether to retry the call after `error`, and first waits until the retry is due.
    pub(super) async fn should_retry(
        &mut self,
        error: &ClientError,
        is_query: bool,
    ) -> Result<bool, ClientError> {
        let is_outage = match error {
            ClientError::Problem(problem) if problem.exact_code() == exact_code::NOT_YET => {
                return match problem.reply.as_deref().zip(problem.index) {
                    Some((topic, index)) => self.wait_for_event(topic, index).await,
                    None => Ok(false),
                };
            }
            ClientError::Problem(problem) => {
                problem.retryable && (is_query || problem.outcome == Outcome::NotApplied)
            }
            other => matches!(
                other,
                ClientError::Unreachable(_) | ClientError::NoAnswer(_)
            ),
        };
        let should_retry =
            is_outage && self.fsm.client.inner.retries && Instant::now() < self.until;
        if should_retry {
            sleep_until(self.until.min(Instant::now() + BACKOFF.1)).await;
        }
        Ok(should_retry)
    }

    /// Long-polls for an event on `topic` after `index`. Returns whether to retry the call.
    async fn wait_for_event(&mut self, topic: &str, index: u64) -> Result<bool, ClientError> {
        let query = format!("/wait?topic={}&index={index}", percent_encode(topic));
        let mut call = Call::new(
            Method::GET,
            fsm_path(&self.fsm.name, &query)?,
            Duration::ZERO,
        );
        call.repeatable = true;
        // `fallback_at` is the time to retry the call anyway if polls keep failing.
        let (mut fallback_at, mut backoff) = (None, BACKOFF.0);
        while Instant::now() < self.until {
            let started = Instant::now();
            let poll_duration = LONG_POLL_TIMEOUT.min(self.until - started);
            call.long_poll_until = Some(started + poll_duration);
            match self.long_poll(&call).await {
                Some(true) => return Ok(true),
                // The node kept the poll open and saw no event. Long polling works, so cancel the fallback retry.
                Some(false) if started.elapsed() >= poll_duration / 2 => fallback_at = None,
                // The poll failed or ended early. The next poll uses the same index, so it misses no event.
                _ => {
                    let now = Instant::now();
                    let fallback_at =
                        *fallback_at.get_or_insert(self.until.min(now + self.fallback_delay));
                    sleep_until(fallback_at.min(now + backoff)).await;
                    if now + backoff >= fallback_at {
                        self.fallback_delay = FALLBACK_BACKOFF.1.min(2 * self.fallback_delay);
                        return Ok(true);
                    }
                    backoff = BACKOFF.1.min(2 * backoff);
                }
            }
        }
        Ok(fallback_at.is_some())
    }

    /// Sends one long poll, and returns `None` if it fails. After a transient failure, switches to the next endpoint.
    async fn long_poll(&self, call: &Call) -> Option<bool> {
        let (client, inner) = (&self.fsm.client, &self.fsm.client.inner);
        let (at, limit) = (inner.route(Some(&self.fsm.name)), inner.start_timeout());
        match client
            .attempt(call, &inner.connections.endpoint(at), limit)
            .await
        {
            Ok(reply) => return reply.json::<Woken>().ok().map(|response| response.woken),
            Err(Failed::Problem(problem)) if !problem.retryable => {}
            Err(_) => inner.fail_over(at),
        }
        None
    }
}
