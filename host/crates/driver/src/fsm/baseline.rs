//! Tracks the last saved image, so that the next save hashes and writes only the changed pages.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A *layer* is a snapshot file that may hold
//! only the changes since the file below it.

use std::sync::{Arc, Mutex, MutexGuard};

use coracle_contract::{Generation, Image};

use super::header::ImageSummary;
use super::image_file::PageTree;
use super::lock::locked;
use crate::SnapshotRef;

/// The page digests and file of the last saved image. An instance that does not descend from that image needs a new
/// baseline.
#[derive(Debug, Clone, Default)]
pub(super) struct ImageBaseline(Arc<Mutex<(PageTree, Option<Layer>)>>);

/// A snapshot file on which an incremental snapshot can build.
#[derive(Debug)]
pub(super) struct Layer {
    pub(super) snapshot: SnapshotRef,
    pub(super) generation: Generation,
    /// The number of layers. This count and `pages` include the lower layers.
    pub(super) layers: u32,
    pub(super) pages: u64,
}

impl ImageBaseline {
    /// Returns the baseline for an `image` that was just loaded from `snapshot`.
    pub(super) fn loaded(
        snapshot: &SnapshotRef,
        summary: &ImageSummary,
        image: &dyn Image,
    ) -> Self {
        let layer = Layer::of(snapshot, summary, image);
        Self(Arc::new(Mutex::new((PageTree::default(), layer))))
    }

    /// Locks the baseline while the next image is saved.
    pub(super) fn lock(&self) -> MutexGuard<'_, (PageTree, Option<Layer>)> {
        locked(&self.0)
    }
}

impl Layer {
    /// Describes a file as a layer. Returns `None` for an export: building on that file would keep its additional,
    /// serialized copy of the state on disk.
    pub(super) fn of(
        snapshot: &SnapshotRef,
        summary: &ImageSummary,
        image: &dyn Image,
    ) -> Option<Self> {
        (!summary.has_state).then(|| Self {
            snapshot: snapshot.clone(),
            generation: image.generation(),
            layers: summary.layers,
            pages: summary.pages,
        })
    }
}
