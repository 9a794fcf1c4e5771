//! Counts the bytes of state that each replica has received, and tells its transfers when the replica is removed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_proto::GroupId;

#[derive(Debug, Default)]
pub(crate) struct InboundTransfers(Mutex<BTreeMap<GroupId, Arc<InboundTransfer>>>);

/// The progress and cancellation flag shared by all transfers to one replica.
#[derive(Debug, Default)]
pub(crate) struct InboundTransfer {
    bytes: AtomicU64,
    is_cancelled: AtomicBool,
}

impl InboundTransfers {
    pub(crate) fn of(&self, group: GroupId) -> Arc<InboundTransfer> {
        Arc::clone(self.all().entry(group).or_default())
    }

    pub(crate) fn bytes(&self, group: GroupId) -> u64 {
        self.all()
            .get(&group)
            .map_or(0, |transfer| transfer.bytes.load(Ordering::Relaxed))
    }

    pub(super) fn cancel(&self, group: GroupId) {
        if let Some(transfer) = self.all().remove(&group) {
            transfer.is_cancelled.store(true, Ordering::SeqCst);
        }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<GroupId, Arc<InboundTransfer>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl InboundTransfer {
    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::SeqCst)
    }
}
