//! Fetches plugins, images, snapshots and the certificate authority's key from other nodes.

use std::ops::RangeInclusive;

use coracle_contract::{Digest, Machines};
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::steward::Fetch;
use coracle_driver::task::Task;
use coracle_driver::{Event, SnapshotRef, SnapshotStore};
use coracle_log::SnapshotFiles;
use coracle_proto::{GroupId, Index, NodeId};

use super::World;

/// Bytes copied at once.
const CHUNK_BYTES: usize = 4 << 10;

impl World {
    /// Fetches an item from the first node in `from` that has it. Returns whether `node` now has the item.
    pub(super) fn fetch(&mut self, node: NodeId, what: Fetch, from: &[NodeId]) -> bool {
        let mut from = from.to_vec();
        from.retain(|peer| self.reaches(node, *peer));
        match what {
            Fetch::Plugin { group, plugin } => {
                let has = |peer: &NodeId| self.processes[peer].plugins.has(&plugin);
                if !from.iter().any(has) {
                    return false;
                }
                self.count("plugins fetched");
                self.store(node, plugin);
                self.push(node, group, Task::Retry);
                true
            }
            Fetch::Image { group, image } => {
                let fetched = self.fetch_image(node, image, &from);
                if fetched {
                    self.count("images fetched");
                    self.push(node, group, Task::Retry);
                }
                fetched
            }
            Fetch::Snapshot { group, at_least } => {
                self.count("workers without snapshot");
                let snapshot = self.fetch_snapshot(node, group, at_least, &from);
                let fetched = snapshot.is_some();
                if let Some((snapshot, last_skipped)) = snapshot {
                    self.count("snapshots fetched");
                    from.iter().for_each(|peer| self.may_give(*peer, group));
                    self.tell(
                        node,
                        Event::SnapshotFetched {
                            group,
                            snapshot,
                            last_skipped,
                        },
                    );
                }
                fetched
            }
            Fetch::AuthorityKey => {
                let gives = |peer: &NodeId| {
                    let process = &self.processes[peer];
                    let directory = process
                        .running
                        .as_ref()
                        .map(|running| running.directory.state());
                    let directory = directory.filter(|_| process.authority);
                    directory.is_some_and(|directory| {
                        let known = directory.members.nodes.get(&node);
                        known.is_some_and(|member| member.role.votes() && !member.leaving)
                    })
                };
                let given = from.iter().any(gives);
                if let Some(process) = self.processes.get_mut(&node) {
                    process.authority |= given;
                }
                given
            }
        }
    }

    fn fetch_image(&mut self, node: NodeId, image: Digest, from: &[NodeId]) -> bool {
        let has = |peer: &NodeId| {
            let running = self.processes[peer].running.as_ref();
            running.is_some_and(|running| running.snapshots.has_image(&image))
        };
        let known = from.iter().any(has);
        if let Some(running) = self.running(node) {
            // A missing or corrupt copy is replaced below, and the reconciler retries after a disk error.
            let _verified = running.snapshots.verify_or_remove_image(&image);
        }
        // The user who requested the restore still has the image, and uploads it again if no node has it.
        (known || self.random.chance(500)) && self.bring_image(node, image)
    }

    /// Fetches a peer's newest snapshot, if it is at least as recent as the missing one. Also returns the last entry
    /// that the snapshot skips.
    fn fetch_snapshot(
        &self,
        node: NodeId,
        group: GroupId,
        at_least: u64,
        from: &[NodeId],
    ) -> Option<(SnapshotRef, Index)> {
        let here = &self.processes.get(&node)?.running.as_ref()?.snapshots;
        let peers = from.iter().filter_map(|peer| self.processes.get(peer));
        let mut running = peers.filter_map(|peer| peer.running.as_ref());
        running.find_map(|there| {
            // As on a real node, a snapshot may still be discarded until the peer's worker has reached it.
            let reached = there
                .workers
                .get(&group)?
                .status()
                .repairs_replicas_through();
            copy(&there.snapshots, here, group, at_least..=reached)
        })
    }
}

fn copy(
    there: &SnapshotFiles,
    here: &SnapshotFiles,
    group: GroupId,
    wanted: RangeInclusive<Index>,
) -> Option<(SnapshotRef, Index)> {
    let (last, digest) = there.newest(group, *wanted.end()).ok()??;
    if !wanted.contains(&last.index) {
        return None;
    }
    let mut reader = there.open(group, last, &digest).ok()?;
    let mut receiver = here.receive(group).ok()?;
    let mut offset = 0;
    while offset < reader.file_len() {
        let left = reader.file_len() - offset;
        let mut chunk = vec![0; left.min(CHUNK_BYTES as u64) as usize];
        reader.read_raw(offset, &mut chunk).ok()?;
        receiver.write(&chunk).ok()?;
        offset += chunk.len() as u64;
    }
    let (digest, header) = receiver.finish(Some((last, digest))).ok()?;
    let header = SnapshotHeader::decode(&header).ok()?;
    Some((header.reference(digest), header.last_skipped()))
}
