//! The repository lock, which stops a prune from removing a chunk that a new backup is about to use.
//!
//! A process writes a lock file and then lists all lock files, which works on any store. It holds the lock if no other
//! file is fresh. Ages are relative to its own file, so only the store's clock matters.
//!
//! The file is empty, so that it can be created on a full disk. A process without delete permission releases the lock
//! by writing a marker into the file.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt as _;
use tokio::time::{Instant, sleep, timeout};

use crate::folder::temp_file_target;
use crate::key::random;
use crate::store::{FileMetadata, LOCKS};
use crate::{Error, Hash, Repository};

/// The contents of a released lock, recognised in listings by their length. The lock file of 0.2.0 has five bytes.
const RELEASED: &str = "released";

/// The interval between renewals of the lock.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// How long the lock is valid after a renewal starts. The rest of [`STALE_SECONDS`] lets requests in flight finish.
const LEASE: Duration = Duration::from_secs(30);

/// The age at which a lock is considered abandoned.
const STALE_SECONDS: i64 = 60;

/// The timeout for acquiring the lock.
const WAIT_TIMEOUT: Duration = Duration::from_secs(600);

/// The maximum number of times that one operation acquires the lock.
const MAX_ACQUISITIONS: u32 = 3;

/// Runs `work` under the lock, passing the store's time in Unix seconds. If an outage causes the lock to be lost,
/// `work` is cancelled and restarted.
pub(crate) async fn hold<T, F: Future<Output = Result<T, Error>>>(
    repository: &Repository,
    work: impl Fn(i64) -> F,
) -> Result<T, Error> {
    let own = format!("{LOCKS}/{}", Hash(random()?));
    for _ in 0..MAX_ACQUISITIONS {
        let taken = take(repository, &own).await;
        repository
            .shared
            .waits_for_lock
            .store(false, Ordering::Relaxed);
        let (since, now) = taken?;
        let done = tokio::select! {
            // After a suspension, check the lease before resuming the work.
            biased;
            () = renew(repository, &own, since) => continue,
            done = work(now) => done,
        };
        // If the release fails, the lock expires.
        let _stays = timeout(LEASE, release(repository, &own)).await;
        return done;
    }
    Err(Error::LockLost(repository.location().clone()))
}

async fn take(repository: &Repository, own: &str) -> Result<(SystemTime, i64), Error> {
    let (store, deadline) = (&repository.store, Instant::now() + WAIT_TIMEOUT);
    while Instant::now() < deadline {
        let since = SystemTime::now();
        store.put(own, Vec::new()).await?;
        let all: Vec<FileMetadata> = store.list_with(LOCKS, is_lock).try_collect().await?;
        let (mine, mut others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|lock| lock.path == own);
        let now = mine.first().map(|lock| lock.written);
        // A lock far in the future is stale too: holders renew, so it was copied or predates a clock change.
        let is_stale =
            |lock: &FileMetadata| now.is_some_and(|now| (now - lock.written).abs() > STALE_SECONDS);
        let is_over = |lock: &FileMetadata| is_stale(lock) || lock.bytes == RELEASED.len() as u64;
        others.retain(|lock| temp_file_target(&lock.path).is_none() || is_stale(lock));
        if let Some(now) = now.filter(|_| others.iter().all(is_over)) {
            // Delete only stale locks, because the owner of a released lock may reuse its file.
            let stale = others.into_iter().filter(is_stale).map(|lock| lock.path);
            let _harmless = store.delete(stale.collect()).await;
            if remaining_lease(since) > LEASE / 2 {
                return Ok((since, now));
            }
        }
        release(repository, own).await?;
        repository
            .shared
            .waits_for_lock
            .store(true, Ordering::Relaxed);
        // Back off randomly, so that contenders do not collide again.
        let [lot] = random()?;
        sleep(Duration::from_millis(100 + 4 * u64::from(lot))).await;
    }
    Err(Error::Locked(repository.location().clone()))
}

/// Returns whether `path` names a lock. An inaccessible lock may still be held, as happens during a renewal over NFS.
fn is_lock(path: &str) -> bool {
    path.rsplit('/').next().and_then(Hash::parse).is_some()
}

async fn release(repository: &Repository, own: &str) -> Result<(), Error> {
    match repository.store.delete(vec![own.to_owned()]).await {
        Err(_) => repository.store.put(own, RELEASED.into()).await,
        deleted => deleted,
    }
}

/// Renews the lock periodically, and returns when it is lost.
async fn renew(repository: &Repository, own: &str, mut since: SystemTime) {
    loop {
        sleep(RENEWAL_INTERVAL.min(remaining_lease(since))).await;
        let began = SystemTime::now();
        let renewed = timeout(
            remaining_lease(since),
            repository.store.put(own, Vec::new()),
        );
        if remaining_lease(since).is_zero()
            || !matches!(renewed.await, Ok(Ok(())))
            || remaining_lease(since).is_zero()
        {
            return;
        }
        since = began;
    }
}

/// Returns the remaining lease time. Uses the wall clock, which includes time spent suspended.
fn remaining_lease(since: SystemTime) -> Duration {
    LEASE.saturating_sub(since.elapsed().unwrap_or_default())
}
