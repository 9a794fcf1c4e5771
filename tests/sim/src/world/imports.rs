//! Simulates users who export snapshots and restore them later.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_driver::fsm::SnapshotHeader;
use coracle_driver::payload::Body;
use coracle_driver::task::WaiterId;
use coracle_driver::{Event, SnapshotStore};
use coracle_log::SnapshotFiles;
use coracle_proto::{GroupId, Index, NodeId};

use super::World;
use super::waiters::Purpose;

/// The maximum number of exported snapshots that are kept.
const MAX_IMAGES: usize = 8;

/// The share of nodes that have an image before its restore is requested. The others must wait for the image.
const PRESENT_PER_MILLE: u64 = 700;

/// The exported snapshots and the pending restores.
#[derive(Debug, Default)]
pub(super) struct Imports {
    images: Vec<Image>,
    asked: BTreeSet<WaiterId>,
}

/// A snapshot file outside the cluster.
#[derive(Debug)]
struct Image {
    digest: Digest,
    bytes: Vec<u8>,
}

impl Imports {
    /// Returns whether `waiter` belongs to a restore, and forgets the waiter.
    pub(super) fn is_asked(&mut self, waiter: WaiterId) -> bool {
        self.asked.remove(&waiter)
    }
}

impl World {
    /// Exports the newest snapshot of a group, if it is intact.
    pub(super) fn export(&mut self, node: NodeId, group: GroupId) {
        if self.plan.settings.images {
            // If this node leads, the entry creates a snapshot for the next export.
            let (entry, waiter) = (Body::Export, None);
            self.tell(
                node,
                Event::ProposeHost {
                    group,
                    entry,
                    waiter,
                },
            );
        }
        let files = self.running(node).map(|running| running.snapshots.clone());
        let Some((image, last)) = files.and_then(|files| take(&files, group)) else {
            return;
        };
        let images = &mut self.imports.images;
        let known = images.iter().any(|other| other.digest == image.digest);
        if images.len() < MAX_IMAGES && !known {
            self.invariants.exported(group, image.digest, last);
            self.export_tables(group, image.digest, last);
            self.imports.images.push(image);
            self.count("snapshots exported");
        }
    }

    /// Uploads an exported snapshot to some of the nodes.
    pub(super) fn upload(&mut self, image: u64) -> Option<Digest> {
        let at = image.checked_rem(self.imports.images.len() as u64)?;
        let digest = self.imports.images[at as usize].digest;
        for peer in self.node_ids() {
            if self.random.chance(PRESENT_PER_MILLE) {
                self.bring(peer, at as usize);
            }
        }
        Some(digest)
    }

    /// Restores a snapshot with a single entry, as a cluster without the feature `operations` does.
    pub(super) fn restore(&mut self, node: NodeId, group: GroupId, image: u64) {
        let Some(digest) = self.upload(image) else {
            return;
        };
        let waiter = self.waiter(Purpose::Group(group));
        self.imports.asked.insert(waiter);
        let entry = Body::Restore {
            image: digest,
            fresh: false,
            fills_indexes: false,
        };
        let event = Event::ProposeHost {
            group,
            entry,
            waiter: Some(waiter),
        };
        self.tell(node, event);
    }

    /// Uploads an image to a node. Returns whether the node now has the image.
    pub(super) fn bring_image(&mut self, node: NodeId, digest: Digest) -> bool {
        let mut images = self.imports.images.iter();
        let at = images.position(|image| image.digest == digest);
        at.is_some_and(|at| self.bring(node, at))
    }

    /// Writes an image to a node's disk. The node must detect any disk failure itself, and the upload is then repeated.
    fn bring(&mut self, node: NodeId, at: usize) -> bool {
        let files = self.running(node).map(|running| running.snapshots.clone());
        files.is_some_and(|files| put(&files, &self.imports.images[at]))
    }
}

fn take(files: &SnapshotFiles, group: GroupId) -> Option<(Image, Index)> {
    let (last, digest) = files.newest(group, Index::MAX).ok()??;
    let mut reader = files.open(group, last, &digest).ok()?;
    SnapshotHeader::decode(reader.header())
        .ok()
        .filter(SnapshotHeader::has_state)?;
    let mut bytes = vec![0; reader.file_len() as usize];
    reader.read_raw(0, &mut bytes).ok()?;
    let image = Image { digest, bytes };
    put(files, &image).then_some((image, last.index))
}

/// Stores an image, and returns whether it is present and intact.
fn put(files: &SnapshotFiles, image: &Image) -> bool {
    files.has_image(&image.digest)
        || (files.add_to_image(&image.digest, 0, &image.bytes).is_ok()
            && files.finish_image(&image.digest).is_ok())
}
