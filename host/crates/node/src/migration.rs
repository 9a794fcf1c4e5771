//! Migrates data written by release 461fb13 to the current formats.
//!
//! That release used log format 2, and encoded limits, idempotency records and the directory differently, under version
//! numbers that have since been reused. Only this module reads those encodings. `open` rewrites a data directory once,
//! and `saved.rs` converts a saved snapshot on every read.
//!
//! Nodes migrate independently, with snapshots at different indexes. Each entry must therefore convert to the same
//! bytes on every node and keep its original effect. Engine epoch 1 ensures the latter for fsms, and `directory.rs` for
//! the cluster directory.
//!
//! 461fb13 is Coracle's first release, which is named by its commit. An *engine epoch* is a version of the rules for
//! running plugins.

mod directory;
mod encoding;
mod folder;
mod rewrite;
#[doc(hidden)]
pub mod saved;
#[cfg(test)]
mod tests;

#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/migration.rs"]
pub mod fuzzing;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_driver::{Disk, LogError, SnapshotError};
use coracle_log::{LOG_FORMAT, LogFormats, NewerSnapshot, Options};
use coracle_proto::Index;
use tracing::{info, warn};

use crate::server::SNAPSHOTS;

/// The commit id of the old release.
const RELEASE: &str = "461fb13";

/// The log format of the old release.
const OLD_LOG_FORMAT: u32 = 2;

/// An error from migrating a data directory.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error(
        "{file} has format {found}, but this version supports only formats {LOG_FORMAT} and {OLD_LOG_FORMAT}. A \
         newer version of coracle has written the data directory: use that version or a later one. Nothing was \
         changed"
    )]
    NewerLog { file: &'static str, found: u32 },
    #[error(
        "{}: {newer}. A newer version of coracle has written the data directory: use that version or a later one. \
         Nothing was changed", file.display()
    )]
    NewerSnapshot { file: PathBuf, newer: NewerSnapshot },
    #[error(
        "migrating the data directory from release {RELEASE} needs {needed} free bytes, but the disk has {free}. \
         Free some disk space and restart the node. Nothing was changed"
    )]
    NoRoom { needed: u64, free: u64 },
    #[error(
        "cannot migrate the data directory from release {RELEASE}: the snapshot of the cluster directory cannot \
         be read ({reason}). Run all nodes with {RELEASE} once more so that this node fetches a new snapshot, or \
         replace this node. Nothing was changed"
    )]
    NoDirectory { reason: String },
    #[error(
        "cannot migrate the data directory from release {RELEASE}: the node stopped during a membership change \
         (entry {index} of the cluster directory) that this release handles differently. Run all nodes with \
         {RELEASE} once more and stop them with SIGTERM, or replace this node. Nothing was changed"
    )]
    Unsettled { index: Index },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("cannot read or migrate the data directory: {0}")]
    Io(#[from] io::Error),
}

/// The result of a migration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Migrated {
    /// What the old log had lost, if [`Options::accept_loss`] is set.
    pub(crate) loss: Option<String>,
}

/// Prepares a locked data directory for [`coracle_log::Store`]: migrates it from 461fb13 or finishes an interrupted
/// migration. Rejects a directory from a newer release without changing it.
pub(crate) fn open(
    disk: &Arc<dyn Disk>,
    path: &Path,
    options: &Options,
) -> Result<Option<Migrated>, MigrationError> {
    let migrated = migrate(disk, options, true);
    if !matches!(
        migrated,
        Err(MigrationError::NewerLog { .. } | MigrationError::NewerSnapshot { .. })
    ) {
        folder::remove_empty_dirs(path);
    }
    let copy = path.join(folder::COPY);
    let advice = "to downgrade, restore the copies on all nodes together, which loses everything written since \
         the migration; otherwise, you can delete the copy";
    match &migrated {
        Ok(Some(_)) => {
            warn!(copy = %copy.display(), "the data directory was migrated from {RELEASE}, and a copy of the old \
                 one is kept: {advice}");
        }
        Ok(None) if copy.is_dir() => {
            info!(copy = %copy.display(), "a copy of the data directory from release {RELEASE} is kept: {advice}");
        }
        _ => {}
    }
    migrated
}

/// Migrates on an [`Overlay`](coracle_log::Overlay) for read-only inspection, without a backup copy.
pub(crate) fn look(
    overlay: &Arc<dyn Disk>,
    options: &Options,
) -> Result<Option<Migrated>, MigrationError> {
    migrate(overlay, options, false)
}

/// Returns the log's format versions. Fails if the log or a snapshot is newer than this build.
pub(crate) fn check(disk: &Arc<dyn Disk>) -> Result<LogFormats, MigrationError> {
    let formats = LogFormats::of(disk)?;
    for (file, found) in [
        (folder::LOG, formats.table),
        (folder::ANCHOR, formats.anchor),
    ] {
        if let Some(found) = found.filter(|format| ![LOG_FORMAT, OLD_LOG_FORMAT].contains(format)) {
            return Err(MigrationError::NewerLog { file, found });
        }
    }
    // Skip images, because any client can upload one.
    let files = disk.list(Path::new(SNAPSHOTS))?.into_iter();
    for file in files.filter(|file| folder::has_extension(file, "snapshot")) {
        // An unreadable snapshot is handled by its group.
        let opened = disk.open(&file, false).ok();
        if let Some(newer) = opened.and_then(|file| NewerSnapshot::of(&*file)) {
            return Err(MigrationError::NewerSnapshot { file, newer });
        }
    }
    Ok(formats)
}

fn migrate(
    disk: &Arc<dyn Disk>,
    options: &Options,
    with_copy: bool,
) -> Result<Option<Migrated>, MigrationError> {
    let formats = check(disk)?;
    // A corrupt table does not reveal its format, so fall back to the anchor's.
    if formats.table.or(formats.anchor) == Some(OLD_LOG_FORMAT) {
        info!("migrating the data directory from release {RELEASE}");
        let migrated = folder::prepare(disk, options, with_copy)?;
        folder::commit(&**disk)?;
        folder::finish(&**disk)?;
        return Ok(Some(migrated));
    }
    if formats.table == Some(LOG_FORMAT) && folder::is_unfinished(&**disk)? {
        folder::finish(&**disk)?;
        return Ok(Some(Migrated::default()));
    }
    if formats.table.is_some() {
        // The process may have been killed between the last rename and its sync.
        disk.sync_dir(Path::new("log"))?;
    }
    Ok(None)
}
