//! Copies the state and the log since an upgrade to a replica that was added after the upgrade.
//!
//! The copy runs in the background, so the replica serves and votes without waiting for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use coracle_driver::directory::{DirectoryState, Placement, Revision};
use coracle_driver::features::Feature;
use coracle_driver::{LogReader as _, SnapshotStore as _, recording};
use coracle_proto::{GroupId, Index, NodeId};
use coracle_transport::{BulkSource, BytesSource};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::segments::Segment;
use crate::server::artifacts::transfers::{SnapshotSource, Transfers};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::rpc::bulk::Bulk;
use crate::server::rpc::request;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a failed copy doubles up to this limit. The attempts end when the rollback data expires.
///
/// The limit exceeds the time for which a move waits, so that repeated failures do not pass for progress.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(3600);

/// How long a node may take to say whether it has the data.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum payload bytes and entries per segment. A single entry may exceed the byte limit.
const SEGMENT_BYTES: usize = 1 << 20;
const SEGMENT_ENTRIES: u64 = 1 << 16;

/// The largest segment that is accepted.
const MAX_SEGMENT_BYTES: usize = 128 << 20;

/// Fetches the rollback data that this node's replicas lack, for one fsm at a time.
#[derive(Debug)]
pub(crate) struct RollbackCopier {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    artifacts: Arc<ArtifactStore>,
    transfers: Arc<Transfers>,
    inbox: Inbox,
}

impl RollbackCopier {
    pub(crate) fn new(parts: &Components) -> Self {
        Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            artifacts: Arc::clone(&parts.artifacts),
            transfers: Arc::clone(&parts.transfers),
            inbox: parts.inbox.clone(),
        }
    }

    pub(crate) async fn run(self) {
        let mut retries = BTreeMap::<GroupId, (Instant, Duration)>::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let directory = self.cluster.directory();
            let upgrades = directory
                .histories
                .iter()
                .filter(|(_, history)| history.keeps_a_state());
            let upgrades = upgrades
                .filter_map(|(group, _)| Some((*group, movable_upgrade(&directory, *group)?)));
            let missing = BTreeMap::from_iter(
                upgrades.filter(|(group, upgrade)| self.needs_copy(*group, upgrade.index)),
            );
            retries.retain(|group, _| missing.contains_key(group));
            for (group, upgrade) in missing {
                let (due, pause) = retries
                    .entry(group)
                    .or_insert((Instant::now(), POLL_INTERVAL));
                if *due <= Instant::now() {
                    self.copy_from_any(group, upgrade).await;
                    (*due, *pause) = (Instant::now() + *pause, MAX_RETRY_PAUSE.min(*pause * 2));
                }
            }
        }
    }

    /// Whether to fetch the rollback data. A replica that has yet to apply the upgrade may produce it itself.
    fn needs_copy(&self, group: GroupId, upgrade: Index) -> bool {
        applied(&self.cluster, group) >= upgrade
            && self.artifacts.kept.get(group, upgrade).is_none()
            && !self.artifacts.log.low_on_space()
    }

    async fn copy_from_any(&self, group: GroupId, upgrade: &Revision) {
        let members = self
            .cluster
            .directory()
            .fsm_of(group)
            .map(|(_, fsm)| fsm.present())
            .unwrap_or_default();
        for peer in &members.voters | &members.learners {
            if peer != self.cluster.node
                && has_rollback_data(&self.peers, peer, group, upgrade.index).await == Some(true)
            {
                match self.copy(peer, group, upgrade).await {
                    Ok(()) => return info!(%group, from = %peer, "copied the rollback data"),
                    Err(error) => {
                        warn!(%group, from = %peer, %error, "could not copy the rollback data")
                    }
                }
            }
        }
    }

    async fn copy(&self, peer: NodeId, group: GroupId, revision: &Revision) -> anyhow::Result<()> {
        for plugin in [revision.from, revision.to] {
            // The peer may be leaving the cluster with the last copy.
            self.artifacts
                .plugin_file(plugin)
                .await
                .map_err(anyhow::Error::msg)?;
        }
        let (kept, upgrade) = (Arc::clone(&self.artifacts.kept), revision.index);
        let (files, folder) = spawn_blocking(move || kept.scratch()).await??;
        let snapshot = self
            .transfers
            .fetch_rollback_state(peer, group, upgrade, &files)
            .await?;
        let (mut segments, mut first) = (Vec::new(), upgrade);
        // Entries that the local log still has are copied too, so that a compaction in the meantime leaves no gap.
        let mut goal = applied(&self.cluster, group);
        while first <= goal {
            ensure!(
                !self.artifacts.log.low_on_space(),
                "the disk is almost full"
            );
            let wanted = Bulk::RollbackEntries {
                group: group.0,
                upgrade,
                first,
            };
            let recorded = self
                .peers
                .fetch(peer, &wanted)
                .await?
                .read_all(MAX_SEGMENT_BYTES)
                .await?;
            self.transfers.inbound.of(group).add(recorded.len());
            let path = folder.path().to_owned();
            let segment = spawn_blocking(move || {
                let entries = recording::decode(&recorded)?;
                if entries.first().is_none_or(|entry| entry.index != first) {
                    return anyhow::Ok(None);
                }
                let segment = Segment {
                    group,
                    upgrade,
                    first,
                    last: first + entries.len() as u64 - 1,
                };
                segment.write(&path, &recorded)?;
                Ok(Some(segment))
            })
            .await??;
            let Some(segment) = segment else {
                // The peer is behind this node, whose own log may have the rest.
                break;
            };
            first = segment.last + 1;
            segments.push(segment);
            let replica = self
                .cluster
                .workers
                .get(group)
                .context("the replica was removed")?;
            goal = goal.max(replica.snapshot_index);
        }
        let (kept, inbox) = (Arc::clone(&self.artifacts.kept), self.inbox.clone());
        spawn_blocking(move || {
            kept.adopt(group, snapshot, segments, (&files, folder.path()), &inbox)
        })
        .await?
    }
}

/// Returns the upgrade, if any, whose rollback data must be copied to the fsm's new replicas. For an fsm that runs on
/// all nodes, that is necessary only while a node is leaving the cluster.
pub(in crate::server) fn movable_upgrade(
    directory: &DirectoryState,
    group: GroupId,
) -> Option<&Revision> {
    let (history, (_, fsm)) = (directory.histories.get(group)?, directory.fsm_of(group)?);
    let is_leaving = |node: &NodeId| !directory.members.runs_fsms(*node);
    let moves = fsm.placement != Placement::All || fsm.present().voters.iter().any(is_leaving);
    let is_kept = history.kept?.released.is_none();
    history
        .upgrade()
        .filter(|_| is_kept && moves && !fsm.retiring)
}

/// Whether another node can give the rollback data of an upgrade; none if the node is connected and does not answer.
pub(in crate::server) async fn has_rollback_data(
    peers: &Peers,
    node: NodeId,
    group: GroupId,
    upgrade: Index,
) -> Option<bool> {
    if !peers
        .introduction(node)
        .is_some_and(|hello| hello.features.contains(Feature::Progress.name()))
    {
        return Some(false);
    }
    let answer = peers
        .request(
            node,
            request::Keeps { group, upgrade },
            Instant::now() + REQUEST_TIMEOUT,
        )
        .await;
    Some(answer.ok()?.is_some())
}

/// Serves [`Bulk::RollbackState`]. Blocks on the disk.
pub(in crate::server) fn serve_state(
    parts: &Components,
    group: GroupId,
    upgrade: Index,
) -> anyhow::Result<Box<dyn BulkSource>> {
    let kept = &parts.artifacts.kept;
    let snapshot = kept
        .get(group, upgrade)
        .context("this node has no rollback data")?;
    // Verify the data in the background. A replica move would otherwise wait for a damaged copy, which the receiver
    // rejects again and again.
    let (checked, inbox) = (Arc::clone(kept), parts.inbox.clone());
    spawn_blocking(move || checked.remove_damaged(group, &inbox));
    let reader = kept.files.open(group, snapshot.last, &snapshot.digest)?;
    Ok(Box::new(SnapshotSource::new(
        reader,
        snapshot.last,
        snapshot.digest,
    )))
}

/// Serves [`Bulk::RollbackEntries`] with applied entries only, because later ones may be overwritten. Blocks.
pub(in crate::server) fn serve_entries(
    parts: &Components,
    group: GroupId,
    upgrade: Index,
    first: Index,
) -> anyhow::Result<Box<dyn BulkSource>> {
    let kept = &parts.artifacts.kept;
    kept.get(group, upgrade)
        .context("this node has no rollback data")?;
    let through = applied(&parts.cluster, group).min(first.saturating_add(SEGMENT_ENTRIES));
    let entries = match first <= through {
        true => kept.entries(group, first, through, SEGMENT_BYTES)?,
        false => Vec::new(),
    };
    Ok(Box::new(BytesSource::new(
        recording::encode(&entries).into(),
    )))
}

fn applied(cluster: &ClusterView, group: GroupId) -> Index {
    cluster
        .workers
        .get(group)
        .map_or(0, |status| status.applied)
}
