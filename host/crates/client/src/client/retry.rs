//! Tracks the attempts of one request, and decides whether and when to retry.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Inner;
use crate::policy::{self, Failure, Next};
use crate::{AttemptError, ClientError, Outcome, Problem};

/// The initial and maximum delay between attempts.
pub(super) const BACKOFF: (Duration, Duration) =
    (Duration::from_millis(20), Duration::from_millis(500));
/// An attempt that can be retried gets the timeout divided by this number, but at least [`MIN_ATTEMPT`]. A hung node
/// therefore cannot use up the whole timeout.
const ATTEMPT_DIVISOR: u32 = 3;
const MIN_ATTEMPT: Duration = Duration::from_secs(1);
/// How long the client waits beyond the timeout that it sends to the node, so that the node's error can arrive.
pub(super) const GRACE: Duration = Duration::from_millis(500);
/// How long to retry while all endpoints refuse connections. This covers a simultaneous restart of the nodes, but still
/// reports wrong addresses promptly.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of attempts listed in an error.
const MAX_ATTEMPTS_REPORTED: usize = 8;

/// The maximum timeout for starting a watch or wait. Together with the wait, this stays below a node's ten-minute
/// limit.
const MAX_BEGIN_TIMEOUT: Duration = Duration::from_secs(300);

impl Inner {
    /// Returns the timeout for starting a watch or wait on a node.
    pub(super) fn start_timeout(&self) -> Duration {
        (self.timeout / ATTEMPT_DIVISOR).clamp(MIN_ATTEMPT, MAX_BEGIN_TIMEOUT)
    }
}

/// The reason why an attempt failed.
#[derive(Debug, Clone)]
pub(super) enum Failed {
    NotSent(AttemptError),
    Lost(AttemptError),
    Problem(Box<Problem>),
    Protocol(AttemptError),
}

impl Failed {
    /// Returns whether the request may have been applied despite the failure.
    pub(super) fn may_have_applied(&self) -> bool {
        match self {
            Self::NotSent(_) => false,
            Self::Lost(_) | Self::Protocol(_) => true,
            Self::Problem(problem) => problem.outcome == Outcome::Unknown,
        }
    }
}

/// The retry state of one request.
pub(super) struct RetryState<'a> {
    client: &'a Inner,
    began: Instant,
    deadline: Instant,
    /// When the last attempt began.
    attempt_started: Instant,
    backoff: Duration,
    attempts: Vec<AttemptError>,
    /// The number of consecutive connection failures.
    connect_failures: usize,
    failures: usize,
    /// The end of the caller's wait. Until this time, an expired deadline is extended.
    pub(super) waits_until: Option<Instant>,
    /// Whether the deadline has been extended because of `waits_until`.
    pub(super) is_extended: bool,
    /// Whether an earlier attempt may have been applied.
    pub(super) outcome_unknown: bool,
    /// Whether the request is idempotent.
    pub(super) repeatable: bool,
    /// Whether a single attempt may use the whole remaining timeout.
    pub(super) long: bool,
    pub(super) read_only: bool,
}

impl<'a> RetryState<'a> {
    pub(super) fn new(client: &'a Inner, deadline: Instant) -> Self {
        client.is_busy.store(true, Ordering::Relaxed);
        Self {
            client,
            began: Instant::now(),
            deadline,
            attempt_started: Instant::now(),
            backoff: BACKOFF.0,
            attempts: Vec::new(),
            connect_failures: 0,
            failures: 0,
            waits_until: None,
            is_extended: false,
            outcome_unknown: false,
            repeatable: true,
            long: false,
            read_only: false,
        }
    }

    /// Resets the deadline and the backoff after part of the request has succeeded.
    pub(super) fn extend_deadline(&mut self, deadline: Instant) {
        (self.began, self.deadline, self.backoff) = (Instant::now(), deadline, BACKOFF.0);
    }

    /// Returns the timeout for the next attempt.
    pub(super) fn limit(&self) -> Duration {
        let remaining = self.deadline - Instant::now();
        let may_retry = self.repeatable && !self.long && self.client.retries;
        // Reserve time for a retry even with one endpoint: a reused connection may be dead while a new one works.
        let connections = &self.client.connections;
        match may_retry
            && (connections.count() > 1 || self.failures == 0 && connections.has_responded())
        {
            true => {
                remaining.min(((self.deadline - self.began) / ATTEMPT_DIVISOR).max(MIN_ATTEMPT))
            }
            false => remaining,
        }
    }

    /// Handles a failed attempt at the endpoint with index `at`. Sleeps until the next attempt is due, or returns the
    /// final error.
    pub(super) async fn wait_to_retry(
        &mut self,
        at: usize,
        failed: Failed,
    ) -> Result<(), ClientError> {
        let (next, problem) = self.record_failure(at, failed)?;
        if problem.as_ref().is_none_or(|problem| problem.retryable) {
            // Record the failure even if no retry follows, or the next request would go to the same leader.
            self.client.connections.mark_failed(at);
        }
        // After every endpoint has refused a connection, give up early instead of waiting for the deadline.
        let all_unreachable = self.connect_failures >= self.client.connections.count();
        let is_cluster_unreachable = all_unreachable
            && (!self.client.retries || self.began.elapsed() >= UNREACHABLE_TIMEOUT);
        if all_unreachable {
            self.connect_failures = 0;
        }
        self.failures += 1;
        // Try each endpoint once without delay. Back off after that, or if a node returned a retryable error.
        let wait = match next == Next::Backoff
            || all_unreachable
            || self.failures > self.client.connections.count()
        {
            true => self.backoff,
            false => Duration::ZERO,
        };
        // Retry a long-running request only if there is time to finish. A timeout would replace the node's definite
        // error with an unknown outcome.
        let estimated_duration = match self.long && problem.is_some() && !self.outcome_unknown {
            true => 2 * self.attempt_started.elapsed() + GRACE,
            false => Duration::ZERO,
        };
        let too_late = Instant::now() + wait + estimated_duration >= self.deadline;
        let caller_is_waiting =
            self.client.retries && self.waits_until.is_some_and(|until| Instant::now() < until);
        if next == Next::GiveUp || (is_cluster_unreachable || too_late) && !caller_is_waiting {
            return Err(self.give_up(problem));
        }
        if is_cluster_unreachable || too_late {
            // The caller asked to wait until `waits_until`, which has not passed, so start a new timeout period.
            self.began = Instant::now() + wait;
            (self.deadline, self.is_extended) = (self.began + self.client.timeout, true);
        }
        self.client.fail_over(at);
        sleep(wait).await;
        self.attempt_started = Instant::now();
        self.backoff = (self.backoff * 2).min(BACKOFF.1);
        Ok(())
    }

    /// Records a failure, and returns the next action and the node's error, if any.
    pub(super) fn record_failure(
        &mut self,
        at: usize,
        failed: Failed,
    ) -> Result<(Next, Option<Box<Problem>>), ClientError> {
        let repeatable = self.repeatable && self.client.retries;
        match failed {
            Failed::NotSent(attempt) => {
                self.record_attempt(attempt);
                self.connect_failures += 1;
                Ok((policy::next(&Failure::NotSent, repeatable), None))
            }
            Failed::Lost(attempt) => {
                self.record_attempt(attempt);
                self.connect_failures = 0;
                self.outcome_unknown = true;
                Ok((policy::next(&Failure::Lost, repeatable), None))
            }
            Failed::Problem(problem) => {
                self.record_attempt(AttemptError {
                    endpoint: self.client.connections.endpoint(at),
                    reason: format!("{}: {}", problem.title, problem.detail),
                });
                self.connect_failures = 0;
                self.outcome_unknown |= problem.outcome == Outcome::Unknown && problem.retryable;
                let next = match policy::next(&Failure::Problem(&problem), repeatable) {
                    Next::Backoff if !self.client.retries => Next::GiveUp,
                    next => next,
                };
                Ok((next, Some(problem)))
            }
            Failed::Protocol(attempt) => Err(ClientError::Protocol(attempt)),
        }
    }

    /// Records a failed attempt. Keeps only the last error per endpoint, because an endpoint may be tried many times.
    fn record_attempt(&mut self, attempt: AttemptError) {
        self.attempts.retain(|a| a.endpoint != attempt.endpoint);
        if self.attempts.len() == MAX_ATTEMPTS_REPORTED {
            self.attempts.remove(0);
        }
        self.attempts.push(attempt);
    }

    pub(super) fn give_up(&self, last: Option<Box<Problem>>) -> ClientError {
        let attempts = self.attempts.clone();
        match last {
            Some(problem) if policy::settles(&problem) => ClientError::Problem(problem),
            Some(problem) if problem.outcome == Outcome::Unknown => ClientError::Problem(problem),
            _ if self.outcome_unknown && self.read_only => ClientError::NoAnswer(attempts),
            _ if self.outcome_unknown => ClientError::Unknown(attempts),
            Some(problem) => ClientError::Problem(problem),
            None => ClientError::Unreachable(attempts),
        }
    }
}
