//! The file system abstraction, which lets the simulator inject disk faults.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// A file system. Paths are relative to the node's data directory.
///
/// Errors come from the operating system. After `sync` or `sync_dir` fails, the state of the written data is unknown,
/// so the node must stop instead of retrying.
pub trait Disk: Send + Sync + fmt::Debug + 'static {
    /// Opens a file for reading and writing; creates it (empty) if `create`.
    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn File>>;
    /// Replaces `to` by `from`, atomically; durable after `sync_dir` of the directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and its parents.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes a directory's entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// The files in a directory, sorted by name; empty if there is no such directory.
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;
    /// Returns the free disk space in bytes, if known.
    fn free_bytes(&self) -> io::Result<Option<u64>>;
    /// Returns the operating system's path for `path`, if any. Snapshots need such a path to link table files.
    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        let _ = path;
        None
    }
}

/// An open file of a [`Disk`].
pub trait File: Send + Sync + fmt::Debug {
    /// Returns the file's length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns true if the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Fills `buffer` from `offset`; an end of file before that is an error.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Writes all of `data` at `offset`.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Truncates or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes everything written durable. Never called again after it failed.
    fn sync(&self) -> io::Result<()>;
}
