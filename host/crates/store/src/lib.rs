//! On-disk storage of table rows, using `lsm-tree` (docs/internals/design-tables.md).
//!
//! All directories are temporary and are never reopened after a crash. Snapshots keep hard links to the files.
//!
//! A *tree* is an immutable, ordered map on disk that holds the rows of all of a state machine's tables.

mod filter;
mod folder;
mod library_log;
mod merger;
mod tree;
mod verify;
mod version;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use coracle_contract::rows::{Store, StoreError, Tree, TreeFile};
use lsm_tree::{Cache, DescriptorTable};

use crate::folder::Folder;
pub use crate::library_log::forward_library_warnings;
use crate::merger::Merger;

/// The maximum number of cached file descriptors across all trees.
const OPEN_FILES: usize = 256;

/// The `errno` value for too many open files.
const EMFILE: i32 = 24;

/// A disk space check, called with the number of bytes about to be written. An error aborts the flush or merge.
pub type Room = Arc<dyn Fn(u64) -> io::Result<()> + Send + Sync>;

/// The options of a [`DiskStore`]. The defaults suit a command that runs without a node.
#[derive(Clone)]
pub struct StoreOptions {
    /// An existing directory, in which each tree gets a subdirectory. Snapshots should be on the same file system.
    pub folder: PathBuf,
    /// The size of the one cache that all trees share.
    pub cache_bytes: u64,
    /// See [`Store::flush_bytes`]. The sizes of files follow from it.
    pub flush_bytes: u64,
    pub room: Room,
    /// Whether merges run on a background thread. Otherwise they run during flushes, which makes tests deterministic.
    pub merges_in_background: bool,
}

/// Creates and opens on-disk trees. Uses no files or threads until the first tree exists.
#[derive(Debug, Clone)]
pub struct DiskStore(Arc<Shared>);

/// The resources shared by all trees.
struct Shared {
    options: StoreOptions,
    cache: Arc<Cache>,
    descriptors: Arc<DescriptorTable>,
    merger: Arc<Merger>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            folder: std::env::temp_dir(),
            cache_bytes: 32 << 20,
            flush_bytes: 8 << 20,
            room: Arc::new(|_| Ok(())),
            merges_in_background: false,
        }
    }
}

impl DiskStore {
    pub fn new(options: StoreOptions) -> Self {
        Self(Arc::new(Shared {
            cache: Arc::new(Cache::with_capacity_bytes(options.cache_bytes)),
            descriptors: Arc::new(DescriptorTable::new(OPEN_FILES)),
            merger: Arc::default(),
            options,
        }))
    }

    /// Returns the current size of the cache in bytes.
    pub fn cached_bytes(&self) -> u64 {
        self.0.cache.size()
    }
}

impl Store for DiskStore {
    fn flush_bytes(&self) -> u64 {
        self.0.options.flush_bytes
    }

    fn create(&self) -> Result<Arc<dyn Tree>, StoreError> {
        Ok(Arc::new(Folder::open(&self.0, None)?))
    }

    fn open(&self, manifest: &[u8], files: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError> {
        Ok(Arc::new(Folder::open(&self.0, Some((manifest, files)))?))
    }
}

impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("folder", &self.folder)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt(f)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn failed(error: lsm_tree::Error) -> StoreError {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    match error {
        // `OutOfMemory` is treated as a temporary resource shortage. The message is preserved.
        lsm_tree::Error::Io(error) if may_lack_descriptors(&error) => {
            io::Error::new(io::ErrorKind::OutOfMemory, error).into()
        }
        lsm_tree::Error::Io(error)
            if !matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) =>
        {
            error.into()
        }
        error => StoreError::Damaged(error.to_string()),
    }
}

/// Returns whether `error` may be an `EMFILE` that lost its OS error code.
///
/// `lsm-tree` ends each flush and merge with a `tempfile` call, whose errors keep only their kind. A disk failure has
/// the same kind, but also fails the earlier writes, which keep their codes.
fn may_lack_descriptors(error: &io::Error) -> bool {
    error.raw_os_error().is_none() && error.kind() == io::Error::from_raw_os_error(EMFILE).kind()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EIO: i32 = 5;

    #[test]
    fn a_lack_of_descriptors_is_no_damage_although_tempfile_drops_its_number() {
        let cause = io::Error::from_raw_os_error(EMFILE);
        let error = failed(io::Error::new(cause.kind(), cause).into());
        assert!(error.is_lack(), "{error}");
        assert!(!failed(io::Error::from_raw_os_error(EIO).into()).is_lack());
    }
}
