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
    let lock_path = format!("{LOCKS}/{}", Hash(random()?));
    for _ in 0..MAX_ACQUISITIONS {
        let acquired = acquire(repository, &lock_path).await;
        repository
            .shared
            .waits_for_lock
            .store(false, Ordering::Relaxed);
        let (lease_start, now) = acquired?;
        let done = tokio::select! {
            // After a suspension, check the lease before resuming the work.
            biased;
            () = renew(repository, &lock_path, lease_start) => continue,
            done = work(now) => done,
        };
        // If the release fails, the lock expires.
        let _ignored = timeout(LEASE, release(repository, &lock_path)).await;
        return done;
    }
    Err(Error::LockLost(repository.location().clone()))
}

/// Acquires the lock. Returns the local time at which the lease started, and the store's time in Unix seconds.
async fn acquire(repository: &Repository, lock_path: &str) -> Result<(SystemTime, i64), Error> {
    let (store, deadline) = (&repository.store, Instant::now() + WAIT_TIMEOUT);
    while Instant::now() < deadline {
        let lease_start = SystemTime::now();
        store.put(lock_path, Vec::new()).await?;
        let all: Vec<FileMetadata> = store.list_with(LOCKS, is_lock).try_collect().await?;
        let (mine, mut others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|lock| lock.path == lock_path);
        let now = mine.first().map(|lock| lock.written);
        // A lock far in the future is stale too: holders renew, so it was copied or predates a clock change.
        let is_stale =
            |lock: &FileMetadata| now.is_some_and(|now| (now - lock.written).abs() > STALE_SECONDS);
        let is_inactive =
            |lock: &FileMetadata| is_stale(lock) || lock.bytes == RELEASED.len() as u64;
        // A recent temporary file is a lock that another process is still writing. That process will see this lock when
        // it lists the directory.
        others.retain(|lock| temp_file_target(&lock.path).is_none() || is_stale(lock));
        if let Some(now) = now.filter(|_| others.iter().all(is_inactive)) {
            // Delete only stale locks, because the owner of a released lock may reuse its file.
            let stale = others.into_iter().filter(is_stale).map(|lock| lock.path);
            let _harmless = store.delete(stale.collect()).await;
            // If the listing used up half of the lease, start again, so that there is time for a renewal.
            if remaining_lease(lease_start) > LEASE / 2 {
                return Ok((lease_start, now));
            }
        }
        release(repository, lock_path).await?;
        repository
            .shared
            .waits_for_lock
            .store(true, Ordering::Relaxed);
        // Back off randomly, so that contenders do not collide again.
        let [jitter] = random()?;
        sleep(Duration::from_millis(100 + 4 * u64::from(jitter))).await;
    }
    Err(Error::Locked(repository.location().clone()))
}

/// Returns whether `path` names a lock. An inaccessible lock may still be held, as happens during a renewal over NFS.
fn is_lock(path: &str) -> bool {
    path.rsplit('/').next().and_then(Hash::parse).is_some()
}

async fn release(repository: &Repository, lock_path: &str) -> Result<(), Error> {
    match repository.store.delete(vec![lock_path.to_owned()]).await {
        Err(_) => repository.store.put(lock_path, RELEASED.into()).await,
        deleted => deleted,
    }
}

/// Renews the lock periodically, and returns when it is lost.
async fn renew(repository: &Repository, lock_path: &str, mut lease_start: SystemTime) {
    loop {
        sleep(RENEWAL_INTERVAL.min(remaining_lease(lease_start))).await;
        let began = SystemTime::now();
        let renewed = timeout(
            remaining_lease(lease_start),
            repository.store.put(lock_path, Vec::new()),
        );
        if remaining_lease(lease_start).is_zero()
            || !matches!(renewed.await, Ok(Ok(())))
            || remaining_lease(lease_start).is_zero()
        {
            return;
        }
        lease_start = began;
    }
}

/// Returns the remaining lease time. Uses the wall clock, which includes time spent suspended.
fn remaining_lease(lease_start: SystemTime) -> Duration {
    LEASE.saturating_sub(lease_start.elapsed().unwrap_or_default())
}
