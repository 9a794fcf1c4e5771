//! Transfers files that root writes in a data directory to the node's user, who could not otherwise read them.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

use super::copy::{CHANGED, MAX_DEPTH};
use super::error::{RecoverError, io_error};
use super::report::MARKER;

const ROOT: u32 = 0;

/// The file that even a preview creates if it is missing.
const LOCK: &str = "lock";

/// The additional entries that a migration creates.
const MIGRATION_FILES: [&str; 3] = ["migrated-from", "migrated-from.tmp", "copy-of-461fb13"];

/// The user of a node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// Returns the node's user if root is working in that user's directory. If root owns the top level, as with some
    /// volumes, the log's owner is used.
    pub(super) fn of(folder: &Path) -> Option<Self> {
        let places = [folder.to_owned(), folder.join("log")];
        let mut found = places.iter().filter_map(|path| fs::metadata(path).ok());
        let owned = found.find(|metadata| metadata.uid() != ROOT)?;
        rustix::process::geteuid().is_root().then_some(Self {
            user: owned.uid(),
            group: owned.gid(),
        })
    }

    pub(super) fn chown_lock(self, folder: &Path) -> Result<(), RecoverError> {
        self.chown_entry(folder, LOCK)
    }

    /// Transfers everything that a recovery, even an interrupted one, may have created. Other files, such as keys, keep
    /// their owner.
    pub(super) fn chown_all(self, folder: &Path) -> Result<(), RecoverError> {
        let mut names = CHANGED.into_iter().chain(MIGRATION_FILES).chain([MARKER]);
        names.try_for_each(|name| self.chown_entry(folder, name))
    }

    fn chown_entry(self, folder: &Path, name: &str) -> Result<(), RecoverError> {
        let mut path = folder.join(name);
        // The user may have created a symbolic link, so follow it only to a directory that the user owns.
        if fs::metadata(&path)
            .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == self.user)
        {
            path = fs::canonicalize(&path).map_err(io_error("cannot find", &path))?;
        }
        self.chown_tree(&path, MAX_DEPTH)
            .map_err(io_error("cannot make the node's user the owner of", &path))
    }

    fn chown_tree(self, path: &Path, depth: u32) -> io::Result<()> {
        let found = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        if found.is_dir() && depth > 0 {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                if !crate::files::is_of_the_file_system(&entry) {
                    self.chown_tree(&entry.path(), depth - 1)?;
                }
            }
        }
        if found.uid() == ROOT && (found.is_dir() || found.is_file()) {
            lchown(path, Some(self.user), Some(self.group))?;
            File::open(path)?.sync_all()?;
        }
        Ok(())
    }
}
