//! What this node tells the leader of group 0 about its load, its capacity and its moves.
//!
//! That leader uses the reports to decide *moves*: relocations of replicas between nodes. The *cluster directory* is
//! the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_driver::directory::Fsms;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::placement::{Capacity, LOAD_BYTES, NodeReport, Space};
use coracle_proto::GroupId;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::Transfers;
use crate::server::cluster::ClusterView;
use crate::server::cluster::workers::Subscriber;
use crate::server::components::Components;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::settings::Settings;

/// The number of row bytes that count as one byte of memory load, since disk space is more plentiful.
const ROW_BYTES_PER_MEMORY: u64 = 8;

/// The divisor that gives the share of guest memory reserved for the growth of existing replicas.
const MEMORY_RESERVE_PARTS: u64 = 16;

const DISK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct LoadReporter {
    cluster: Arc<ClusterView>,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    /// Whether an operator drained the node. A stopping node also drains, but keeps its replicas.
    is_drained: AtomicBool,
    artifacts: Arc<ArtifactStore>,
    transfers: Arc<Transfers>,
    /// Measured in the background, so that a disk that hangs does not delay a report.
    free_disk: AtomicU64,
    /// The space requirements of replicas larger than [`Space::SMALL_REPLICA`].
    needs: Mutex<BTreeMap<GroupId, Space>>,
    /// The fsms as of the last report, and those of them that move.
    moving: Mutex<(Fsms, BTreeSet<GroupId>)>,
}

impl LoadReporter {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
            is_drained: AtomicBool::new(false),
            artifacts: Arc::clone(&parts.artifacts),
            transfers: Arc::clone(&parts.transfers),
            free_disk: AtomicU64::new(free_disk(&parts.artifacts)),
            needs: Mutex::default(),
            moving: Mutex::default(),
        })
    }

    pub(crate) fn set_drained(&self, on: bool) {
        self.is_drained.store(on, Ordering::Relaxed);
    }

    pub(crate) fn report(&self) -> NodeReport {
        let stuck = self.cluster.workers.stuck();
        let starved = stuck
            .iter()
            .filter(|status| matches!(status.state, WorkerState::WaitingForRoom { .. }));
        let starved = BTreeSet::from_iter(starved.map(|status| status.group));
        let needs = Vec::from_iter(self.needs().clone());
        let sizes = needs.iter().map(|(group, need)| {
            (
                *group,
                need.memory + (need.disk - need.memory) / ROW_BYTES_PER_MEMORY,
            )
        });
        NodeReport {
            zone: self.settings.file.zone.clone(),
            commit_zones: self.settings.get().raft.commit_zones as usize,
            is_drained: self.is_drained.load(Ordering::Relaxed),
            is_unfit: !starved.is_empty()
                || self.eligibility.is_unwilling()
                || !self.cluster.contact.is_recent(),
            sizes: sizes.filter(|(_, bytes)| *bytes >= LOAD_BYTES).collect(),
            stuck: stuck.iter().map(|status| status.group).collect(),
            capacity: Some(self.capacity()),
            needs,
            starved,
            progress: self.progress(),
        }
    }

    fn capacity(&self) -> Capacity {
        let (used, limit) = self.artifacts.plugins.engine.memory();
        Capacity {
            free: Space {
                disk: self.free_disk.load(Ordering::Relaxed),
                memory: limit.saturating_sub(used),
            },
            reserve: Space {
                disk: self.artifacts.room.low_water_bytes,
                memory: limit / MEMORY_RESERVE_PARTS,
            },
        }
    }

    /// Returns a counter for each moving fsm, which increases while the move makes progress on this node.
    fn progress(&self) -> Vec<(GroupId, u64)> {
        let mut guard = self.moving.lock().unwrap_or_else(PoisonError::into_inner);
        let ((before, moving), directory) = (&mut *guard, self.cluster.directory());
        moving.extend(directory.fsms.changed(before));
        moving.retain(|group| {
            directory
                .fsm_of(*group)
                .is_some_and(|(_, fsm)| fsm.is_moving())
        });
        before.clone_from(&directory.fsms);
        let counters = moving.iter().filter_map(|group| {
            let (_, fsm) = directory.fsm_of(*group)?;
            let applied = self
                .cluster
                .workers
                .get(*group)
                .map_or(0, |status| status.applied);
            // Applied entries count as progress only on an incoming replica, or on one that has not reached the latest
            // membership change. Otherwise ordinary commands would hide a stalled move.
            let applied = match fsm.coming().contains(&self.cluster.node) {
                true => applied,
                false if applied < fsm.members.as_ref()?.index => applied,
                false => 0,
            };
            Some((
                *group,
                applied.saturating_add(self.transfers.inbound.bytes(*group)),
            ))
        });
        counters.collect()
    }

    /// Measures the free disk for as long as the node runs.
    pub(super) async fn watch_disk(&self) {
        loop {
            sleep(DISK_INTERVAL).await;
            let artifacts = Arc::clone(&self.artifacts);
            if let Ok(bytes) = spawn_blocking(move || free_disk(&artifacts)).await {
                self.free_disk.store(bytes, Ordering::Relaxed);
            }
        }
    }

    /// Consumes worker status updates, which would otherwise accumulate between reports.
    pub(super) fn measure(&self) {
        let mut needs = self.needs();
        for group in self.cluster.workers.take_changed(Subscriber::Load) {
            match self
                .cluster
                .workers
                .get(group)
                .map(|status| need_of(&status))
            {
                // A replica without a running instance reports no memory, so keep its previous requirement.
                Some(need) if need.memory == 0 && needs.contains_key(&group) => None,
                Some(need) if !Space::SMALL_REPLICA.covers(need) => needs.insert(group, need),
                _ => needs.remove(&group),
            };
        }
    }

    fn needs(&self) -> MutexGuard<'_, BTreeMap<GroupId, Space>> {
        self.needs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The memory of a replica while it is awake, and the disk for its rows and a snapshot of that memory.
pub(in crate::server) fn need_of(status: &WorkerStatus) -> Space {
    let memory = match status.memory_bytes {
        0 => status.totals.slept_bytes,
        awake => awake,
    };
    Space {
        disk: memory.saturating_add(status.rows.as_ref().map_or(0, |rows| rows.bytes())),
        memory,
    }
}

/// Returns the free disk space. An error counts as a full disk, as it does for the log.
fn free_disk(artifacts: &ArtifactStore) -> u64 {
    artifacts
        .room
        .disk
        .free_bytes()
        .map_or(0, |free| free.unwrap_or(u64::MAX))
}
