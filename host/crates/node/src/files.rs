//! Helpers for owner-only files and directories, and for atomic file replacement.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use tempfile::TempDir;

/// The mode of an owner-only directory.
pub(crate) const PRIVATE_FOLDER: u32 = 0o700;
pub const PRIVATE_FILE: u32 = 0o600;
pub(crate) const PUBLIC_FILE: u32 = 0o644;
/// The permission bits for group and others.
const OTHERS: u32 = 0o077;

/// The entries that file systems create in the root of a volume.
const OF_FILE_SYSTEMS: [&str; 5] = ["lost+found", ".snap", ".snapshot", ".snapshots", ".zfs"];

/// Whether the file system created `entry`.
pub(crate) fn is_of_the_file_system(entry: &fs::DirEntry) -> bool {
    OF_FILE_SYSTEMS
        .iter()
        .any(|name| entry.file_name() == *name)
}

/// Removes the contents of a directory, if it exists. The directory itself may be a mount point or a symbolic link.
pub(crate) fn empty_folder(folder: &Path) -> io::Result<()> {
    if !folder.try_exists()? {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if is_of_the_file_system(&entry) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// The file in which a bootstrapping node records the address of a member of its former cluster.
pub(crate) const HEARD_MEMBER: &str = "heard-member";

/// Whether a directory is missing or has no user files. It may be, or contain, a freshly mounted volume.
pub(crate) fn is_unused(folder: &Path) -> bool {
    /// Down to `n1/data/snapshots/rows`.
    const DEPTH: u32 = 4;
    !folder.is_file() && has_no_files(folder, DEPTH)
}

fn has_no_files(folder: &Path, depth: u32) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.all(|entry| {
        let path = entry.path();
        // A temporary key file remains if the node was killed during its first write.
        let name = entry.file_name().to_string_lossy().into_owned();
        is_of_the_file_system(&entry)
            || name == HEARD_MEMBER
            || (name.starts_with("node.key.") && name.ends_with(".tmp"))
            || (depth > 0 && path.is_dir() && has_no_files(&path, depth - 1))
    })
}

/// Creates a directory, and those above it that are missing, for its owner only.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_FOLDER)
        .create(path)
}

/// A directory in `parent` that is for its owner only, and is removed when it is dropped.
pub fn private_temporary(parent: &Path) -> io::Result<TempDir> {
    let private = Permissions::from_mode(PRIVATE_FOLDER);
    tempfile::Builder::new()
        .prefix("coracle-")
        .permissions(private)
        .tempdir_in(parent)
}

/// Options to open a file that is created for its owner only if it is missing.
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true).mode(PRIVATE_FILE);
    options
}

/// Like [`fs::write`]; a new file is for its owner only.
pub fn write_private(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    private_file()
        .truncate(true)
        .open(path)?
        .write_all(bytes.as_ref())
}

/// Removes the group and other permissions from a file or directory. Returns whether it had any.
pub fn make_private(file: &File) -> io::Result<bool> {
    let mode = file.metadata()?.permissions().mode();
    let is_open = mode & OTHERS != 0;
    if is_open {
        file.set_permissions(Permissions::from_mode(mode & !OTHERS))?;
    }
    Ok(is_open)
}

/// Replaces a file atomically and durably.
pub fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    static LAST: AtomicU64 = AtomicU64::new(0);
    // The temporary name is unique across processes and threads.
    let number = LAST.fetch_add(1, Ordering::Relaxed);
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}-{number}.tmp", std::process::id()));
    let temporary = Path::new(&temporary);
    if let Err(error) = fs::remove_file(temporary)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    // Always create a new file: `mode` would not apply to a leftover from a crash, which may be world-readable.
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    let folder = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fresh_volumes_are_unused() {
        let folder = tempfile::tempdir().expect("a folder");
        let at = |name| folder.path().join(name);
        fs::create_dir_all(at("lost+found/1")).expect("is made");
        fs::create_dir_all(at("data/lost+found")).expect("is made");
        fs::write(at("node.key.1-0.tmp"), "").expect("is written");
        assert!(is_unused(folder.path()) && is_unused(&at("missing")));
        fs::write(at("data/precious"), "").expect("is written");
        assert!(!is_unused(folder.path()) && !is_unused(&at("data/precious")));
    }

    #[test]
    fn files_that_are_written_at_the_same_time_do_not_meet() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = [("ca.crt", PUBLIC_FILE), ("ca.key", PRIVATE_FILE)];
        std::thread::scope(|scope| {
            for (name, mode) in files {
                let path = folder.path().join(name);
                scope.spawn(move || {
                    for _ in 0..200 {
                        replace(&path, name, mode).expect("is written");
                        assert_eq!(fs::read_to_string(&path).expect("is there"), name);
                        let found = fs::metadata(&path).expect("is there").permissions();
                        assert_eq!(found.mode() & 0o777, mode, "{name}");
                    }
                });
            }
        });
        assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 2);
    }
}
