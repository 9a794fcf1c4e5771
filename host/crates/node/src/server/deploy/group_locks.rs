//! Per-group locks that serialize changes. Concurrent changes would start from the same spec, so the second would undo
//! the first.
//!
//! An fsm's *spec* is its plugin, configuration and limits.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use coracle_proto::GroupId;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};

use crate::server::rpc::{Failure, FailureKind};

#[derive(Debug, Default)]
pub(crate) struct GroupLocks(std::sync::Mutex<BTreeMap<GroupId, Arc<Mutex<()>>>>);

impl GroupLocks {
    /// Acquires a group's lock. Fails with `busy` at the deadline.
    pub(super) async fn acquire(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<OwnedMutexGuard<()>, Failure> {
        let lock = {
            let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry(group).or_default())
        };
        let guard = timeout_at(deadline, lock.lock_owned()).await;
        guard.map_err(|_| FailureKind::Busy.into())
    }
}
