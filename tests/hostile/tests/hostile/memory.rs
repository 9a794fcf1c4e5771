//! Measures the memory usage of the nodes.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use coracle_it::Cluster;

pub(crate) const MIB: u64 = 1 << 20;

/// The processes of the nodes, and how much memory each had.
pub(crate) struct Memory(Vec<u64>);

impl Memory {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        for node in cluster.ids() {
            // Reset the peak usage counter.
            let process = cluster.process_id(node).expect("it runs");
            let _denied = std::fs::write(format!("/proc/{process}/clear_refs"), "5");
        }
        Self(
            cluster
                .ids()
                .iter()
                .map(|node| held(cluster, *node))
                .collect(),
        )
    }

    /// Returns the highest memory usage of any node since the counters were reset.
    pub(crate) fn peak(cluster: &Cluster) -> u64 {
        let nodes = cluster.ids();
        let peaks = nodes.iter().map(|node| bytes(cluster, *node, "VmHWM:"));
        peaks.max().unwrap_or(0)
    }

    /// Checks that each node uses at most `more` bytes above its baseline.
    pub(crate) fn is_back(&self, cluster: &Cluster, more: u64) -> Result<(), String> {
        for (node, before) in cluster.ids().into_iter().zip(&self.0) {
            let now = held(cluster, node);
            if now > before + more {
                return Err(format!(
                    "n{node} had {} MiB and has {}",
                    before / MIB,
                    now / MIB
                ));
            }
        }
        Ok(())
    }
}

/// The memory of a node, with the pages of its images. Those are in a file, and may be mapped nowhere.
fn held(cluster: &Cluster, node: u64) -> u64 {
    let process = cluster.process_id(node).expect("it runs");
    let files = std::fs::read_dir(format!("/proc/{process}/fd")).expect("the files of a child");
    let is_arena = |file: &PathBuf| {
        std::fs::read_link(file)
            .is_ok_and(|target| target.to_string_lossy().contains("coracle-images"))
    };
    let arena = files
        .filter_map(|entry| Some(entry.ok()?.path()))
        .find(is_arena);
    let blocks = arena
        .and_then(|path| path.metadata().ok())
        .expect("an arena")
        .blocks();
    bytes(cluster, node, "VmRSS:") + 512 * blocks
}

/// What the operating system says of a node's memory.
///
/// # Panics
/// If the node has ended.
fn bytes(cluster: &Cluster, node: u64, what: &str) -> u64 {
    let process = cluster.process_id(node).expect("it runs");
    let status = std::fs::read_to_string(format!("/proc/{process}/status"));
    let status = status.expect("the status of a child");
    let line = status.lines().find_map(|line| line.strip_prefix(what));
    let line = line.unwrap_or_else(|| panic!("n{node} has ended"));
    let kilobytes = line.trim().trim_end_matches(" kB").parse::<u64>();
    kilobytes.expect("a number") << 10
}
