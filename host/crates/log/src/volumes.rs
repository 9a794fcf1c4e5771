//! The file systems of a data directory, each of whose subdirectories may be a mount point or a symbolic link.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A disk with fewer free inodes counts as full.
const MIN_FREE_INODES: u64 = 4;

/// The subdirectories that hold the states of fsms.
const STATE_FOLDERS: [&str; 3] = ["snapshots", "snapshots/rows", "rows"];

/// A set of file systems, with one existing directory on each.
#[derive(Debug, Clone)]
pub struct Volumes(Vec<PathBuf>);

impl Volumes {
    /// The file systems on which these directories are, or would be created.
    pub fn of(folders: impl IntoIterator<Item = PathBuf>) -> Self {
        let device_of = |path: &Path| Some(path.metadata().ok()?.dev());
        let mut by_device = BTreeMap::new();
        for folder in folders {
            let existing = folder
                .ancestors()
                .find_map(|path| Some((device_of(path)?, path)));
            if let Some((device, path)) = existing {
                // Unlike a mount point, an ordinary subdirectory can be deleted while the node runs, so measure
                // its parent instead.
                let parent = path
                    .parent()
                    .filter(|parent| path == folder && device_of(parent) == Some(device));
                by_device
                    .entry(device)
                    .or_insert_with(|| parent.unwrap_or(path).to_owned());
            }
        }
        Self(by_device.into_values().collect())
    }

    /// The file systems of the snapshots and tables in a data directory.
    pub fn of_states(data: &Path) -> Self {
        Self::of(STATE_FOLDERS.map(|folder| data.join(folder)))
    }

    /// The file systems of the log, snapshots and tables, all of which grow as commands are applied.
    pub fn of_log_and_states(data: &Path) -> Self {
        Self::of(
            ["log"]
                .iter()
                .chain(&STATE_FOLDERS)
                .map(|folder| data.join(folder)),
        )
    }

    /// The least free space of any of the file systems, and a directory on that file system.
    pub fn fullest(&self) -> io::Result<(u64, &Path)> {
        let measured = self
            .0
            .iter()
            .map(|folder| free_bytes(folder).map(|free| (free, folder.as_path())));
        measured
            .reduce(|least: io::Result<(u64, &Path)>, next| Ok(least?.min(next?)))
            .unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))
    }
}

/// Returns the free bytes on the file system that contains `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    // Free bytes are useless without free inodes. Some file systems report no inode count.
    let has_inodes = stat.f_files == 0 || stat.f_favail >= MIN_FREE_INODES;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize) * u64::from(has_inodes))
}
