//! Per-group locks that serialize changes. Concurrent changes would start from the same spec, so the second would undo
//! the first.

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
    pub(super) async fn turn(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> Result<OwnedMutexGuard<()>, Failure> {
        let turn = {
            let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            Arc::clone(turns.entry(group).or_default())
        };
        let turn = timeout_at(deadline, turn.lock_owned()).await;
        turn.map_err(|_| FailureKind::Busy.into())
    }
}
