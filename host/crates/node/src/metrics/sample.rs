//! The node state that is collected for each metrics scrape.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use coracle_client::{AvailabilityList, FsmLinks};
use coracle_driver::GroupStatus;
use coracle_driver::fsm::WorkerStatus;
use coracle_driver::rollback::probations::AutomaticRollback;
use coracle_driver::shares::Totals;
use coracle_proto::GroupId;
use coracle_transport::{PeerStats, Stats};

use crate::server::row_store::ROWS;

/// The state of a node at one moment.
#[derive(Debug, Default)]
pub(crate) struct NodeSample {
    /// Groups that are shown, by name.
    pub(crate) groups: Vec<GroupSample>,
    /// The fsms that have series of their own, also those that run elsewhere.
    pub(crate) named: Vec<(String, GroupId)>,
    /// The links of the fsms in `named` that this node leads.
    pub(crate) links: Vec<FsmLinks>,
    /// The availability of all fsms in the cluster.
    pub(crate) availability: AvailabilityList,
    /// The numbers of fsms with stuck or dropped work, by kind.
    pub(crate) work_problems: Vec<(&'static str, usize)>,
    /// The usage of each tenant.
    pub(crate) tenants: Vec<(String, Totals)>,
    /// All groups hosted here, also those that are not shown.
    pub(crate) hosted: usize,
    /// The number of quiesced groups.
    pub(crate) quiet: usize,
    /// Other nodes.
    pub(crate) peers: Vec<PeerSample>,
    /// Counters of the transport.
    pub(crate) transport: Stats,
    /// The expiry time of each certificate, in seconds since the Unix epoch.
    pub(crate) certificates: Vec<(&'static str, i64)>,
    /// The disk.
    pub(crate) store: StoreSample,
    /// The used guest memory and its limit.
    pub(crate) guest_memory: (u64, u64),
    /// Whether the node has failed and stops.
    pub(crate) failed: bool,
    /// Requests that wait for an answer of the node's core.
    pub(crate) waiting: usize,
}

/// The state of one group.
#[derive(Debug)]
pub(crate) struct GroupSample {
    /// The fsm's name, or `_system` for group 0.
    pub(crate) fsm: String,
    /// The consensus status.
    pub(crate) status: GroupStatus,
    /// The number of further voter failures that the group tolerates, if this node leads it.
    pub(crate) tolerance: u64,
    /// The worker's status.
    pub(crate) worker: Option<std::sync::Arc<WorkerStatus>>,
    /// The name of the local replica's state.
    pub(crate) state: String,
    /// Whether this node has found that an export would be refused.
    pub(crate) is_unexportable: bool,
    /// The resources needed to save and restore the state at the last check.
    pub(crate) needs: Option<coracle_driver::fsm::RequiredLimits>,
    /// The result of the automatic rollback, if the last probation failed.
    pub(crate) rollback: Option<AutomaticRollback>,
    /// Name, version and digest of its plugin.
    pub(crate) plugin: Option<(String, String, String)>,
}

/// Another node.
#[derive(Debug)]
pub(crate) struct PeerSample {
    pub(crate) node: u64,
    pub(crate) connected: bool,
    /// The traffic statistics of the peer's connections.
    pub(crate) stats: PeerStats,
}

/// Sizes on the disk.
#[derive(Debug, Default)]
pub(crate) struct StoreSample {
    /// Bytes of the log's file.
    pub(crate) log: u64,
    /// Bytes of the files that tables use now.
    pub(crate) rows: u64,
    /// Bytes of snapshot files.
    pub(crate) snapshots: u64,
    /// Bytes of plugins.
    pub(crate) plugins: u64,
    /// The free disk space, in bytes.
    pub(crate) free: u64,
    /// The disk's size.
    pub(crate) total: u64,
}

impl StoreSample {
    /// Measures a data directory by visiting every file. Blocks.
    pub(crate) fn measure(folder: &Path) -> Self {
        let volumes = coracle_log::Volumes::of_log_and_states(folder);
        let space = volumes
            .fullest()
            .ok()
            .and_then(|(_, volume)| rustix::fs::statvfs(volume).ok());
        let blocks = |count: u64, size: u64| count.saturating_mul(size);
        let mut counted = BTreeSet::new();
        let mut bytes = |name| folder_bytes(&folder.join(name), &mut counted);
        Self {
            log: bytes("log"),
            rows: bytes(ROWS),
            snapshots: bytes("snapshots"),
            plugins: bytes("plugins"),
            free: space
                .as_ref()
                .map_or(0, |space| blocks(space.f_bavail, space.f_frsize)),
            total: space
                .as_ref()
                .map_or(0, |space| blocks(space.f_blocks, space.f_frsize)),
        }
    }
}

/// Returns the recursive size of a directory. Ignores concurrently deleted files, and hard links to `counted` inodes.
fn folder_bytes(folder: &Path, counted: &mut BTreeSet<(u64, u64)>) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else {
        return 0;
    };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(data) if data.is_dir() => folder_bytes(&entry.path(), counted),
        Ok(data) if data.nlink() > 1 && !counted.insert((data.dev(), data.ino())) => 0,
        Ok(data) => data.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_that_a_snapshot_links_counts_once() {
        let data = tempfile::tempdir().unwrap();
        let at = |name| data.path().join(name);
        fs::create_dir(at("rows")).unwrap();
        fs::create_dir(at("snapshots")).unwrap();
        fs::write(at("rows/0"), [0; 100]).unwrap();
        fs::write(at("snapshots/own"), [0; 7]).unwrap();
        fs::hard_link(at("rows/0"), at("snapshots/0")).unwrap();
        let sizes = StoreSample::measure(data.path());
        assert_eq!((sizes.rows, sizes.snapshots), (100, 7));
    }
}
