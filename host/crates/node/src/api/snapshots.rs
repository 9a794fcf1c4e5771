//! What the HTTP layer asks of a node about snapshots.

use std::sync::Arc;

use bytes::Bytes;
use coracle_client::{
    DigestHex, Removed, Restore, Restored, SnapshotInfo, SnapshotList, UploadReceived, Verification,
};
use tokio::time::Instant;

use super::service::not_served;
use super::{Caller, Future};

/// A snapshot file that is open; its bytes stay even if it is removed meanwhile.
pub trait OpenSnapshot: Send {
    /// What it is.
    fn info(&self) -> &SnapshotInfo;

    /// Fills `buffer` from `offset`. Blocks.
    ///
    /// # Errors
    ///
    /// What is wrong with the file.
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), String>;
}

/// Snapshots of this node, and images brought to it.
#[expect(unused_variables, reason = "what is not served needs no arguments")]
pub trait SnapshotService: Send + Sync {
    /// The snapshots of an fsm that are on this node, oldest first.
    fn snapshots(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<SnapshotList> {
        not_served()
    }

    /// Opens one of them; `None`: the newest.
    fn open_snapshot(
        self: Arc<Self>,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Future<Box<dyn OpenSnapshot>> {
        not_served()
    }

    /// Restores one of them in a fresh instance, and compares; `None`: the newest.
    fn verify_snapshot(
        self: Arc<Self>,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Future<Verification> {
        not_served()
    }

    /// Committed entries of an fsm's log, recorded, as many as are read at once: from this one on, or from the
    /// first that is still there if it is 0. None if there are no more.
    fn entries(self: Arc<Self>, fsm: String, from: u64, deadline: Instant) -> Future<Bytes> {
        not_served()
    }

    /// Adds bytes to an image.
    fn add_to_image(
        self: Arc<Self>,
        caller: Caller,
        image: DigestHex,
        offset: u64,
        part: Bytes,
    ) -> Future<UploadReceived> {
        not_served()
    }

    /// Verifies an image that was brought in full.
    fn finish_image(self: Arc<Self>, caller: Caller, image: DigestHex) -> Future<UploadReceived> {
        not_served()
    }

    /// Restores an fsm from an image; answers with the entry that did it.
    fn restore(
        self: Arc<Self>,
        fsm: String,
        restore: Restore,
        deadline: Instant,
    ) -> Future<Restored> {
        not_served()
    }

    /// Restores an fsm for a caller whom the history names.
    fn restore_by(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        restore: Restore,
        deadline: Instant,
    ) -> Future<Restored> {
        self.restore(fsm, restore, deadline)
    }

    /// Removes an fsm, unless it has a state.
    fn cancel_restore(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<Removed> {
        not_served()
    }
}
