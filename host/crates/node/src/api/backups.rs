//! The service interface for backups.
//!
//! The *inventory* is a backup's metadata. States are streamed in chunks called *pieces*. A *cut* is a set of states of
//! fsms that exchange messages. It is *consistent* if restoring the states together neither loses nor duplicates a
//! message.

use std::sync::Arc;

use bytes::Bytes;
use coracle_backup::Inventory;
use coracle_client::{BackupOf, BackupSchedule, BackupStatus, DigestHex, Expected, PluginInfo};
use futures_util::stream::BoxStream;
use tokio::time::Instant;

use super::service::not_served;
use super::{Caller, Future};

/// Provides backup data and manages the backup schedule.
#[expect(unused_variables, reason = "default methods ignore arguments")]
pub trait BackupService: Send + Sync {
    /// Returns a backup's metadata: everything except states and files.
    fn inventory(
        self: Arc<Self>,
        caller: Caller,
        of: BackupOf,
        deadline: Instant,
    ) -> Future<Inventory> {
        not_served()
    }

    /// Streams an fsm's state, including all acknowledged commands. Ends at the deadline, unless files are being
    /// transferred.
    fn pieces(
        self: Arc<Self>,
        fsm: String,
        deadline: Instant,
    ) -> Future<BoxStream<'static, Bytes>> {
        not_served()
    }

    /// The states of linked fsms in pieces, as one consistent cut.
    fn cut(
        self: Arc<Self>,
        fsms: Vec<String>,
        deadline: Instant,
    ) -> Future<BoxStream<'static, Bytes>> {
        not_served()
    }

    /// Records a plugin's signer on an admin's authority, without a signature.
    fn restore_signer(
        self: Arc<Self>,
        caller: Caller,
        plugin: DigestHex,
        signer: [u8; 32],
        deadline: Instant,
    ) -> Future<PluginInfo> {
        not_served()
    }

    /// The schedule and its last runs.
    fn backup_status(self: Arc<Self>) -> Future<BackupStatus> {
        not_served()
    }

    /// Sets the schedule.
    fn set_schedule(
        self: Arc<Self>,
        schedule: BackupSchedule,
        deadline: Instant,
    ) -> Future<BackupStatus> {
        not_served()
    }

    /// Ends the schedule.
    fn end_schedule(self: Arc<Self>, deadline: Instant) -> Future<BackupStatus> {
        not_served()
    }

    /// Sets or ends the schedule, if the setting has the `expected` value.
    fn replace_schedule_if(
        self: Arc<Self>,
        schedule: Option<BackupSchedule>,
        expected: Expected,
        deadline: Instant,
    ) -> Future<BackupStatus> {
        not_served()
    }

    /// Starts a scheduled backup now.
    fn run_schedule(self: Arc<Self>, deadline: Instant) -> Future<BackupStatus> {
        not_served()
    }
}

/// Stands in for a service that serves no backups.
pub(super) struct NoBackups;

impl BackupService for NoBackups {}
