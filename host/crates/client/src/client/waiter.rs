//! One call between its tries. Each try is a command of its own, so no node has one that it could send later.

use std::time::Duration;

use http::Method;
use tokio::time::{Instant, sleep_until};

use super::fsm_path;
use super::methods::{Fsm, escaped};
use super::send::Call;
use super::tries::{BACKOFF, Failed};
use crate::{ClientError, Woken};

/// For so long one node is asked to wake a waiter; then it is asked again, or another one.
const WAIT_SLICE: Duration = Duration::from_secs(20);

/// First and longest time after which a command is tried again although no node could wait for it. It doubles: each try
/// is a write.
const BLIND_TRY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(4));

/// A longer wait is as good as endless, and an instant may not reach its end.
const LONGEST_WAIT: Duration = Duration::from_secs(1 << 32);

pub(super) struct Waiter<'a> {
    fsm: &'a Fsm,
    until: Instant,
    patience: Duration,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(fsm: &'a Fsm, wait: Duration) -> Self {
        Self {
            fsm,
            until: Instant::now() + wait.min(LONGEST_WAIT),
            patience: BLIND_TRY.0,
        }
    }

    /// Whether the command that was told to wait at `index` is worth another try before the time is up.
    pub(super) async fn woken(&mut self, topic: &str, index: u64) -> Result<bool, ClientError> {
        let query = format!("/wait?topic={}&index={index}", escaped(topic));
        let mut call = Call::new(
            Method::GET,
            fsm_path(&self.fsm.name, &query)?,
            Duration::ZERO,
        );
        // When to try although no node has said so.
        let (mut due, mut pause) = (None, BACKOFF.0);
        while Instant::now() < self.until {
            let asked = Instant::now();
            let held = WAIT_SLICE.min(self.until - asked);
            call.held_until = Some(asked + held);
            match self.ask(&call, held).await {
                Some(true) => return Ok(true),
                Some(false) if asked.elapsed() >= held / 2 => due = None,
                // By the index, another node knows what has happened meanwhile.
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

    /// What one node says. If it fails in a way that may pass, the next one is asked from now on.
    async fn ask(&self, call: &Call, held: Duration) -> Option<bool> {
        let (client, inner) = (&self.fsm.client, &self.fsm.client.inner);
        let (at, limit) = (inner.current(), held + inner.time_to_begin());
        match client.attempt(call, &inner.links.endpoint(at), limit).await {
            Ok(reply) => return reply.json::<Woken>().ok().map(|it| it.woken),
            Err(Failed::Problem(problem)) if !problem.retryable => {}
            Err(_) => inner.move_on(at),
        }
        None
    }
}
