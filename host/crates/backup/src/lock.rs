//! The lock that keeps a prune from removing a chunk just when a new backup comes to need it.
//!
//! Whoever wants it writes a file and then lists them all, which every store can do. He has the lock if there is no other
//! fresh one. Ages are measured against his own file, so only the store's clock counts.

use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt as _;
use object_store::ObjectMeta;
use object_store::path::Path;
use tokio::time::{Instant, sleep, timeout};

use crate::key::random;
use crate::{Error, Hash, Repository};

const LOCKS: &str = "locks";

/// Between two renewals.
const RENEWAL: Duration = Duration::from_secs(5);

/// A holder gives up when his last renewal began so long ago. The rest of [`STALE_SECONDS`] is for his requests to end.
const LEASE: Duration = Duration::from_secs(30);

/// The lock of a process that was killed counts no longer.
const STALE_SECONDS: i64 = 60;

/// For another holder to finish.
const PATIENCE: Duration = Duration::from_secs(600);

/// Times that the lock is taken for one piece of work.
const MAX_TAKINGS: u32 = 3;

/// Does `work` under the lock, and gives it the time of the store in seconds since 1970. If the lock is lost because the
/// store was away, the work is cut off and begins again.
pub(crate) async fn hold<T, F: Future<Output = Result<T, Error>>>(
    repository: &Repository,
    work: impl Fn(i64) -> F,
) -> Result<T, Error> {
    let own = Path::from(format!("{LOCKS}/{}", Hash(random()?)));
    for _ in 0..MAX_TAKINGS {
        let (since, now) = take(repository, &own).await?;
        let done = tokio::select! {
            // A process that was suspended must find that out before it goes on.
            biased;
            () = renew(repository, &own, since) => continue,
            done = work(now) => done,
        };
        // One that stays grows stale.
        let _stays = timeout(LEASE, repository.delete(vec![own])).await;
        return done;
    }
    Err(Error::LockLost(repository.location().clone()))
}

async fn take(repository: &Repository, own: &Path) -> Result<(SystemTime, i64), Error> {
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        let since = SystemTime::now();
        repository.put(own, LOCKS.into()).await?;
        let all: Vec<ObjectMeta> = repository.list(LOCKS).try_collect().await?;
        let (mine, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.location == *own);
        let written = |file: &ObjectMeta| file.last_modified.timestamp();
        if let Some(now) = mine.first().map(written)
            && others.iter().all(|it| now - written(it) > STALE_SECONDS)
        {
            repository
                .delete(others.into_iter().map(|it| it.location).collect())
                .await?;
            if left(since) > LEASE / 2 {
                return Ok((since, now));
            }
        }
        repository.delete(vec![own.clone()]).await?;
        // Two who have seen each other should not meet again.
        let [lot] = random()?;
        sleep(Duration::from_millis(100 + 4 * u64::from(lot))).await;
    }
    Err(Error::Locked(repository.location().clone()))
}

/// Returns when the lock is lost.
async fn renew(repository: &Repository, own: &Path, mut since: SystemTime) {
    loop {
        sleep(RENEWAL.min(left(since))).await;
        let began = SystemTime::now();
        let renewed = timeout(left(since), repository.put(own, LOCKS.into()));
        if left(since).is_zero() || !matches!(renewed.await, Ok(Ok(()))) || left(since).is_zero() {
            return;
        }
        since = began;
    }
}

/// By the calendar, which also counts the time for which a machine sleeps.
fn left(since: SystemTime) -> Duration {
    LEASE.saturating_sub(since.elapsed().unwrap_or_default())
}
