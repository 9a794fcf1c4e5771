//! Gives up the keyed commands that a node held while it was frozen.
//!
//! Meanwhile a retry may have been applied through another node, and its key may have expired. The node cannot tell for
//! how long a request has waited in a socket, so it also refuses the keyed commands that it reads right after a freeze.
//!
//! If a hypervisor stops both clocks too, the node's time is behind afterwards. Its peers have closed their connections
//! by then, and a new handshake reports the lag before the connection can carry a command.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant, SystemTime};

use coracle_client::Code;

use crate::server::rpc::Failure;

/// The shortest pause that counts as a freeze. This is a part of [`KEY_GRACE`](coracle_driver::fsm::KEY_GRACE).
const MIN_FREEZE: Duration = Duration::from_secs(60);

/// The interval at which a running node reads its clocks.
const TICK: Duration = Duration::from_secs(1);

/// The number of ticks after a freeze in which the node reads what has waited in its sockets.
const DRAIN_TICKS: u32 = 5;

/// Notices that this process, or its machine, did not run for a while.
#[derive(Debug)]
pub(crate) struct Freezes(Mutex<Observations>);

#[derive(Debug)]
struct Observations {
    /// The last readings. The monotonic clock stands still while a machine is suspended, so both are needed.
    last: (Instant, SystemTime),
    freezes: u64,
    /// The ticks until the sockets have nothing from before the last freeze.
    draining: u32,
}

impl Freezes {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Observations {
            last: (Instant::now(), SystemTime::now()),
            freezes: 0,
            draining: 0,
        })))
    }

    /// Reads the clocks regularly, so that an idle node does not seem frozen.
    pub(crate) async fn watch(self: Arc<Self>) {
        loop {
            tokio::time::sleep(TICK).await;
            self.observe(1);
        }
    }

    /// Runs `work`, but does not resume it after a freeze.
    pub(crate) async fn guard<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let Some(began) = self.observe(0) else {
            let words = "this node was frozen, and the command may be older than the fsm's idempotency keys: send it \
                 again";
            return Err(Failure::not_applied(Code::Unavailable, words));
        };
        let mut work = pin!(work);
        poll_fn(|context| match self.observe(0) == Some(began) {
            true => work.as_mut().poll(context),
            false => Poll::Ready(Err(Failure::unknown(
                "this node was frozen while it held the command",
            ))),
        })
        .await
    }

    /// Takes note of how far this node's time is behind a peer's.
    pub(crate) fn note_lag(&self, lag: Duration) {
        let mut observations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        observations.note_pause(lag);
    }

    /// Returns the number of freezes so far, or `None` right after one.
    fn observe(&self, ticks: u32) -> Option<u64> {
        let mut observations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        observations.note((Instant::now(), SystemTime::now()), ticks)
    }
}

impl Observations {
    fn note(&mut self, now: (Instant, SystemTime), ticks: u32) -> Option<u64> {
        let (monotonic, wall) = std::mem::replace(&mut self.last, now);
        let pause = (now.0 - monotonic).max(now.1.duration_since(wall).unwrap_or_default());
        self.draining = self.draining.saturating_sub(ticks);
        self.note_pause(pause);
        (self.draining == 0).then_some(self.freezes)
    }

    fn note_pause(&mut self, pause: Duration) {
        if pause >= MIN_FREEZE {
            (self.freezes, self.draining) = (self.freezes + 1, DRAIN_TICKS);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use coracle_client::Outcome;

    use coracle_driver::MAX_KEYED_QUEUE_TIME;
    use coracle_driver::fsm::KEY_GRACE;

    use super::*;
    use crate::api::admission::HttpLimits;
    use crate::server::rpc::CALL_TIMEOUT;

    #[test]
    fn a_command_is_given_up_within_the_grace_of_its_key() {
        let held =
            MIN_FREEZE + HttpLimits::default().max_timeout + CALL_TIMEOUT + MAX_KEYED_QUEUE_TIME;
        assert!(held < KEY_GRACE);
    }

    fn suspend(freezes: &Freezes) {
        freezes.0.lock().unwrap().last.1 -= MIN_FREEZE * 2;
    }

    #[tokio::test]
    async fn work_is_not_resumed_after_a_freeze_even_once_the_sockets_are_drained() {
        let (freezes, was_resumed) = (Freezes::new(), AtomicBool::new(false));
        let work = async {
            suspend(&freezes);
            (0..=DRAIN_TICKS).for_each(|_| _ = freezes.observe(1));
            tokio::task::yield_now().await;
            was_resumed.store(true, Ordering::Relaxed);
            Ok(())
        };

        let failure = freezes.guard(work).await.unwrap_err();

        assert_eq!(failure.outcome(), Outcome::Unknown);
        assert!(!was_resumed.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn what_is_read_right_after_a_freeze_is_refused() {
        let freezes = Freezes::new();
        suspend(&freezes);
        for _ in 0..DRAIN_TICKS {
            let failure = freezes.guard(async { Ok(()) }).await.unwrap_err();
            assert_eq!(failure.outcome(), Outcome::NotApplied);
            freezes.observe(1);
        }
        assert_eq!(freezes.guard(async { Ok(7) }).await, Ok(7));
    }
}
