//! Replaces the files of a data directory in crash-safe steps.
//!
//! | step | what it does | after a crash in it |
//! |---|---|---|
//! | [`prepare`] | writes the new files and the copy into directories of their own | the old files are intact; the migration restarts |
//! | [`commit`] | renames the new `log.redb` over the old one | either the old or the new log is in place |
//! | [`finish`] | moves the other new files in, the anchor last | the step resumes; until then table and anchor do not match, so no earlier release starts |
//!
//! New files are staged below their destination directories, which may be on separate disks.
//!
//! 461fb13 is Coracle's first release, which is named by its commit. The *table* is the log's database, `log.redb`. The
//! *anchor* is a separate small file with which the log detects lost data.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_driver::{Disk, File, LogError, SnapshotError};
use coracle_log::Options;

use super::{Migrated, MigrationError, RELEASE, rewrite};
use crate::server::SNAPSHOTS;

/// The backup copy of the data directory, from which 461fb13 can start.
pub(super) const COPY: &str = "copy-of-461fb13";

/// The marker file that records the release from which the directory was migrated.
const MARKER: &str = "migrated-from";
const NEW_MARKER: &str = "migrated-from.tmp";

pub(super) const LOG: &str = "log/log.redb";
pub(super) const ANCHOR: &str = "log/anchor";
const JOURNAL: &str = "log/journal";

/// The staging root for the new log, laid out like a data directory.
const NEW_ROOT: &str = "log/migrating";
const NEW_LOG: &str = "log/migrating/log";
const NEW_SNAPSHOTS: &str = "snapshots/migrating";

/// The files that 461fb13 needs besides snapshots and plugins. It recreates the ballast and compiled code.
const KEPT_FILES: [&str; 6] = [
    LOG,
    ANCHOR,
    "cluster",
    "members.json",
    "settings.toml",
    "recovered",
];
const KEPT_FOLDERS: [&str; 2] = [SNAPSHOTS, "plugins"];

/// The extra disk space for the journal, an empty table and the directory's snapshot.
const SPARE_BYTES: u64 = 16 << 20;

/// The chunk size for copying.
const PIECE_BYTES: u64 = 1 << 20;

/// Writes the new files and the backup copy. Removes them on failure.
pub(super) fn prepare(
    disk: &Arc<dyn Disk>,
    options: &Options,
    with_copy: bool,
) -> Result<Migrated, MigrationError> {
    // Open the log first, so that a failure does not delete the copy from an earlier migration.
    let old = rewrite::OldLog::open(disk, options)?;
    clear(&**disk)?;
    let kept = kept_files(&**disk)?;
    let needed = needed_bytes(&**disk, &kept)?;
    let free = disk.free_bytes()?;
    let no_room = || MigrationError::NoRoom {
        needed,
        free: free.unwrap_or(0),
    };
    if free.is_some_and(|free| free < needed) {
        return Err(no_room());
    }
    let write = || {
        let root = Arc::new(SubdirectoryDisk(Arc::clone(disk), NEW_ROOT.into()));
        let migrated = old.rewrite(root, (disk, Path::new(NEW_SNAPSHOTS)), options)?;
        if with_copy {
            copy(&**disk, &kept)?;
        }
        let marker = disk.open(Path::new(NEW_MARKER), true)?;
        marker.write_at(0, format!("{RELEASE}\n").as_bytes())?;
        marker.sync()?;
        for folder in [NEW_SNAPSHOTS, SNAPSHOTS, NEW_LOG, NEW_ROOT, "log", ""] {
            disk.sync_dir(Path::new(folder))?;
        }
        Ok(migrated)
    };
    write().map_err(|error| {
        // What cannot be removed now is removed by the next attempt.
        let _ = clear(&**disk);
        if is_full(&error) { no_room() } else { error }
    })
}

/// Commits the migration. Afterwards, a downgrade requires the backup copy.
pub(super) fn commit(disk: &dyn Disk) -> io::Result<()> {
    move_in(disk, LOG)
}

/// Whether [`finish`] has something left to do, given that the table is new.
pub(super) fn is_unfinished(disk: &dyn Disk) -> io::Result<bool> {
    Ok(is_staged(disk, ANCHOR)? && !is_staged(disk, LOG)?)
}

/// Moves the remaining new files into place. Can be rerun after a crash, and needs no free space.
pub(super) fn finish(disk: &dyn Disk) -> io::Result<()> {
    // The table's rename may not be durable if the process was killed right after it.
    disk.sync_dir(Path::new("log"))?;
    let snapshots = Path::new(SNAPSHOTS);
    // While the journal is staged, all snapshots here are old. Images are kept, because entries refer to their digests.
    if is_staged(disk, JOURNAL)? {
        for file in disk.list(snapshots)? {
            if has_extension(&file, "snapshot") || has_extension(&file, "partial") {
                disk.remove(&file)?;
            }
        }
        disk.sync_dir(snapshots)?;
        move_in(disk, JOURNAL)?;
    }
    for file in disk.list(Path::new(NEW_SNAPSHOTS))? {
        disk.rename(&file, &snapshots.join(file.file_name().unwrap_or_default()))?;
    }
    disk.sync_dir(snapshots)?;
    if has(disk, Path::new(NEW_MARKER))? {
        disk.rename(Path::new(NEW_MARKER), Path::new(MARKER))?;
    }
    disk.sync_dir(Path::new(""))?;
    move_in(disk, ANCHOR)
}

/// Removes the migration's empty directories.
pub(super) fn remove_empty_dirs(path: &Path) {
    let (root, copy) = (Path::new(NEW_ROOT), Path::new(COPY));
    let new = [NEW_LOG, NEW_SNAPSHOTS].map(PathBuf::from).into_iter();
    let copies = KEPT_FOLDERS.into_iter().chain(["log"]);
    let is_copied = path.join(COPY).join(LOG).exists();
    let copies = copies.filter(|_| !is_copied).map(|path| copy.join(path));
    for folder in new.chain(copies).chain([root.into(), copy.into()]) {
        // A failure means that the directory is missing or not empty.
        let _ = std::fs::remove_dir(path.join(folder));
    }
}

pub(super) fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|actual| actual == extension)
}

fn has(disk: &dyn Disk, file: &Path) -> io::Result<bool> {
    match disk.open(file, false) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether the new version of a log file is still staged.
fn is_staged(disk: &dyn Disk, file: &str) -> io::Result<bool> {
    has(disk, &Path::new(NEW_ROOT).join(file))
}

fn move_in(disk: &dyn Disk, file: &str) -> io::Result<()> {
    disk.rename(&Path::new(NEW_ROOT).join(file), Path::new(file))?;
    disk.sync_dir(Path::new("log"))?;
    disk.sync_dir(Path::new(NEW_LOG))
}

/// Removes what an earlier attempt has left.
fn clear(disk: &dyn Disk) -> io::Result<()> {
    // The copy's log is deleted first and written last, so that a partial copy never looks like a data directory.
    let copies = ["log", ""].into_iter().chain(KEPT_FOLDERS);
    let copies = copies.map(|path| Path::new(COPY).join(path));
    for folder in copies.chain([NEW_LOG, NEW_SNAPSHOTS].map(PathBuf::from)) {
        for file in disk.list(&folder)? {
            disk.remove(&file)?;
        }
    }
    match has(disk, Path::new(NEW_MARKER))? {
        true => disk.remove(Path::new(NEW_MARKER)),
        false => Ok(()),
    }
}

/// The files that go into the copy, the table of the log last.
fn kept_files(disk: &dyn Disk) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for folder in KEPT_FOLDERS {
        files.extend(disk.list(Path::new(folder))?);
    }
    files.retain(|file| !has_extension(file, "tmp") && !has_extension(file, "partial"));
    for file in KEPT_FILES.into_iter().rev().map(PathBuf::from) {
        if has(disk, &file)? {
            files.push(file);
        }
    }
    Ok(files)
}

/// Returns the disk space needed for the copy, the new snapshots, and twice the log, since redb doubles its file.
fn needed_bytes(disk: &dyn Disk, kept: &[PathBuf]) -> io::Result<u64> {
    kept.iter().try_fold(SPARE_BYTES, |sum, file| {
        let times = match file {
            _ if file == Path::new(LOG) => 3,
            _ if has_extension(file, "snapshot") => 2,
            _ => 1,
        };
        let bytes = disk.open(file, false)?.len()?;
        Ok(sum.saturating_add(bytes.saturating_mul(times)))
    })
}

fn copy(disk: &dyn Disk, files: &[PathBuf]) -> io::Result<()> {
    let folders = KEPT_FOLDERS.into_iter().chain(["log", ""]);
    let folders: Vec<_> = folders.map(|path| Path::new(COPY).join(path)).collect();
    folders.iter().try_for_each(|path| disk.create_dir(path))?;
    for file in files {
        let from = disk.open(file, false)?;
        let to = disk.open(&Path::new(COPY).join(file), true)?;
        let len = from.len()?;
        for at in (0..len).step_by(PIECE_BYTES as usize) {
            let mut piece = vec![0; (len - at).min(PIECE_BYTES) as usize];
            from.read_at(at, &mut piece)?;
            to.write_at(at, &piece)?;
        }
        to.sync()?;
    }
    folders.iter().try_for_each(|path| disk.sync_dir(path))
}

fn is_full(error: &MigrationError) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    match error {
        MigrationError::Io(source)
        | MigrationError::Log(LogError::Io { source, .. })
        | MigrationError::Snapshot(SnapshotError::Io { source, .. }) => {
            matches!(source.kind(), StorageFull | QuotaExceeded)
        }
        _ => false,
    }
}

/// A `Disk` rooted at a subdirectory of another.
#[derive(Debug)]
struct SubdirectoryDisk(Arc<dyn Disk>, PathBuf);

impl Disk for SubdirectoryDisk {
    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn File>> {
        self.0.open(&self.1.join(path), create)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(&self.1.join(from), &self.1.join(to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(&self.1.join(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir(&self.1.join(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(&self.1.join(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let files = self.0.list(&self.1.join(path))?;
        let names = files.iter().filter_map(|file| file.file_name());
        Ok(names.map(|name| path.join(name)).collect())
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.0.free_bytes()
    }
}
