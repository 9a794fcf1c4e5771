//! What rows ask of the disk. A *place* is the id of a table, big-endian, and then a key.

use std::any::Any;
use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::error::StoreError;

/// Bytes of a file that are checked at once.
const PIECE_BYTES: usize = 1 << 20;

/// Places in order, each with its bytes. One without is deleted, and costs time all the same.
pub type Entries = Box<dyn Iterator<Item = Result<(Bytes, Option<Bytes>), StoreError>>>;

/// Places in ascending order, each with its new bytes, or none to delete it.
pub type Changes<'a, 'b> = &'a mut dyn Iterator<Item = (&'b [u8], Option<&'b [u8]>)>;

/// Makes the trees of one process.
pub trait Store: Send + Sync + fmt::Debug {
    /// The memory of recent writes at which a flush is due.
    fn flush_bytes(&self) -> u64;

    /// An empty tree.
    fn create(&self) -> Result<Arc<dyn Tree>, StoreError>;

    /// The tree whose [`Tree::files`] these were. It does not need them to stay.
    fn open(&self, manifest: &[u8], files: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError>;
}

/// An ordered map on disk. What it holds never changes, although its files do.
pub trait Tree: Send + Sync + fmt::Debug {
    fn get(&self, place: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the entries from `start` to below `end`, which must be greater.
    fn range(&self, start: &[u8], end: &[u8], is_reverse: bool) -> Entries;

    /// Another tree, which has these changes too. It may lose the places that are not `live`.
    fn with(&self, changes: Changes<'_, '_>, live: &Live) -> Result<Arc<dyn Tree>, StoreError>;

    /// The files that it has now.
    fn files(&self) -> Result<TreeFiles, StoreError>;

    /// Fails once any use of the files has found them damaged.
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

/// Which places of a tree are rows.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Live {
    pub(super) ids: BTreeSet<u64>,
    pub(super) next_id: u64,
    pub rows: u64,
    pub bytes: u64,
}

/// All that it takes to open a tree again.
#[derive(Debug, Clone)]
pub struct TreeFiles {
    /// The store's description of the files, which nobody else reads.
    pub manifest: Vec<u8>,
    pub files: Vec<TreeFile>,
    /// The files stay while this does.
    pub pin: Arc<dyn Any + Send + Sync>,
}

/// A file that is durable and never changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TreeFile {
    pub path: PathBuf,
    pub bytes: u64,
    /// XXH3 of all its bytes.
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

    /// Gives the file a second name, which must be free. Where the file system has no links, that is a durable copy.
    pub fn link(&self, to: &Path) -> io::Result<()> {
        fs::hard_link(&self.path, to).or_else(|_| {
            let (mut file, mut copy) = (fs::File::open(&self.path)?, fs::File::create_new(to)?);
            io::copy(&mut file, &mut copy)?;
            copy.sync_all()
        })
    }
}

impl Live {
    /// False for a place in a table that was cleared. That also holds for every tree that comes of this one.
    pub fn has(&self, place: &[u8]) -> bool {
        let id = place.first_chunk().map(|id| u64::from_be_bytes(*id));
        id.is_none_or(|id| id >= self.next_id || self.ids.contains(&id))
    }
}
