//! The storage interface for rows. A *storage key* is the big-endian table id, followed by the row's key.

use std::any::Any;
use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::error::StoreError;

/// The buffer size for verifying a file.
const PIECE_BYTES: usize = 1 << 20;

/// An ordered iterator over storage keys and values. `None` is a tombstone, which still takes time to scan.
pub type Entries = Box<dyn Iterator<Item = Result<(Bytes, Option<Bytes>), StoreError>>>;

/// An ascending iterator over storage keys and their new values. `None` deletes a storage key.
pub type Changes<'a, 'b> = &'a mut dyn Iterator<Item = (&'b [u8], Option<&'b [u8]>)>;

/// A factory for the trees of one process.
pub trait Store: Send + Sync + fmt::Debug {
    /// The memory of recent writes at which a flush is due.
    fn flush_bytes(&self) -> u64;

    /// Creates an empty tree.
    fn create(&self) -> Result<Arc<dyn Tree>, StoreError>;

    /// Opens a tree from the output of [`Tree::files`]. The caller may delete those files afterwards.
    fn open(&self, manifest: &[u8], files: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError>;
}

/// An ordered map on disk. Its contents are immutable, although its files may change.
pub trait Tree: Send + Sync + fmt::Debug {
    fn get(&self, storage_key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the entries in `start..end`, which must not be an empty range.
    fn range(&self, start: &[u8], end: &[u8], is_reverse: bool) -> Entries;

    /// Returns a new tree with `changes` applied. It may drop the storage keys that are not `live`.
    fn with(&self, changes: Changes<'_, '_>, live: &Live) -> Result<Arc<dyn Tree>, StoreError>;

    /// Returns the tree's current files.
    fn files(&self) -> Result<TreeFiles, StoreError>;

    /// Fails if any access has found the files corrupt.
    fn check(&self) -> Result<(), StoreError>;

    /// Starts to rewrite the files without their deleted rows. The work continues in the successors of this tree.
    fn compact(&self) {}

    /// The state of the last [`compact`](Self::compact).
    fn compaction(&self) -> Compaction {
        Compaction::Done
    }
}

/// The state of a requested compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compaction {
    #[default]
    Done,
    Running,
    /// Deleted rows remain, usually because the disk has no space for a copy of the other rows.
    Incomplete,
}

/// Describes which of a tree's storage keys belong to existing tables.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Live {
    pub(super) ids: BTreeSet<u64>,
    pub(super) next_id: u64,
    pub rows: u64,
    pub bytes: u64,
}

/// The data needed to reopen a tree.
#[derive(Debug, Clone)]
pub struct TreeFiles {
    /// The store's opaque description of the files.
    pub manifest: Vec<u8>,
    pub files: Vec<TreeFile>,
    /// Keeps the files from being deleted.
    pub pin: Arc<dyn Any + Send + Sync>,
}

/// A file that is durable and never changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TreeFile {
    pub path: PathBuf,
    pub bytes: u64,
    /// The XXH3 hash of the whole file.
    pub checksum: u128,
}

impl TreeFile {
    /// Compares every byte of the file with the checksum.
    pub fn verify(&self) -> Result<(), StoreError> {
        let (mut file, mut hasher) = (fs::File::open(&self.path)?, Xxh3::new());
        let mut piece = vec![0; PIECE_BYTES];
        while let read @ 1.. = file.read(&mut piece)? {
            hasher.update(&piece[..read]);
        }
        match hasher.digest128() == self.checksum {
            true => Ok(()),
            false => Err(StoreError::Damaged(format!(
                "the checksum of {} does not match",
                self.path.display()
            ))),
        }
    }

    /// Hard-links the file to the new path `to`, or makes a durable copy if linking fails.
    pub fn link(&self, to: &Path) -> io::Result<()> {
        fs::hard_link(&self.path, to).or_else(|_| {
            let (mut file, mut copy) = (fs::File::open(&self.path)?, fs::File::create_new(to)?);
            io::copy(&mut file, &mut copy)?;
            copy.sync_all()
        })
    }
}

impl Live {
    /// Returns false for a storage key in a cleared table. That result also holds for all trees derived from this one.
    pub fn has(&self, storage_key: &[u8]) -> bool {
        let id = storage_key.first_chunk().map(|id| u64::from_be_bytes(*id));
        id.is_none_or(|id| id >= self.next_id || self.ids.contains(&id))
    }
}
