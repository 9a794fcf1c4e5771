//! Snapshots that users take away, and what comes of it when they bring them back.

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

/// Snapshots that users keep, at most.
const MAX_IMAGES: usize = 8;

/// So many nodes in a thousand have an image before it is asked for; the others wait for it.
const PRESENT_PER_MILLE: u64 = 700;

/// What users have taken away and want restored.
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
    /// Whether this is the waiter of a restore; told once.
    pub(super) fn is_asked(&mut self, waiter: WaiterId) -> bool {
        self.asked.remove(&waiter)
    }
}

impl World {
    /// A user takes the newest snapshot of a group away, if it is sound.
    pub(super) fn export(&mut self, node: NodeId, group: GroupId) {
        if self.plan.settings.images {
            // The next user finds it, if this node leads.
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

    /// Uploads a snapshot that was taken away to some of the nodes.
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

    /// Brings a node this image. Whether it is there now.
    pub(super) fn bring_image(&mut self, node: NodeId, digest: Digest) -> bool {
        let mut images = self.imports.images.iter();
        let at = images.position(|image| image.digest == digest);
        at.is_some_and(|at| self.bring(node, at))
    }

    /// A disk that fails meanwhile is the node's to notice; it is brought again when it is missed.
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

/// Whether the image is there, and sound.
fn put(files: &SnapshotFiles, image: &Image) -> bool {
    files.has_image(&image.digest)
        || (files.add_to_image(&image.digest, 0, &image.bytes).is_ok()
            && files.finish_image(&image.digest).is_ok())
}
