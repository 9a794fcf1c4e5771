//! Queues large commands until their tenant's write window has room.
//!
//! Each fsm's commands keep their order, which sessions need for pipelining, and a tenant's fsms take turns. The queues
//! are bounded by the request slots that the waiting commands hold.
//!
//! The *write window* limits how much of a tenant's large commands may be proposed but unfinished at once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use coracle_driver::directory::tenant_of;
use coracle_driver::shares::{LARGE_WRITE_BYTES, WriteTicket};
use coracle_proto::GroupId;
use tokio::sync::{Mutex as FairMutex, Notify, OwnedMutexGuard};
use tokio::time::timeout;

use crate::server::cluster::ClusterView;

#[derive(Debug)]
pub(super) struct WriteQueue {
    cluster: Arc<ClusterView>,
    fsms: KeyedLocks<GroupId>,
    tenants: KeyedLocks<Option<String>>,
    finished: Notify,
}

/// Holds a large write's place in the window until it is dropped.
#[derive(Debug)]
pub(crate) struct WritePermit<'a> {
    queue: &'a WriteQueue,
    ticket: WriteTicket,
}

impl WriteQueue {
    pub(super) fn new(cluster: Arc<ClusterView>) -> Self {
        Self {
            cluster,
            fsms: KeyedLocks(Mutex::default()),
            tenants: KeyedLocks(Mutex::default()),
            finished: Notify::new(),
        }
    }

    /// Waits until a write may be proposed. A small write needs no permit, and waits only for its own fsm.
    pub(super) async fn admit(&self, group: GroupId, bytes: usize) -> Option<WritePermit<'_>> {
        let _fsm_turn = self.fsms.lock(group).await;
        if bytes < LARGE_WRITE_BYTES {
            return None;
        }
        let tenant = self
            .cluster
            .directory()
            .fsm_of(group)
            .map(|(name, _)| tenant_of(name).to_owned());
        let _tenant_turn = self.tenants.lock(tenant).await;
        loop {
            // Registering before the check catches a write that finishes in between.
            let finished = self.finished.notified();
            let usage = &self.cluster.usage;
            match usage
                .with(|shares, now, directory| shares.begin_write(now, directory, group, bytes))
            {
                Ok(ticket) => {
                    return Some(WritePermit {
                        queue: self,
                        ticket,
                    });
                }
                Err(pause) => timeout(pause, finished).await.unwrap_or_default(),
            }
        }
    }
}

impl WritePermit<'_> {
    /// Releases the permit of a committed write, whose latency helps to size the window.
    pub(crate) fn committed(self) {
        let usage = &self.queue.cluster.usage;
        usage.with(|shares, now, _| shares.record_commit(now, self.ticket));
    }
}

impl Drop for WritePermit<'_> {
    fn drop(&mut self) {
        let usage = &self.queue.cluster.usage;
        usage.with(|shares, _, _| shares.finish_write(self.ticket));
        self.queue.finished.notify_waiters();
    }
}

/// A first-in, first-out lock for each key. A lock exists only while it is held or awaited.
#[derive(Debug)]
struct KeyedLocks<K>(Mutex<BTreeMap<K, Weak<FairMutex<()>>>>);

impl<K: Ord> KeyedLocks<K> {
    fn lock(&self, key: K) -> impl Future<Output = OwnedMutexGuard<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lock = locks.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = Arc::default();
            locks.insert(key, Arc::downgrade(&lock));
            lock
        });
        // A forced yield before joining the queue would let a later command overtake.
        tokio::task::unconstrained(lock.lock_owned())
    }
}
