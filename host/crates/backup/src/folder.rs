//! Blocking I/O for a repository in a local directory.
//!
//! New files and directories inherit the owner and mode of `backups`. A run as root or with another umask therefore
//! leaves nothing that scheduled backups cannot access.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use crate::repository::{EXTENSION, parse_chunk_path};
use crate::store::{BACKUPS, CHUNKS, FileMetadata, LOCKS};

/// The mode of new directories: owner-only, even if the parent is more permissive.
const PRIVATE_MODE: u32 = 0o700;

/// The maximum number of names tried for a temporary file. A name may be taken by a killed run or a concurrent writer.
const MAX_TEMP_FILES: u32 = 1000;

/// The suffix that a prune adds to a chunk's name before it deletes the chunk. The temporary files of writers are
/// numbered from 1.
pub(crate) const DELETING: &str = "#0";

#[derive(Debug)]
pub(crate) struct Folder {
    root: PathBuf,
}

/// A directory listing, with paths relative to the root.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    pub(crate) files: Vec<FileMetadata>,
    pub(crate) folders: Vec<String>,
    /// The inaccessible paths, each with its error.
    pub(crate) inaccessible: Vec<(String, io::Error)>,
}

impl Entries {
    /// Records an inaccessible path, unless it was merely deleted.
    fn record_inaccessible(&mut self, root: &Path, path: &Path, error: io::Error) {
        let error = match error.kind() {
            ErrorKind::NotFound if !root.join(path).is_symlink() => return,
            ErrorKind::NotFound => {
                io::Error::other("broken symbolic link: mount its target, or remove the link")
            }
            _ => error,
        };
        self.inaccessible.push((path.display().to_string(), error));
    }
}

impl Folder {
    pub(crate) fn new(root: &Path) -> Self {
        let root = root.to_owned();
        Self { root }
    }

    /// Creates the directories of a new repository, owned by the owner of the root.
    pub(crate) fn begin(&self) -> io::Result<()> {
        let mut private = DirBuilder::new();
        private
            .recursive(true)
            .mode(PRIVATE_MODE)
            .create(&self.root)?;
        for name in [BACKUPS, CHUNKS, LOCKS] {
            self.make_folder(&self.root.join(name))?;
        }
        // Skip the sync of the parent directory if it cannot be opened, since it may not be readable.
        File::open(self.root.join("..")).map_or(Ok(()), |parent_dir| sync_folder(&parent_dir))
    }

    /// Reads a file. The inner error is the file's length, if that exceeds `max_bytes`.
    pub(crate) fn read(&self, path: &str, max_bytes: u64) -> io::Result<Result<Vec<u8>, u64>> {
        let file = match File::open(self.root.join(path)) {
            // A prune that was killed in `remove_chunk` may have renamed a chunk that a newer backup needs.
            Err(error)
                if error.kind() == ErrorKind::NotFound && parse_chunk_path(path).is_some() =>
            {
                File::open(self.root.join(format!("{path}{DELETING}")))?
            }
            opened => opened?,
        };
        let length = file.metadata()?.len();
        if length > max_bytes {
            return Ok(Err(length));
        }
        let mut bytes = Vec::with_capacity(length as usize);
        file.take(max_bytes).read_to_end(&mut bytes)?;
        Ok(Ok(bytes))
    }

    /// Writes a file atomically and durably.
    pub(crate) fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let target = self.root.join(path);
        let folder = target.parent().unwrap_or(&self.root);
        let (temp_path, mut file) = match create_temp_file(&target) {
            Err(error) if self.should_create(folder, &error) => {
                self.make_folder(folder)?;
                create_temp_file(&target)?
            }
            opened => opened?,
        };
        if let Some((owner, mode)) = self.inherited_owner_and_mode() {
            // Files in subdirectories are world-readable: the directory protects them, and a copy made by root must
            // stay readable.
            let readable = if folder == self.root { 0 } else { 0o044 };
            set_owner_and_mode(&file, &owner, mode & 0o666 | readable);
        }
        let written = file.write_all(bytes).and_then(|()| sync(&file));
        if let Err(error) = written.and_then(|()| fs::rename(&temp_path, &target)) {
            // If the removal fails, a prune deletes the file.
            let _ignored = fs::remove_file(&temp_path);
            return Err(error);
        }
        sync_folder(&File::open(folder)?)
    }

    /// Returns whether to create `folder` after `error`. First removes an empty, inaccessible directory, which another
    /// user's run leaves if it is killed before `chown`.
    fn should_create(&self, folder: &Path, error: &io::Error) -> bool {
        let is_cleared =
            || error.kind() == ErrorKind::PermissionDenied && fs::remove_dir(folder).is_ok();
        folder != self.root && (error.kind() == ErrorKind::NotFound || is_cleared())
    }

    /// Creates a directory and its parents, but never the root, which may be an unmounted volume.
    fn make_folder(&self, path: &Path) -> io::Result<()> {
        let parent_dir = path.parent().unwrap_or(&self.root);
        if parent_dir != self.root && !parent_dir.exists() {
            self.make_folder(parent_dir)?;
        }
        let inherited_owner_and_mode = self.inherited_owner_and_mode();
        match DirBuilder::new().mode(PRIVATE_MODE).create(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
            made => made?,
        }
        // Do not follow symlinks: the owner could substitute one and make root change the permissions of its target.
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let made = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        if let Some((owner, mode)) = inherited_owner_and_mode {
            set_owner_and_mode(&made, &owner, mode);
        }
        sync_folder(&File::open(parent_dir)?)
    }

    /// Returns the ownership and mode for new files and directories.
    fn inherited_owner_and_mode(&self) -> Option<(Metadata, u32)> {
        match fs::metadata(self.root.join(BACKUPS)) {
            Ok(metadata) => Some((metadata.clone(), metadata.mode() & 0o2777)),
            Err(_) => Some((fs::metadata(&self.root).ok()?, PRIVATE_MODE)),
        }
    }

    /// Lists one directory, skipping entries that are deleted concurrently.
    pub(crate) fn entries(&self, folder: &str) -> io::Result<Entries> {
        let mut entries = Entries::default();
        let full_path = self.root.join(folder);
        // Check that the directory can be entered. A directory that can only be listed would otherwise seem empty.
        let entered = fs::metadata(full_path.join("."));
        // List the path without a trailing dot. With one, Linux does not revalidate its NFS cache, and the listing may
        // be a minute old.
        let all = match entered.and_then(|_| fs::read_dir(&full_path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                entries.record_inaccessible(&self.root, Path::new(folder), error);
                return Ok(entries);
            }
            all => all?,
        };
        for entry in all {
            let path = Path::new(folder).join(entry?.file_name());
            let found = match fs::metadata(self.root.join(&path)) {
                Ok(found) => found,
                Err(error) => {
                    entries.record_inaccessible(&self.root, &path, error);
                    continue;
                }
            };
            let Some(path) = path.to_str() else {
                if found.is_dir() || path.to_string_lossy().ends_with(EXTENSION) {
                    let error = io::Error::other("the file name is not UTF-8: rename the file");
                    entries.record_inaccessible(&self.root, &path, error);
                }
                continue;
            };
            let (path, bytes, written) = (path.to_owned(), found.len(), found.mtime());
            if found.is_dir() {
                entries.folders.push(path);
            } else if found.is_file() {
                entries.files.push(FileMetadata {
                    path,
                    bytes,
                    written,
                });
            }
        }
        Ok(entries)
    }

    /// Removes files durably. Fails as soon as `holds_lock` is false.
    pub(crate) fn remove(&self, paths: &[String], holds_lock: impl Fn() -> bool) -> io::Result<()> {
        let mut folders = BTreeSet::new();
        for name in paths {
            if !holds_lock() {
                return Err(lock_lost());
            }
            let path = self.root.join(name);
            let removed = match parse_chunk_path(name) {
                Some(_) => remove_chunk(&path, &holds_lock),
                None => fs::remove_file(&path),
            };
            match removed {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => folders.extend(removed.map(|()| path.parent().map(Path::to_owned))?),
            }
        }
        folders
            .iter()
            .try_for_each(|folder| sync_folder(&File::open(folder)?))
    }

    /// Takes a shared advisory lock as a hint that a backup is in progress. The lock lasts until the file is closed.
    pub(crate) fn announce(&self, file: &str) -> Option<File> {
        let file = File::open(self.root.join(file)).ok()?;
        file.try_lock_shared().ok().map(|()| file)
    }

    /// Returns whether no backup holds the advisory lock. Always `false` if the file system has no locks.
    pub(crate) fn is_idle(&self, file: &str) -> bool {
        // NFS grants an exclusive lock only on a file that is open for writing.
        let file = File::options().write(true).open(self.root.join(file));
        file.is_ok_and(|file| file.try_lock().is_ok())
    }
}

/// Removes a chunk, unless the lock is lost before the removal takes effect.
///
/// A system call can stall for longer than the lock lasts, and a new backup may use the chunk by then. The chunk is
/// therefore first renamed to a temporary file, which can be undone.
fn remove_chunk(path: &Path, holds_lock: impl Fn() -> bool) -> io::Result<()> {
    let mut temp_path = path.as_os_str().to_owned();
    temp_path.push(DELETING);
    match fs::rename(path, &temp_path) {
        // A full disk may have no space for the new name, and pruning must still free space.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            ) =>
        {
            return if holds_lock() {
                fs::remove_file(path)
            } else {
                Err(lock_lost())
            };
        }
        renamed => renamed?,
    }
    if holds_lock() {
        return fs::remove_file(&temp_path);
    }
    // A chunk that a backup has written meanwhile stays, because the old chunk may be damaged.
    if !path.exists() {
        fs::rename(&temp_path, path)?;
        sync_folder(&File::open(path.parent().unwrap_or(path))?)?;
    }
    Err(lock_lost())
}

fn lock_lost() -> io::Error {
    io::Error::other("the lock was lost while files were being deleted: try again")
}

/// Syncs a file. Falls back to plain `fsync`, because network shares on macOS do not support `sync_all`.
fn sync(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if is_unsupported(&error) => Ok(rustix::fs::fsync(file)?),
        synced => synced,
    }
}

/// Syncs a directory where supported. Some SMB and FUSE file systems cannot.
fn sync_folder(folder: &File) -> io::Result<()> {
    match sync(folder) {
        Err(error) if is_unsupported(&error) => Ok(()),
        synced => synced,
    }
}

fn is_unsupported(error: &io::Error) -> bool {
    let unsupported = [Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY];
    Errno::from_io_error(error).is_some_and(|errno| unsupported.contains(&errno))
}

/// Sets the owner and mode, ignoring errors: some file systems have no owners, and only root may change the owner.
fn set_owner_and_mode(file: &File, owner: &Metadata, mode: u32) {
    let chown_result = fchown(file, Some(owner.uid()), Some(owner.gid()));
    let _ignored = chown_result.or_else(|_| fchown(file, None, Some(owner.gid())));
    let _ignored = file.set_permissions(Permissions::from_mode(mode));
}

/// Creates a temporary file to be renamed to `target`. Its name ends in `#` and a number, which release 0.2.0 also
/// ignores.
fn create_temp_file(target: &Path) -> io::Result<(PathBuf, File)> {
    for number in 1..=MAX_TEMP_FILES {
        let mut temp_path = target.as_os_str().to_owned();
        temp_path.push(format!("#{number}"));
        match File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&temp_path)
        {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            opened => return Ok((temp_path.into(), opened?)),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// Returns the target path if `path` is a temporary file.
pub(crate) fn temp_file_target(path: &str) -> Option<&str> {
    let (target, number) = path.rsplit_once('#')?;
    number.parse::<u32>().ok().map(|_| target)
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn only_a_folder_may_do_without_being_synced() {
        // A pipe refuses `fsync` as such file systems do.
        let refusing = File::from(OwnedFd::from(io::pipe().unwrap().0));
        assert!(sync(&refusing).is_err());
        assert!(sync_folder(&refusing).is_ok());
    }
}
