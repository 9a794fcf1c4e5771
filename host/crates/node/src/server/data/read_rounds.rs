//! Lets queries that arrive together share one request for a read index.
//!
//! On a fast network, a quorum answers before the node has parsed more than a few requests, so consensus alone would
//! run a round trip for every few queries. Instead, the first query opens a round and yields to the requests that have
//! already arrived. The round closes before the read index is requested, so the index is current for every member.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_proto::{GroupId, Index};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::server::replicas::halfway;

/// How long a query waits for its round before it makes its own request.
const SHARED_WAIT: Duration = Duration::from_secs(1);

/// A group, and whether a lease may answer.
type Key = (GroupId, bool);

/// The rounds that queries can still join.
#[derive(Debug, Default)]
pub(super) struct ReadRounds(Mutex<BTreeMap<Key, watch::Receiver<Index>>>);

/// Closes a round when it is dropped, even if the first query is cancelled.
struct OpenRound<'a>(&'a ReadRounds, Key);

impl Drop for OpenRound<'_> {
    fn drop(&mut self) {
        self.0.open().remove(&self.1);
    }
}

impl ReadRounds {
    /// Returns a read index that was requested after this call began. Errors are not shared, because they depend on
    /// each query's deadline.
    pub(super) async fn read_index<E, F: Future<Output = Result<Index, E>>>(
        &self,
        key: Key,
        deadline: Instant,
        request: impl FnOnce() -> F,
    ) -> Result<Index, E> {
        let joined = match self.open().entry(key) {
            Entry::Occupied(round) => Ok(round.get().clone()),
            Entry::Vacant(slot) => {
                let (sender, receiver) = watch::channel(0);
                slot.insert(receiver);
                Err(sender)
            }
        };
        match joined {
            Ok(mut round) => {
                let until = halfway(deadline).min(Instant::now() + SHARED_WAIT);
                match timeout_at(until, round.changed()).await {
                    Ok(Ok(())) => Ok(*round.borrow()),
                    _ => Box::pin(request()).await,
                }
            }
            Err(members) => {
                let open = OpenRound(self, key);
                tokio::task::yield_now().await;
                drop(open);
                let index = Box::pin(request()).await?;
                members.send_replace(index);
                Ok(index)
            }
        }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<Key, watch::Receiver<Index>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt as _;
    use futures_util::future::join;

    use super::*;

    async fn read(
        rounds: &ReadRounds,
        own: impl Future<Output = Result<Index, ()>>,
    ) -> Result<Index, ()> {
        let deadline = Instant::now() + Duration::from_secs(60);
        rounds
            .read_index((GroupId(1), false), deadline, || own)
            .await
    }

    #[tokio::test]
    async fn only_queries_that_arrive_before_the_request_share_its_index() {
        let rounds = &ReadRounds::default();
        let first = read(rounds, async {
            assert!(rounds.open().is_empty());
            assert_eq!(read(rounds, ready(Ok(3))).await, Ok(3));
            Ok(1)
        });
        assert_eq!(
            join(first, read(rounds, ready(Ok(2)))).await,
            (Ok(1), Ok(1))
        );
    }

    #[tokio::test]
    async fn a_failed_or_cancelled_query_does_not_affect_others() {
        let rounds = &ReadRounds::default();
        let both = join(read(rounds, ready(Err(()))), read(rounds, ready(Ok(2))));
        assert_eq!(both.await, (Err(()), Ok(2)));
        assert_eq!(read(rounds, ready(Ok(3))).now_or_never(), None);
        assert!(rounds.open().is_empty());
    }
}
