//! Delays the removal of a replica that has the last reachable copy of an fsm's rollback data.
//!
//! *Rollback data* is the state from before an upgrade and the log entries since then.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::placement::disk_time;
use coracle_proto::{Change, GroupId, Index, NodeId};
use tokio::time::Instant;
use tracing::warn;

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::Transfers;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::placement::report::need_of;
use crate::server::placement::rollback_data::{has_rollback_data, movable_upgrade};
use crate::server::rpc::Failure;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward::rollback_guard";

/// How long a removal waits while the copying of rollback data makes no progress, in addition to the time to verify the
/// state.
const COPY_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a wait is remembered after the reconciler last requested the removal.
const WAIT_EXPIRY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct RollbackGuard {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    artifacts: Arc<ArtifactStore>,
    transfers: Arc<Transfers>,
    waits: Mutex<BTreeMap<GroupId, Wait>>,
}

#[derive(Debug)]
struct Wait {
    /// The bytes of state that this node has received for the group. `received_at` is when the count last changed.
    received: u64,
    received_at: Instant,
    requested_at: Instant,
}

impl RollbackGuard {
    pub(super) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            artifacts: Arc::clone(&parts.artifacts),
            transfers: Arc::clone(&parts.transfers),
            waits: Mutex::default(),
        }
    }

    /// Fails while the membership `changes` would delete rollback data that this node, the leader, has not copied yet.
    pub(super) async fn check(&self, group: GroupId, changes: &[Change]) -> Result<(), Failure> {
        let directory = self.cluster.directory();
        let (Some(upgrade), Some((name, fsm))) =
            (movable_upgrade(&directory, group), directory.fsm_of(group))
        else {
            return Ok(());
        };
        let removals = changes
            .iter()
            .filter(|change| matches!(change, Change::Remove(_)));
        let removed = Vec::from_iter(removals.map(|change| change.node()));
        let mut staying = Vec::from_iter(fsm.present().voters);
        // Never delay a change that repairs a group with an unreachable voter: availability matters more than the
        // rollback option.
        let restores_voters =
            removed.len() < changes.len() || removed.iter().any(|node| !self.peers.reaches(*node));
        let is_repair = restores_voters && staying.iter().any(|node| !self.peers.reaches(*node));
        staying.retain(|node| *node != self.cluster.node && !removed.contains(node));
        if is_repair
            || !self
                .deletes_last_copy((group, upgrade.index), &removed, &staying)
                .await
        {
            return Ok(());
        }
        if self.has_timed_out(group) {
            warn!(
                target: LOG_TARGET, fsm = name,
                "the rollback data could not be copied, and is deleted with the old replica"
            );
            return Ok(());
        }
        let message =
            format!("the old replica of {name} is kept until its rollback data is copied");
        Err(Failure::not_applied(Code::Unavailable, message))
    }

    async fn deletes_last_copy(
        &self,
        (group, upgrade): (GroupId, Index),
        removed: &[NodeId],
        staying: &[NodeId],
    ) -> bool {
        if removed.is_empty() || self.artifacts.kept.get(group, upgrade).is_some() {
            return false;
        }
        for node in staying {
            if has_rollback_data(&self.peers, *node, group, upgrade).await == Some(true) {
                return false;
            }
        }
        for node in removed {
            if has_rollback_data(&self.peers, *node, group, upgrade).await != Some(false) {
                return true;
            }
        }
        false
    }

    fn has_timed_out(&self, group: GroupId) -> bool {
        let (now, received) = (Instant::now(), self.transfers.inbound.bytes(group));
        let bytes = self
            .cluster
            .workers
            .get(group)
            .map_or(0, |status| need_of(&status).disk);
        let mut waits = self.waits.lock().unwrap_or_else(PoisonError::into_inner);
        waits.retain(|_, wait| now - wait.requested_at < WAIT_EXPIRY);
        let unchanged = waits.get(&group).filter(|wait| wait.received == received);
        let received_at = unchanged.map_or(now, |wait| wait.received_at);
        waits.insert(
            group,
            Wait {
                received,
                received_at,
                requested_at: now,
            },
        );
        now - received_at >= COPY_TIMEOUT + disk_time(bytes)
    }
}
