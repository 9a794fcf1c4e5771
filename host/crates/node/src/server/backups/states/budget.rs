//! The time and disk budget for opening one request's snapshots. Each remote copy extends the deadline and uses space.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use coracle_client::{Code, time_for_bytes};
use coracle_proto::GroupId;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::{Duration, Instant, timeout, timeout_at};

use crate::api::ApiError;
use crate::backup::pieces::Kind;

/// The extra time after the deadline in which a step can report its own error. Also the keepalive interval.
const DEADLINE_GRACE: Duration = Duration::from_millis(250);

/// The response body: a stream of encoded chunks of snapshots, keepalives and errors.
pub(super) type Pieces = BoxStream<'static, Bytes>;

#[derive(Debug, Clone)]
pub(super) struct Budget {
    client_deadline: Instant,
    bytes: Arc<AtomicU64>,
    /// The sizes of the snapshots that are copied from other nodes.
    copies: Arc<Mutex<BTreeMap<GroupId, u64>>>,
}

impl Budget {
    pub(super) fn deadline(&self) -> Instant {
        self.client_deadline + time_for_bytes(self.bytes.load(Ordering::Relaxed))
    }

    /// Extends the deadline for a transfer of `bytes`.
    pub(super) fn add(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records a copy, replacing any failed copy of the same group. Returns the total size of all copies.
    pub(super) fn count_copy(&self, group: GroupId, bytes: u64) -> u64 {
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        copies.insert(group, bytes);
        copies.values().copied().fold(0, u64::saturating_add)
    }

    /// Returns the pieces from `open`, preceded by keepalives if the deadline was extended beyond `client_deadline`.
    ///
    /// No keepalive is sent before `client_deadline`, because older versions of the CLI cannot decode keepalives.
    pub(super) async fn answer<F>(
        client_deadline: Instant,
        open: impl FnOnce(Self) -> F,
    ) -> Result<Pieces, ApiError>
    where
        F: Future<Output = Result<Pieces, ApiError>> + Send + 'static,
    {
        let budget = Self {
            client_deadline,
            bytes: Arc::default(),
            copies: Arc::default(),
        };
        let mut opening = open(budget.clone()).boxed();
        if let Ok(opened) = timeout_at(client_deadline + DEADLINE_GRACE, &mut opening).await {
            return opened;
        }
        budget.check()?;
        let parts = stream::unfold(Some((opening, budget)), |state| async move {
            let (mut opening, budget) = state?;
            Some(
                match (timeout(DEADLINE_GRACE, &mut opening).await, budget.check()) {
                    (Ok(Ok(pieces)), _) => (pieces, None),
                    (Ok(Err(error)), _) | (_, Err(error)) => (failed(&error), None),
                    _ => (
                        stream::iter([Kind::Waiting.encode(&[])]).boxed(),
                        Some((opening, budget)),
                    ),
                },
            )
        });
        Ok(parts.flatten().boxed())
    }

    fn check(&self) -> Result<(), ApiError> {
        match Instant::now() < self.deadline() {
            true => Ok(()),
            false => Err(ApiError::new(
                Code::Unavailable,
                "no snapshot was ready in time: see `coracle health`",
            )),
        }
    }
}

/// Encodes an error that occurs after the response has started.
pub(super) fn failed(error: &ApiError) -> Pieces {
    stream::iter([Kind::Failed.encode(error.to_string().as_bytes())]).boxed()
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn copies_add_up_but_a_second_try_does_not() {
        let budget = Budget {
            client_deadline: Instant::now(),
            bytes: Arc::default(),
            copies: Arc::default(),
        };
        let sums =
            [(1, 10), (2, 5), (1, 11)].map(|copy| budget.count_copy(GroupId(copy.0), copy.1));
        assert_eq!(sums, [10, 15, 16]);
    }

    #[tokio::test]
    async fn only_a_file_on_its_way_outlasts_the_deadline() {
        let stuck = Budget::answer(Instant::now(), |_| std::future::pending());
        assert!(stuck.await.is_err());

        let (arrive, arrived) = oneshot::channel();
        let fetching = Budget::answer(Instant::now(), |budget| async move {
            budget.add(1 << 40);
            Ok(stream::iter(arrived.await.ok()).boxed())
        });
        let mut pieces = fetching.await.unwrap();
        assert_eq!(pieces.next().await, Some(Kind::Waiting.encode(&[])));
        arrive.send(Bytes::from("state")).unwrap();
        assert_eq!(pieces.collect::<Vec<_>>().await, ["state"]);
    }
}
