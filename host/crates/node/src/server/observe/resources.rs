//! The disk, memory and CPU usage of each node.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use coracle_proto::GroupId;
use futures_util::StreamExt as _;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::survey::Survey;
use crate::api::observe::{DiskUse, NodeList, NodeRow, Resources};
use crate::metrics::StoreSample;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::peers::Peers;
use crate::server::rpc::{Failure, request};
use crate::server::settings::Settings;

/// How long directory sizes are cached. Measuring them visits every file.
const DISK_CACHE_TTL: Duration = Duration::from_secs(10);

/// The timeout after which a report omits disk usage, so that the rest arrives in time.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct ResourceMonitor {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    eligibility: Arc<LeaderEligibility>,
    settings: Arc<Settings>,
    survey: Survey,
    started: Instant,
    disk: Arc<Mutex<Option<(Instant, DiskUse)>>>,
}

impl ResourceMonitor {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            eligibility: Arc::clone(&parts.eligibility),
            settings: Arc::clone(&parts.settings),
            survey: Survey::new(parts),
            started: Instant::now(),
            disk: Arc::default(),
        })
    }

    /// Returns the resources of all nodes. Works without a leader.
    pub(crate) async fn nodes(&self, deadline: Instant) -> Result<NodeList, Failure> {
        let others = self.survey.broadcast(&request::Resources, deadline);
        let (mut all, own): (BTreeMap<_, Option<Resources>>, _) =
            tokio::join!(others.collect(), self.read_here());
        all.insert(self.cluster.node, Some(own));
        let nodes = all.into_iter().map(|(node, resources)| NodeRow {
            node: node.0,
            zone: match node == self.cluster.node {
                true => self.settings.file.zone.clone(),
                false => self.peers.introduction(node).and_then(|peer| peer.zone),
            },
            resources,
        });
        Ok(NodeList {
            nodes: nodes.collect(),
        })
    }

    pub(crate) async fn read_here(&self) -> Resources {
        let disk = timeout(DISK_TIMEOUT, self.disk()).await.ok().flatten();
        let directory = self.cluster.directory();
        let groups = || directory.fsms.values().map(|fsm| fsm.group);
        let workers = groups().filter_map(|group| self.cluster.workers.get(group));
        let led =
            groups().filter(|group| self.cluster.leaders.get(*group) == Some(self.cluster.node));
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
        Resources {
            disk,
            memory_bytes: coracle_os::usage().memory_bytes,
            memory_limit_bytes: coracle_os::memory_limit(),
            fsm_memory_bytes: workers.map(|status| status.memory_bytes).sum(),
            processors: available_parallelism().map_or(1, NonZero::get),
            cpu_seconds: cpu.unwrap_or_default().as_secs_f64(),
            uptime_seconds: self.started.elapsed().as_secs_f64(),
            leads: led.count(),
            directory_index: self
                .cluster
                .workers
                .get(GroupId::SYSTEM)
                .map_or(0, |status| status.applied),
            draining: self.eligibility.is_draining(),
            unfit: self.eligibility.reasons(),
        }
    }

    /// Returns the disk usage. The measuring thread owns the lock, so a hung disk blocks only one thread.
    async fn disk(&self) -> Option<DiskUse> {
        let mut last = Arc::clone(&self.disk).lock_owned().await;
        let folder = self.settings.file.data_dir.clone();
        let measured = spawn_blocking(move || {
            last.take_if(|(at, _)| at.elapsed() > DISK_CACHE_TTL);
            let kept = last.get_or_insert_with(|| (Instant::now(), measure(&folder)));
            kept.1
        });
        // A total size of zero means that the operating system reported nothing.
        measured.await.ok().filter(|disk| disk.total_bytes > 0)
    }
}

fn measure(folder: &Path) -> DiskUse {
    let sizes = StoreSample::measure(folder);
    DiskUse {
        total_bytes: sizes.total,
        free_bytes: sizes.free,
        log_bytes: sizes.log,
        snapshot_bytes: sizes.snapshots,
        row_bytes: sizes.rows,
        plugin_bytes: sizes.plugins,
    }
}
