//! The service interface for snapshots.
//!
//! Here, an *image* is a snapshot file that a user has uploaded for a restore.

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
    /// Returns the snapshot's metadata.
    fn info(&self) -> &SnapshotInfo;

    /// Fills `buffer` from `offset`. Blocks.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read.
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), String>;
}

/// Serves this node's snapshots and uploaded images.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait SnapshotService: Send + Sync {
    /// The snapshots of an fsm that are on this node, oldest first.
    fn snapshots(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<SnapshotList> {
        not_served()
    }

    /// Opens the snapshot at `index`, or the newest one.
    fn open_snapshot(
        self: Arc<Self>,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Future<Box<dyn OpenSnapshot>> {
        not_served()
    }

    /// Restores the snapshot at `index`, or the newest one, in a fresh instance and compares the result.
    fn verify_snapshot(
        self: Arc<Self>,
        fsm: String,
        index: Option<u64>,
        deadline: Instant,
    ) -> Future<Verification> {
        not_served()
    }

    /// Returns a recording of one batch of committed entries, starting at `from`, or at the oldest entry if `from` is
    /// 0. The recording has no entries at the end of the log.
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

    /// Verifies a fully uploaded image.
    fn finish_image(self: Arc<Self>, image: DigestHex) -> Future<UploadReceived> {
        not_served()
    }

    /// Verifies an image that `caller` has fully uploaded.
    fn finish_image_by(
        self: Arc<Self>,
        caller: Caller,
        image: DigestHex,
    ) -> Future<UploadReceived> {
        self.finish_image(image)
    }

    /// Restores an fsm from an image, and returns the log entry of the restore.
    fn restore(
        self: Arc<Self>,
        fsm: String,
        restore: Restore,
        deadline: Instant,
    ) -> Future<Restored> {
        not_served()
    }

    /// Restores an fsm, recording `caller` in its history.
    fn restore_by(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        restore: Restore,
        deadline: Instant,
    ) -> Future<Restored> {
        self.restore(fsm, restore, deadline)
    }

    /// Like [`restore_by`](Self::restore_by), but fails unless the fsm has the group id `group`.
    fn restore_group(
        self: Arc<Self>,
        caller: Caller,
        fsm: String,
        group: u64,
        restore: Restore,
        deadline: Instant,
    ) -> Future<Restored> {
        not_served()
    }

    /// Removes an fsm, unless it has a state.
    fn cancel_restore(self: Arc<Self>, fsm: String, deadline: Instant) -> Future<Removed> {
        not_served()
    }
}
