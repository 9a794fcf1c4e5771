//! Errors of a recovery.

use std::path::{Path, PathBuf};

use coracle_driver::{LogError, SnapshotError};
use coracle_proto::{GroupId, Index, NodeId};

use crate::migration::MigrationError;

/// Errors of a recovery.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("{count} data folders, want 1 to {limit}")]
    Count { count: usize, limit: usize },
    #[error("{} holds no log of a node", path.display())]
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
    #[error("{} and {} are both of {node}: one of them is a copy, give only the newer one",
            first.display(), second.display())]
    SameNode {
        node: NodeId,
        first: PathBuf,
        second: PathBuf,
    },
    #[error("{} and {} are of different clusters: {cluster} and {other}",
            first.display(), second.display())]
    OtherName {
        first: PathBuf,
        second: PathBuf,
        cluster: String,
        other: String,
    },
    #[error("{} and {} are of different clusters: {group} has another entry {index} of the same term",
            first.display(), second.display())]
    OtherCluster {
        first: PathBuf,
        second: PathBuf,
        group: GroupId,
        index: Index,
    },
    #[error("the folder of survivor {node} was not given; given are those of {given}")]
    NotGiven { node: NodeId, given: String },
    #[error(
        "{group} cannot be recovered: no folder has the snapshot its log stands on ({reason}); \
             give another node's folder as well"
    )]
    NoSource { group: GroupId, reason: String },
    #[error("a copy of {} needs {needed} bytes, {} has {free} free: name another place with --copies",
            path.display(), to.display())]
    NoRoom {
        path: PathBuf,
        to: PathBuf,
        needed: u64,
        free: u64,
    },
    #[error("{} exists already; copies are never overwritten", path.display())]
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
