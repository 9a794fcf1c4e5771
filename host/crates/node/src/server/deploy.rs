//! Deployment of fsms: plugins, creation, upgrades, snapshots and restores.

mod analysis;
pub(super) mod cancellation;
pub(super) mod catalog;
pub(super) mod checkpoints;
pub(super) mod creation;
mod declarations;
mod differences;
pub(super) mod group_locks;
pub(super) mod histories;
pub(super) mod lifecycle;
pub(super) mod migrations;
pub(super) mod plans;
pub(super) mod probations;
pub(super) mod replays;
pub(super) mod reservations;
pub(super) mod restore_requests;
pub(super) mod restores;
pub(super) mod retention;
pub(super) mod revisions;
pub(super) mod rollbacks;
pub(super) mod snapshots;
pub(super) mod starts;
pub(super) mod storage_usage;
pub(super) mod trials;
pub(super) mod upgrades;
pub(super) mod verifier;
mod write_pauses;
