//! Errors of a recovery.
//!
//! The *survivors* are the nodes that remain in the cluster after `coracle recover`.

use std::path::{Path, PathBuf};

use coracle_driver::{LogError, SnapshotError};
use coracle_proto::{GroupId, Index, NodeId};

use crate::migration::MigrationError;

/// Errors of a recovery.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("expected 1 to {limit} data directories, but got {count}")]
    Count { count: usize, limit: usize },
    #[error("{} does not contain a node's log", path.display())]
    NoLog { path: PathBuf },
    #[error("{context} {}: {source}", path.display())]
    Io {
        context: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{}: {source}", path.display())]
    Log { path: PathBuf, source: LogError },
    #[error("{}: {source}", path.display())]
    Snapshot {
        path: PathBuf,
        source: SnapshotError,
    },
    #[error("{}: {source}", path.display())]
    Migration {
        path: PathBuf,
        source: MigrationError,
    },
    #[error("{} and {} both belong to {node}: one is a copy, so specify only the newer one",
            first.display(), second.display())]
    SameNode {
        node: NodeId,
        first: PathBuf,
        second: PathBuf,
    },
    #[error("{} and {} belong to different clusters: {cluster} and {other}",
            first.display(), second.display())]
    OtherName {
        first: PathBuf,
        second: PathBuf,
        cluster: String,
        other: String,
    },
    #[error("{} and {} belong to different clusters: entry {index} of {group} has the same term but different \
         contents",
            first.display(), second.display())]
    OtherCluster {
        first: PathBuf,
        second: PathBuf,
        group: GroupId,
        index: Index,
    },
    #[error(
        "the data directory of survivor {node} was not given; the given directories belong to {given}"
    )]
    NotGiven { node: NodeId, given: String },
    #[error(
        "{group} cannot be recovered: no data directory has the snapshot that precedes its log ({reason}); add \
         another node's data directory"
    )]
    NoSource { group: GroupId, reason: String },
    #[error("a copy of {} needs {needed} bytes, but {} has only {free} free: choose another location with --copies",
            path.display(), to.display())]
    NoRoom {
        path: PathBuf,
        to: PathBuf,
        needed: u64,
        free: u64,
    },
    #[error("{} already exists; copies are never overwritten", path.display())]
    CopyExists { path: PathBuf },
}

/// Wraps an I/O error with its context and path.
pub(super) fn io_error(
    context: &'static str,
    path: &Path,
) -> impl FnOnce(std::io::Error) -> RecoverError {
    let path = path.to_owned();
    move |source| RecoverError::Io {
        context,
        path,
        source,
    }
}

/// Wraps a log error with its path.
pub(super) fn log_error(path: &Path) -> impl FnOnce(LogError) -> RecoverError {
    let path = path.to_owned();
    move |source| RecoverError::Log { path, source }
}

/// Wraps a migration error with its path.
pub(super) fn migration_error(path: &Path) -> impl FnOnce(MigrationError) -> RecoverError {
    let path = path.to_owned();
    move |source| RecoverError::Migration { path, source }
}

/// Wraps a snapshot error with its path.
pub(super) fn snapshot_error(path: &Path) -> impl FnOnce(SnapshotError) -> RecoverError {
    let path = path.to_owned();
    move |source| RecoverError::Snapshot { path, source }
}
