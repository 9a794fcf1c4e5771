//! Waits between the attempts of a call whose method returned "not yet". Each attempt is a separate command, so no node
//! holds a command that it could apply after the caller has given up.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use tokio::time::{Instant, sleep_until};

use super::fsm_path;
use super::methods::{Fsm, escaped};
use super::send::Call;
use super::tries::{BACKOFF, Failed};
use crate::{ClientError, Outcome, Woken, exact_code};

/// The maximum duration of one long poll. The client then polls again, possibly on another node.
pub(super) const WAIT_SLICE: Duration = Duration::from_secs(20);

/// The initial and maximum delay before retrying a command when long polling fails. The delay doubles because each
/// retry writes to the log.
const BLIND_TRY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(4));

/// The maximum wait, which is effectively unlimited. A longer duration could overflow an `Instant`.
const LONGEST_WAIT: Duration = Duration::from_secs(1 << 32);

pub(super) struct Waiter<'a> {
    fsm: &'a Fsm,
    until: Instant,
    patience: Duration,
    /// A guard that counts this wait as open. `None` if the call does not wait.
    followed: Option<Arc<()>>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(fsm: &'a Fsm, wait: Duration) -> Self {
        Self {
            fsm,
            until: Instant::now() + wait.min(LONGEST_WAIT),
            patience: BLIND_TRY.0,
            followed: (!wait.is_zero()).then(|| Arc::clone(&fsm.client.inner.followed)),
        }
    }

    /// Returns the end of the wait, or `None` if the call does not wait.
    pub(super) fn until(&self) -> Option<Instant> {
        self.followed.as_ref().map(|_| self.until)
    }

    /// Returns whether to retry the call after `error`, and first waits until the retry is due.
    pub(super) async fn goes_on(
        &mut self,
        error: &ClientError,
        is_query: bool,
    ) -> Result<bool, ClientError> {
        let is_outage = match error {
            ClientError::Problem(it) if it.exact_code() == exact_code::NOT_YET => {
                return match it.reply.as_deref().zip(it.index) {
                    Some((topic, index)) => self.woken(topic, index).await,
                    None => Ok(false),
                };
            }
            ClientError::Problem(it) => {
                it.retryable && (is_query || it.outcome == Outcome::NotApplied)
            }
            other => matches!(
                other,
                ClientError::Unreachable(_) | ClientError::NoAnswer(_)
            ),
        };
        let goes_on = is_outage && self.fsm.client.inner.retries && Instant::now() < self.until;
        if goes_on {
            sleep_until(self.until.min(Instant::now() + BACKOFF.1)).await;
        }
        Ok(goes_on)
    }

    /// Long-polls for an event on `topic` after `index`. Returns whether to retry the call.
    async fn woken(&mut self, topic: &str, index: u64) -> Result<bool, ClientError> {
        let query = format!("/wait?topic={}&index={index}", escaped(topic));
        let mut call = Call::new(
            Method::GET,
            fsm_path(&self.fsm.name, &query)?,
            Duration::ZERO,
        );
        call.repeatable = true;
        // `due` is the time to retry the call anyway if polls keep failing.
        let (mut due, mut pause) = (None, BACKOFF.0);
        while Instant::now() < self.until {
            let asked = Instant::now();
            let held = WAIT_SLICE.min(self.until - asked);
            call.held_until = Some(asked + held);
            match self.ask(&call).await {
                Some(true) => return Ok(true),
                Some(false) if asked.elapsed() >= held / 2 => due = None,
                // The poll failed or ended early. The next poll uses the same index, so it misses no event.
                _ => {
                    let now = Instant::now();
                    let due = *due.get_or_insert(self.until.min(now + self.patience));
                    sleep_until(due.min(now + pause)).await;
                    if now + pause >= due {
                        self.patience = BLIND_TRY.1.min(2 * self.patience);
                        return Ok(true);
                    }
                    pause = BACKOFF.1.min(2 * pause);
                }
            }
        }
        Ok(due.is_some())
    }

    /// Sends one long poll, and returns `None` if it fails. After a transient failure, switches to the next endpoint.
    async fn ask(&self, call: &Call) -> Option<bool> {
        let (client, inner) = (&self.fsm.client, &self.fsm.client.inner);
        let (at, limit) = (inner.route(Some(&self.fsm.name)), inner.time_to_begin());
        match client.attempt(call, &inner.links.endpoint(at), limit).await {
            Ok(reply) => return reply.json::<Woken>().ok().map(|it| it.woken),
            Err(Failed::Problem(problem)) if !problem.retryable => {}
            Err(_) => inner.move_on(at),
        }
        None
    }
}
