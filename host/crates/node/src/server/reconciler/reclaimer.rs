//! Replaces the snapshots that still link the table files of deleted rows.
//!
//! Each replica compacts at its own pace, so a follower asks its leader for the checkpoints that it needs.
//!
//! A *checkpoint* is a log entry at which every replica writes a snapshot. A snapshot *links* table files: it has hard
//! links to them instead of copies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::TakeSnapshot;
use coracle_driver::fsm::WorkerState;
use coracle_proto::{GroupId, Index};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::on_disk;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::deploy::checkpoints::Checkpoints;
use crate::server::fsms::Fsms;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::steward::reclaimer";

const INTERVAL: Duration = Duration::from_secs(5);
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_CONCURRENT_CHECKPOINTS: usize = 4;

/// The maximum number of checkpoint attempts after one compaction.
const MAX_ATTEMPTS: u32 = 60;

/// Tells the fsms to compact their tables, and requests checkpoints afterwards.
#[derive(Debug)]
pub(crate) struct Reclaimer {
    cluster: Arc<ClusterView>,
    fsms: Arc<Fsms>,
    artifacts: Arc<ArtifactStore>,
    checkpoints: Arc<Checkpoints>,
    /// The setting `snapshot.keep`.
    keep: u64,
}

/// A compaction whose old files may still be in snapshots.
#[derive(Debug, Clone, Copy)]
struct Pending {
    index: Index,
    attempts: u32,
}

impl Reclaimer {
    pub(crate) fn new(parts: &Components, checkpoints: &Arc<Checkpoints>) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            fsms: Arc::clone(&parts.fsms),
            artifacts: Arc::clone(&parts.artifacts),
            checkpoints: Arc::clone(checkpoints),
            keep: parts.settings.file.snapshot.keep,
        }
    }

    pub(crate) async fn run(self) {
        let mut pending = BTreeMap::new();
        loop {
            sleep(INTERVAL).await;
            for (group, index) in self.fsms.reclaim() {
                pending.insert(group, Pending { index, attempts: 0 });
            }
            pending = stream::iter(pending)
                .map(|(group, compaction)| self.replace_snapshot(group, compaction))
                .buffer_unordered(MAX_CONCURRENT_CHECKPOINTS)
                .filter_map(std::future::ready)
                .collect()
                .await;
        }
    }

    /// Requests a checkpoint if necessary. Returns the compaction if its snapshots must be examined again.
    async fn replace_snapshot(
        &self,
        group: GroupId,
        mut compaction: Pending,
    ) -> Option<(GroupId, Pending)> {
        let name = self.cluster.directory().fsm_of(group)?.0.to_owned();
        let is_running = self.cluster.workers.get(group)?.state == WorkerState::Running;
        let files = self.artifacts.files.clone();
        let snapshots = on_disk(move || files.list(group)).await.unwrap_or_default();
        let newer = snapshots
            .iter()
            .filter(|snapshot| snapshot.last.index > compaction.index)
            .count();
        // Once `keep` newer snapshots exist, all snapshots from before the compaction have been deleted.
        if newer as u64 >= self.keep || compaction.attempts == MAX_ATTEMPTS {
            return None;
        }
        if is_running {
            compaction.attempts += 1;
            let deadline = Instant::now() + CHECKPOINT_TIMEOUT;
            if let Err(error) = self
                .checkpoints
                .take(name, TakeSnapshot::default(), false, deadline)
                .await
            {
                debug!(target: LOG_TARGET, %group, ?error, "the checkpoint that frees deleted rows has failed");
            }
        }
        Some((group, compaction))
    }
}
