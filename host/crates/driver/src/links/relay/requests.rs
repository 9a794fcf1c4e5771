//! The requests of one generation of a hook: which message is attempted when, and when its answer is final.
//!
//! A link's *generation* increases each time it is set up again, so that stale traffic can be ignored. A message is
//! *settled* once the sender has logged its result, the *receipt*. The *relay* runs on the sender's leader and delivers
//! its queued messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::{MessageAnswer, MessageOutcome};
use coracle_proto::Instant;

use super::action::{Action, ActionId, Attempt, PollContext};
use super::slot::{MAX_RETRY_DELAY, backoff};
use super::statuses::TOO_MANY_REQUESTS;
use super::throttle::Throttle;
use crate::links::outgoing::Outgoing;
use crate::links::policy::HOOK_WINDOW;

/// The age at which a message that keeps failing is answered `unknown`.
pub const HOOK_EXPIRY: Duration = Duration::from_secs(3 * 24 * 3600);

/// The number of failed attempts by this relay before an old message expires. Age alone is not enough, because the
/// message may never have been attempted.
const EXPIRY_FAILURES: u32 = 12;

/// The time for which all tries must fail before old messages expire with fewer failures. Otherwise the backlog of a
/// dead server would hardly shrink.
const EXPIRY_OUTAGE: Duration = Duration::from_secs(15 * 60);

/// The minimum and maximum retry delay.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(500), MAX_RETRY_DELAY];

/// Tracks a webhook's requests and their retries.
#[derive(Debug, Default)]
pub(super) struct HookRequests {
    /// The attempts of each message, by its number. First attempts are in order, so this is a prefix of the queue.
    tries: BTreeMap<u64, RetryState>,
    /// The message number of each request in flight, by action id.
    running: BTreeMap<u64, u64>,
    /// The messages that wait for a retry, by due time.
    waiting: BTreeSet<(Instant, u64)>,
    /// The messages whose answers are not in the log yet.
    answered: Vec<u64>,
    /// The number of messages that have failed at least once.
    failing: usize,
    /// The queue's count of manual retries, as last seen.
    retries: u64,
    retry_not_found: Duration,
    is_draining: bool,
    /// Whether the delivery window cannot be resized, because the cluster lacks the feature `progress`.
    pub(super) has_fixed_window: bool,
    /// Retries and first attempts alternate, so that neither kind starves.
    prefers_retry: bool,
    throttle: Throttle,
    /// The time since which every attempt has failed.
    failing_since: Option<Instant>,
    /// The last attempt has failed for a reason that does not depend on the message.
    pub(super) is_unreachable: bool,
    /// How many messages the server has accepted or refused.
    pub(super) decided: u64,
    pub(super) error: Option<String>,
}

/// The attempts to deliver one message.
#[derive(Debug, Default)]
struct RetryState {
    failures: u32,
    /// The time of the next attempt, or `None` while one is in flight or after the answer.
    retry_at: Option<Instant>,
    /// The moment since which every attempt has got a 404 or a similar status.
    not_found_since: Option<Instant>,
    may_have_arrived: bool,
    is_old: bool,
}

impl HookRequests {
    /// Forgets the settled messages, and picks up manual retries and settings from `queue`. The cost does not grow with
    /// the number of failing messages.
    pub(super) fn refresh(&mut self, context: &PollContext<'_>, queue: &Outgoing) {
        let settled = self
            .answered
            .extract_if(.., |number| queue.message(*number).is_none());
        // A replica that is rebuilt from a snapshot may have fewer messages than before.
        let undone = self.tries.range(queue.sent..).map(|(number, _)| *number);
        for number in Vec::from_iter(settled.chain(undone)) {
            self.forget(number);
        }
        if self.failing == 0 {
            self.error = None;
        }
        if std::mem::replace(&mut self.retries, queue.retries) != queue.retries {
            self.retry(context.now);
        }
        self.retry_not_found =
            Duration::from_millis(queue.policy.retry_not_found_ms).min(HOOK_EXPIRY);
        self.is_draining = context.drain.is_some();
    }

    fn forget(&mut self, number: u64) {
        self.schedule(number, None);
        if self
            .tries
            .remove(&number)
            .is_some_and(|tries| tries.failures > 0)
        {
            self.failing -= 1;
            debug_assert!(
                self.failing <= self.tries.len(),
                "only attempted messages may count as failing"
            );
        }
    }

    fn schedule(&mut self, number: u64, retry_at: Option<Instant>) {
        if let Some(tries) = self.tries.get_mut(&number) {
            if let Some(previous) = std::mem::replace(&mut tries.retry_at, retry_at) {
                self.waiting.remove(&(previous, number));
            }
            self.waiting.extend(retry_at.map(|at| (at, number)));
            debug_assert!(
                self.waiting.len() <= self.tries.len(),
                "a message must have at most one scheduled retry"
            );
        }
    }

    /// Starts the requests that are due among the oldest `window` messages.
    pub(super) fn send(
        &mut self,
        context: &mut PollContext<'_>,
        (link, queue): (&str, &Outgoing),
        window: usize,
        is_ordered: bool,
    ) {
        // Retries wait while a closed window is being reopened.
        if window < self.tries.len().max(1) {
            return;
        }
        while self.running.len() < self.throttle.limit(context) {
            let next = match is_ordered {
                true => self.next_in_order(context, queue),
                false => self.next_unordered(context, queue, window),
            };
            let Some(number) = next else { break };
            let Some(message) = queue.message(number).map(Arc::clone) else {
                self.forget(number);
                continue;
            };
            self.schedule(number, None);
            let age = Duration::from_nanos(context.time.saturating_sub(message.time));
            self.tries.entry(number).or_default().is_old = age >= HOOK_EXPIRY;
            let ticket = context.ticket(link);
            self.running.insert(ticket.serial, number);
            context.actions.push(Action::Request { ticket, message });
        }
    }

    /// Returns the oldest message if it is due. An ordered hook waits for each receipt, or the next leader would resend
    /// an earlier message.
    fn next_in_order(&self, context: &mut PollContext<'_>, queue: &Outgoing) -> Option<u64> {
        let (number, _) = queue.messages(0).next()?;
        let is_due = |tries: &RetryState| tries.retry_at.is_some_and(|at| context.has_reached(at));
        self.tries.get(&number).is_none_or(is_due).then_some(number)
    }

    fn next_unordered(
        &mut self,
        context: &mut PollContext<'_>,
        queue: &Outgoing,
        window: usize,
    ) -> Option<u64> {
        let untried = self.tries.last_key_value().map_or(0, |(last, _)| last + 1);
        let first = queue.messages(untried).next().map(|(number, _)| number);
        let first = first.filter(|_| self.tries.len() < window);
        let due = self
            .waiting
            .first()
            .filter(|(at, _)| context.has_reached(*at));
        let retry = due.map(|(_, number)| *number);
        // Prefer new messages while the server is not responding. Otherwise, retries of a few messages that hang the
        // server would occupy all request slots.
        let next = match self.prefers_retry && !self.throttle.is_silent {
            true => retry.or(first)?,
            false => first.or(retry)?,
        };
        self.prefers_retry = Some(next) == first;
        Some(next)
    }

    /// Makes all retries due now and resets their backoff. Keeps the record of which messages may have arrived.
    pub(super) fn retry(&mut self, now: Instant) {
        self.failing_since = None;
        self.throttle.end_pause();
        for (_, number) in std::mem::take(&mut self.waiting) {
            self.schedule(number, Some(now));
        }
        for tries in self.tries.values_mut() {
            (tries.failures, tries.not_found_since) = (tries.failures.min(1), None);
        }
    }

    /// Returns the number of the message and its answer, unless the message is to be retried.
    pub(super) fn tried(
        &mut self,
        now: Instant,
        ticket: &ActionId,
        attempt: &Attempt,
    ) -> Option<(u64, MessageAnswer)> {
        let number = self.running.remove(&ticket.serial)?;
        let is_unsent = matches!(attempt, Attempt::NotSent(_));
        if is_unsent && self.is_draining {
            // Retry at once. The host cancelled the request, so the server is not at fault.
            self.schedule(number, Some(now));
            return None;
        }
        self.throttle.record(now, attempt);
        self.is_unreachable = is_unsent || attempt.status() == Some(TOO_MANY_REQUESTS);
        let answer = self.answer_or_retry(now, number, attempt)?;
        self.answered.push(number);
        Some((number, answer))
    }

    fn answer_or_retry(
        &mut self,
        now: Instant,
        number: u64,
        attempt: &Attempt,
    ) -> Option<MessageAnswer> {
        let tries = self.tries.get_mut(&number)?;
        let mut answer = attempt.answer();
        tries.may_have_arrived |= attempt.may_be_applied();
        tries.not_found_since = attempt
            .is_not_found()
            .then(|| tries.not_found_since.unwrap_or(now));
        let grace_end = tries
            .not_found_since
            .map(|since| since + self.retry_not_found);
        let grace_end = grace_end.filter(|end| now < *end);
        // The answer is final unless it is `unknown`, or a 404-like status within its grace period.
        if answer.outcome != MessageOutcome::Unknown && grace_end.is_none() {
            self.failing_since = None;
            self.decided += 1;
            return Some(if tries.may_have_arrived {
                answer.in_doubt()
            } else {
                answer
            });
        }
        self.failing += usize::from(tries.failures == 0);
        tries.failures = tries.failures.saturating_add(1);
        let outage = now.since(*self.failing_since.get_or_insert(now));
        let has_failed_enough = tries.failures >= EXPIRY_FAILURES || outage >= EXPIRY_OUTAGE;
        if tries.is_old && has_failed_enough && grace_end.is_none() {
            answer
                .reason
                .insert_str(0, "no try has succeeded in three days: ");
            return Some(answer);
        }
        let delay = backoff(tries.failures, RETRY_DELAYS);
        // Add jitter, so that messages that failed together are not retried together.
        let delay = delay - delay / 64 * (number % 16) as u32;
        let retry_at = now + delay.max(attempt.retry_after()).min(MAX_RETRY_DELAY);
        self.schedule(
            number,
            Some(grace_end.map_or(retry_at, |end| end.min(retry_at))),
        );
        if self.has_fixed_window && self.failing >= HOOK_WINDOW {
            answer.reason += "; the oldest messages all fail, so no later message is tried without the feature `progress`";
        }
        self.error = Some(answer.reason);
        None
    }

    /// The number of unsettled messages that this relay has attempted.
    pub(super) fn attempted(&self) -> usize {
        self.tries.len()
    }

    pub(super) fn failing(&self) -> usize {
        self.failing
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// The unsettled messages that the server may have applied, or may still apply.
    pub(super) fn doubtful(&self) -> BTreeSet<u64> {
        let arrived = self
            .tries
            .iter()
            .filter(|(_, tries)| tries.may_have_arrived);
        let arrived = arrived.map(|(number, _)| number);
        arrived.chain(self.running.values()).copied().collect()
    }
}
