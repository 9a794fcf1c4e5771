//! Serves data for backups, and takes scheduled backups.

pub(super) mod inventory;
pub(super) mod runner;
pub(super) mod schedule;
mod scratch;
mod source;
pub(super) mod states;
