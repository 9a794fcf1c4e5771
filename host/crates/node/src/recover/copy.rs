//! Copies of data directories, made before anything is changed.
//!
//! The *survivors* are the nodes that remain in the cluster after `coracle recover`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::error::{RecoverError, io_error};
use super::folder::LockedDir;
use super::plan::Plan;
use crate::files::{create_private_folder, is_of_the_file_system};
use crate::server::SNAPSHOTS;

/// Free space that must remain beside a copy, in bytes.
const SPARE_BYTES: u64 = 16 << 20;

/// The maximum directory depth that is copied.
pub(super) const MAX_DEPTH: u32 = 8;

/// The directories that a recovery changes. Each may be a symbolic link to another disk.
pub(super) const CHANGED: [&str; 3] = ["log", SNAPSHOTS, "plugins"];

/// A file's device and inode. Table files are hard-linked into each snapshot, but copied only once.
type Inode = (u64, u64);

/// Copies the data directories of all survivors, and returns the copies.
pub(super) fn copy_survivors(
    locked: &[LockedDir],
    plan: &Plan,
    to: Option<&Path>,
    progress: &dyn Fn(&str),
) -> Result<Vec<PathBuf>, RecoverError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.map_or(0, |now| now.as_secs());
    let mut copies = Vec::new();
    for folder in locked {
        let node = folder.node()?;
        if !plan.survivors.contains(&node) {
            continue;
        }
        let path = &folder.path;
        let canonical_path = fs::canonicalize(path).map_err(io_error("cannot find", path))?;
        let copy = match to {
            Some(to) => to.join(format!("{node}-before-recovery-{now}")),
            None => sibling_copy_path(&canonical_path, now),
        };
        progress(&format!("copying {} to {}", path.display(), copy.display()));
        copy_folder(&canonical_path, &copy)?;
        copies.push(copy);
    }
    Ok(copies)
}

fn sibling_copy_path(folder: &Path, now: u64) -> PathBuf {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    folder.with_file_name(format!("{name}-before-recovery-{now}"))
}

/// Copies a data directory with everything in it, durably.
fn copy_folder(from: &Path, to: &Path) -> Result<(), RecoverError> {
    if to.exists() {
        return Err(RecoverError::CopyExists { path: to.into() });
    }
    create_private_folder(to).map_err(io_error("cannot create", to))?;
    let needed = tree_size(from, MAX_DEPTH, &mut BTreeSet::new())? + SPARE_BYTES;
    let free =
        coracle_log::free_bytes(to).map_err(io_error("cannot determine the free space of", to))?;
    if free < needed {
        fs::remove_dir(to).map_err(io_error("cannot remove", to))?;
        return Err(RecoverError::NoRoom {
            path: from.into(),
            to: to.parent().unwrap_or(to).into(),
            needed,
            free,
        });
    }
    copy_tree(from, to, MAX_DEPTH, &mut BTreeMap::new())?;
    let parent = to.parent().unwrap_or(Path::new("/"));
    sync_folder(parent)
}

/// Lists the entries of `folder`, each with whether it is a directory. Follows symbolic links only to files and to the
/// directories that a recovery changes.
fn entries_to_copy(folder: &Path) -> Result<Vec<(PathBuf, bool)>, RecoverError> {
    let failed = || io_error("cannot read", folder);
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed())? {
        let entry = entry.map_err(failed())?;
        let mut kind = entry.file_type().map_err(failed())?;
        if kind.is_symlink()
            && let Ok(target) = fs::metadata(entry.path())
            && (target.is_file() || CHANGED.iter().any(|name| entry.file_name() == *name))
        {
            kind = target.file_type();
        }
        if (kind.is_dir() || kind.is_file()) && !is_of_the_file_system(&entry) {
            found.push((entry.path(), kind.is_dir()));
        }
    }
    Ok(found)
}

fn tree_size(folder: &Path, depth: u32, seen: &mut BTreeSet<Inode>) -> Result<u64, RecoverError> {
    let mut bytes = 0;
    for (path, is_folder) in entries_to_copy(folder)? {
        bytes += match is_folder {
            true if depth == 0 => 0,
            true => tree_size(&path, depth - 1, seen)?,
            false => {
                let file =
                    fs::metadata(&path).map_err(io_error("cannot read the metadata of", &path))?;
                // Count a file with several hard links only once.
                file.len() * u64::from(seen.insert((file.dev(), file.ino())))
            }
        };
    }
    Ok(bytes)
}

fn copy_tree(
    from: &Path,
    to: &Path,
    depth: u32,
    copied: &mut BTreeMap<Inode, PathBuf>,
) -> Result<(), RecoverError> {
    for (path, is_folder) in entries_to_copy(from)? {
        let target = to.join(path.file_name().unwrap_or_default());
        if !is_folder {
            let failed = || io_error("cannot copy to", &target);
            let file =
                fs::metadata(&path).map_err(io_error("cannot read the metadata of", &path))?;
            let earlier = copied.insert((file.dev(), file.ino()), target.clone());
            if earlier.is_none_or(|source| fs::hard_link(source, &target).is_err()) {
                fs::copy(&path, &target).map_err(failed())?;
            }
            copy_owner(&target, &file);
            let file = File::open(&target).map_err(failed())?;
            file.sync_all().map_err(failed())?;
        } else if depth > 0 {
            create_private_folder(&target).map_err(io_error("cannot create", &target))?;
            copy_tree(&path, &target, depth - 1, copied)?;
        }
    }
    let original = fs::metadata(from).map_err(io_error("cannot read the metadata of", from))?;
    copy_owner(to, &original);
    sync_folder(to)
}

/// Gives a copy its original's owner, so that a node can start from a copy made by root. Errors are ignored, because
/// only root can do this and some file systems have no owners.
fn copy_owner(copy: &Path, original: &fs::Metadata) {
    let _ignored = lchown(copy, Some(original.uid()), Some(original.gid()));
}

pub(super) fn sync_folder(folder: &Path) -> Result<(), RecoverError> {
    File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(io_error("cannot sync", folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_holds_everything_and_overwrites_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let from = folder.path().join("data");
        fs::create_dir_all(from.join("log")).unwrap();
        fs::write(from.join("log/a"), b"one").unwrap();
        fs::write(from.join("b"), b"two").unwrap();
        fs::hard_link(from.join("b"), from.join("log/c")).unwrap();

        let to = sibling_copy_path(&from, 7);
        copy_folder(&from, &to).unwrap();

        assert!(to.ends_with("data-before-recovery-7"));
        assert_eq!(fs::read(to.join("log/a")).unwrap(), b"one");
        assert_eq!(fs::read(to.join("b")).unwrap(), b"two");
        assert_eq!(to.join("log/c").metadata().unwrap().nlink(), 2);
        let again = copy_folder(&from, &to).unwrap_err();
        assert!(matches!(again, RecoverError::CopyExists { .. }), "{again}");
    }

    #[test]
    fn a_copy_holds_a_log_that_is_on_another_disk() {
        let folder = tempfile::tempdir().unwrap();
        let [from, fast, to] = ["data", "fast", "copy"].map(|name| folder.path().join(name));
        fs::create_dir(&from).unwrap();
        fs::create_dir(&fast).unwrap();
        fs::write(fast.join("a"), b"before").unwrap();
        for link in ["log", "other"] {
            std::os::unix::fs::symlink(&fast, from.join(link)).unwrap();
        }

        copy_folder(&from, &to).unwrap();

        fs::write(fast.join("a"), b"after").unwrap();
        assert_eq!(fs::read(to.join("log/a")).unwrap(), b"before");
        assert!(!to.join("other").exists());
    }
}
