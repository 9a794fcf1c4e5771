//! The repository lock, which stops a prune from removing a chunk that a new backup is about to use.
//!
//! A process writes a lock file and then lists all lock files, which works on any store. It holds the lock if no other
//! file is fresh. Ages are relative to its own file, so only the store's clock matters.
//!
//! The file is empty, so that it can be created on a full disk. A process without delete permission releases the lock
//! by writing a marker into the file.
//!
//! A backup is a *manifest* file that lists content-addressed *chunks* of data, which backups share.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::Poll;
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

/// One acquisition of the lock.
#[derive(Debug, Clone)]
pub(crate) struct Lease {
    /// The store's time at the acquisition, in Unix seconds.
    pub(crate) acquired_at: i64,
    /// The local time of the last renewal. The reference dangles once the work has ended or was cancelled.
    renewed_at: Weak<Mutex<SystemTime>>,
}

impl Lease {
    /// Returns whether the lock is still held. Blocking tasks must ask, because they cannot be cancelled.
    pub(crate) fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    fn remaining(&self) -> Duration {
        self.renewed_at.upgrade().map_or(Duration::ZERO, |time| {
            remaining_lease(*time.lock().unwrap_or_else(PoisonError::into_inner))
        })
    }

    fn set_renewed_at(&self, began: SystemTime) {
        if let Some(time) = self.renewed_at.upgrade() {
            *time.lock().unwrap_or_else(PoisonError::into_inner) = began;
        }
    }
}

/// Runs `work` under the lock. If an outage causes the lock to be lost, `work` is cancelled and restarted.
pub(crate) async fn hold<T, F: Future<Output = Result<T, Error>>>(
    repository: &Repository,
    work: impl Fn(Lease) -> F,
) -> Result<T, Error> {
    let lock_path = format!("{LOCKS}/{}", Hash(random()?));
    for _ in 0..MAX_ACQUISITIONS {
        let acquired = acquire(repository, &lock_path).await;
        repository
            .shared
            .waits_for_lock
            .store(false, Ordering::Relaxed);
        let (lease_start, acquired_at) = acquired?;
        let renewed_at = Arc::new(Mutex::new(lease_start));
        let lease = Lease {
            acquired_at,
            renewed_at: Arc::downgrade(&renewed_at),
        };
        let expired = poll_fn(|_| match lease.is_valid() {
            true => Poll::Pending,
            false => Poll::Ready(()),
        });
        let done = tokio::select! {
            // Check the lease whenever the work resumes, because timers stand still while the machine is suspended.
            biased;
            () = expired => continue,
            () = renew(repository, &lock_path, &lease) => continue,
            done = work(lease.clone()) => done,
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
async fn renew(repository: &Repository, lock_path: &str, lease: &Lease) {
    loop {
        sleep(RENEWAL_INTERVAL.min(lease.remaining())).await;
        let began = SystemTime::now();
        let renewed = timeout(
            lease.remaining(),
            repository.store.put(lock_path, Vec::new()),
        );
        if !lease.is_valid() || !matches!(renewed.await, Ok(Ok(()))) || !lease.is_valid() {
            return;
        }
        lease.set_renewed_at(began);
    }
}

/// Returns the remaining lease time. Uses the wall clock, which includes time spent suspended.
fn remaining_lease(lease_start: SystemTime) -> Duration {
    LEASE.saturating_sub(lease_start.elapsed().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::fs;

    use super::*;
    use crate::Location;

    async fn repository_in(folder: &tempfile::TempDir) -> Repository {
        let location = Location::Folder(folder.path().to_owned());
        Repository::create(&location, None).await.unwrap()
    }

    #[tokio::test]
    async fn work_restarts_if_its_lease_expires_before_a_timer_fires() {
        let folder = tempfile::tempdir().unwrap();
        let attempts = Cell::new(0);
        let work = async |lease: Lease| {
            if attempts.replace(attempts.get() + 1) == 0 {
                lease.set_renewed_at(SystemTime::now() - LEASE);
            }
            tokio::task::yield_now().await;
            Ok(lease.is_valid())
        };

        assert!(hold(&repository_in(&folder).await, &work).await.unwrap());
    }

    #[tokio::test]
    async fn cancelling_the_work_ends_its_lease() {
        let folder = tempfile::tempdir().unwrap();
        let repository = repository_in(&folder).await;
        let (kept, started) = (RefCell::new(None), tokio::sync::Notify::new());
        let work = |lease| {
            kept.replace(Some(lease));
            started.notify_one();
            std::future::pending::<Result<(), Error>>()
        };

        tokio::select! {
            ended = hold(&repository, work) => panic!("{ended:?}"),
            () = started.notified() => {}
        }

        assert!(!kept.take().unwrap().is_valid());
    }

    #[tokio::test]
    async fn a_chunk_survives_a_deletion_that_outlasts_the_lock() {
        let folder = tempfile::tempdir().unwrap();
        let store = repository_in(&folder).await.store;
        let name = crate::repository::chunk_path(Hash::of(b"boat"));
        store.put(&name, "boat".into()).await.unwrap();
        let path = folder.path().join(&name);

        let watched = path.clone();
        let deleted = store.delete_while(vec![name.clone()], move || watched.exists());

        assert!(deleted.await.is_err());
        assert_eq!(fs::read(&path).unwrap(), b"boat");
        store.delete(vec![name]).await.unwrap();
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_deletion_stops_when_the_lock_is_lost() {
        let folder = tempfile::tempdir().unwrap();
        let store = repository_in(&folder).await.store;
        let names = ["first", "second"].map(String::from);
        let [first, second] = names.clone().map(|name| folder.path().join(name));
        fs::write(&first, "").unwrap();
        fs::write(&second, "").unwrap();

        let deleted = store.delete_while(names.into(), move || first.exists());

        assert!(deleted.await.is_err());
        assert!(second.exists());
    }
}
