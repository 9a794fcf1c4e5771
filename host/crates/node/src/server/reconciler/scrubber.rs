//! Periodically reads every snapshot on this node, including the table files that it links.
//!
//! Checkpoints reuse old files without reading them. Damage must be found while another replica still has a good copy.
//!
//! A *checkpoint* is a log entry at which every replica writes a snapshot. A snapshot *links* table files: it has hard
//! links to them instead of copies.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::TakeSnapshot;
use coracle_driver::{Event, SnapshotError, SnapshotRef};
use coracle_proto::GroupId;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::{TransferError, on_disk};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::deploy::checkpoints::Checkpoints;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward::scrubber";

/// The maximum delay before the first pass, so that a node that restarts often is still scrubbed.
const MAX_FIRST_DELAY: Duration = Duration::from_secs(3600);

/// The pause after each snapshot, as a multiple of the time spent reading it.
const PAUSE_FACTOR: u32 = 9;

/// How long a pass waits for the checkpoint that replaces a damaged snapshot.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(30);

/// Finds damaged snapshots and starts their repair.
#[derive(Debug)]
pub(crate) struct Scrubber {
    cluster: Arc<ClusterView>,
    inbox: Inbox,
    artifacts: Arc<ArtifactStore>,
    checkpoints: Arc<Checkpoints>,
    interval: Duration,
}

impl Scrubber {
    pub(crate) fn new(parts: &Components, checkpoints: &Arc<Checkpoints>) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            inbox: parts.inbox.clone(),
            artifacts: Arc::clone(&parts.artifacts),
            checkpoints: Arc::clone(checkpoints),
            interval: Duration::from_millis(parts.settings.file.snapshot.scrub_interval_ms),
        }
    }

    pub(crate) async fn run(self) {
        if self.interval.is_zero() {
            return;
        }
        sleep(self.interval.min(MAX_FIRST_DELAY)).await;
        loop {
            let groups: Vec<GroupId> = self.cluster.workers.all().into_keys().collect();
            for group in groups {
                self.scrub(group).await;
            }
            sleep(self.interval).await;
        }
    }

    async fn scrub(&self, group: GroupId) {
        let Some(SnapshotRef { last, digest, .. }) = self.newest(group).await else {
            return;
        };
        let (files, began) = (self.artifacts.files.clone(), Instant::now());
        let Err(error) = on_disk(move || files.verify(group, last, &digest)).await else {
            return sleep(began.elapsed() * PAUSE_FACTOR).await;
        };
        // A newer snapshot may share the damaged file, and consensus ignores reports about older snapshots.
        let Some(newest) = self.newest(group).await else {
            return;
        };
        if newest.last != last
            && matches!(error, TransferError::File(SnapshotError::Missing { .. }))
        {
            return;
        }
        warn!(target: LOG_TARGET, %group, %error, "a background integrity check found a damaged snapshot");
        self.inbox.push(Event::SnapshotDamaged {
            group,
            last: newest.last,
        });
        self.request_checkpoint(group).await;
    }

    /// Asks the leader for a checkpoint. An idle follower would otherwise keep its damaged snapshot.
    async fn request_checkpoint(&self, group: GroupId) {
        let Some(name) = self
            .cluster
            .directory()
            .fsm_of(group)
            .map(|(name, _)| name.to_owned())
        else {
            return;
        };
        let deadline = Instant::now() + CHECKPOINT_TIMEOUT;
        if let Err(error) = self
            .checkpoints
            .take(name, TakeSnapshot::default(), false, deadline)
            .await
        {
            warn!(target: LOG_TARGET, %group, %error, "no checkpoint has replaced the damaged snapshot yet");
        }
    }

    async fn newest(&self, group: GroupId) -> Option<SnapshotRef> {
        self.inbox.status(group).await?.snapshot
    }
}
