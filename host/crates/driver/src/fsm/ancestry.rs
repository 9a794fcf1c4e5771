//! The ancestry of an image: what is known of the images before it, so that only the pages that have changed since are
//! digested and written.

use std::sync::{Arc, Mutex, MutexGuard};

use coracle_contract::{Generation, Image};

use super::header::ImageSummary;
use super::image_file::PageTree;
use super::lock::locked;
use crate::SnapshotRef;

/// The pages and the file of the last image that was saved. An instance that comes from none of those begins a new one.
#[derive(Debug, Clone, Default)]
pub(super) struct Ancestry(Arc<Mutex<(PageTree, Option<Layer>)>>);

/// A file on which the next one can be laid.
#[derive(Debug)]
pub(super) struct Layer {
    pub(super) snapshot: SnapshotRef,
    pub(super) generation: Generation,
    /// How many layers and pages it has, with those below it.
    pub(super) layers: u32,
    pub(super) pages: u64,
}

impl Ancestry {
    /// The ancestry of an image that was just loaded from this file.
    pub(super) fn loaded(
        snapshot: &SnapshotRef,
        summary: &ImageSummary,
        image: &dyn Image,
    ) -> Self {
        let layer = Layer::of(snapshot, summary, image);
        Self(Arc::new(Mutex::new((PageTree::default(), layer))))
    }

    /// Holds it while the next image is saved.
    pub(super) fn lock(&self) -> MutexGuard<'_, (PageTree, Option<Layer>)> {
        locked(&self.0)
    }
}

impl Layer {
    /// None for an export, whose logical form nobody wants to keep.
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
