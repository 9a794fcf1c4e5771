//! A point-in-time set of a tree's files.
//!
//! The snapshots of `lsm-tree` also retain all later files, so this module reads the files directly. It uses
//! undocumented APIs, which is why the dependency's version is pinned.
//!
//! A *tree* is an immutable, ordered map on disk that holds the rows of all of a state machine's tables.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Bound::{Excluded, Included};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::rows::{Live, StoreError, TreeFile};
use lsm_tree::file::{CURRENT_VERSION_FILE, TABLES_FOLDER};
use lsm_tree::merge::Merger;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::table::filter::standard_bloom::Builder;
use lsm_tree::{AbstractTree as _, AnyTree, InternalValue, SeqNo, Slice, Table};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::Room;

/// The checksums of files, by their ids.
pub(crate) type Checksums = BTreeMap<u64, u128>;

/// The first byte of a manifest: the files are those of `lsm-tree` 3.
const FORMAT: u8 = 1;

/// The maximum combined size of the table of contents and trailer at the end of a file.
const END_BYTES: u64 = 4096;

pub(crate) struct Version {
    /// The runs, the newest first. The files of a run are in order, and do not overlap.
    runs: Vec<Arc<[Table]>>,
    id: u64,
    /// The contents of the `lsm-tree` version file.
    listing: Vec<u8>,
    pub(crate) live: Arc<Live>,
}

#[derive(Serialize, Deserialize)]
struct Manifest {
    id: u64,
    listing: Vec<u8>,
    /// The names of the files, in their order.
    files: Vec<u64>,
    live: Live,
}

impl Version {
    /// Captures the current files of `lsm`, and discards its version history.
    pub(crate) fn of(lsm: &AnyTree, live: Arc<Live>) -> lsm_tree::Result<Self> {
        let (folder, version) = (&lsm.tree_config().path, lsm.current_version());
        let listing = match fs::read(folder.join(format!("v{}", version.id()))) {
            // A merge just replaced the version. Retry: the next merge waits for the caller's lock.
            Err(_) if lsm.current_version().id() != version.id() => return Self::of(lsm, live),
            listing => listing?,
        };
        lsm.get_version_history_lock()
            .maintenance(folder, SeqNo::MAX)?;
        let runs = version.iter_levels().flat_map(|level| level.iter());
        Ok(Self {
            runs: runs.map(|run| run.iter().cloned().collect()).collect(),
            id: version.id(),
            listing,
            live,
        })
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flat_map(|run| run.iter())
    }

    pub(crate) fn get(&self, row_key: &[u8]) -> lsm_tree::Result<Option<Bytes>> {
        let hash = Builder::get_hash(row_key);
        for run in &self.runs {
            let table =
                run.get(run.partition_point(|table| &**table.metadata.key_range.max() < row_key));
            if let Some(table) = table.filter(|table| &**table.metadata.key_range.min() <= row_key)
                && let Some(found) = table.get(row_key, SeqNo::MAX, hash)?
            {
                return Ok(bytes_of(&found));
            }
        }
        Ok(None)
    }

    pub(crate) fn range(
        &self,
        start: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = lsm_tree::Result<(Bytes, Option<Bytes>)>> + use<> {
        let bounds = (Included(Slice::from(start)), Excluded(Slice::from(end)));
        let runs = self.runs.iter().map(|run| {
            let first = run.partition_point(|table| &**table.metadata.key_range.max() < start);
            let past_last = run.partition_point(|table| &**table.metadata.key_range.min() < end);
            let (run, bounds) = (Arc::clone(run), bounds.clone());
            (first..past_last).flat_map(move |at| run[at].range(bounds.clone()))
        });
        let newest = MvccStream::new(Merger::new(runs.collect()));
        newest.map(|found| {
            found.map(|item| (Bytes::copy_from_slice(&item.key.user_key), bytes_of(&item)))
        })
    }

    pub(crate) fn manifest(&self) -> Vec<u8> {
        let manifest = Manifest {
            id: self.id,
            listing: self.listing.clone(),
            files: self.tables().map(Table::id).collect(),
            live: Live::clone(&self.live),
        };
        let mut bytes = postcard::to_extend(&manifest, vec![FORMAT])
            .expect("invariant: serializing to memory cannot fail");
        bytes.extend(xxh3_128(&bytes).to_le_bytes());
        bytes
    }

    /// Whether all files within the key range of `table` can be deleted without changing any row.
    pub(crate) fn is_obsolete(&self, table: &Table) -> lsm_tree::Result<bool> {
        let keys = &table.metadata.key_range;
        // Deleting a tombstone could uncover a row in a file that extends beyond the range.
        if self.tables().any(|other| {
            other.tombstone_count() > 0 && keys.contains_range(&other.metadata.key_range)
        }) {
            return Ok(false);
        }
        let end = [&keys.max()[..], &[0]].concat();
        for entry in self.range(keys.min(), &end) {
            let (row_key, value) = entry?;
            if value.is_some() && self.live.has(&row_key) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

pub(crate) fn file_of(table: &Table) -> Result<TreeFile, StoreError> {
    let lost = |error| StoreError::Damaged(format!("{}: {error}", table.path.display()));
    Ok(TreeFile {
        path: table.path.to_path_buf(),
        // Ask the file system, because the size that `lsm-tree` reports excludes the end of the file.
        bytes: fs::metadata(&*table.path).map_err(lost)?.len(),
        checksum: table.checksum().into_u128(),
    })
}

/// Populates an empty directory so that `lsm-tree` can open it. Returns the live rows and each file's checksum.
pub(crate) fn populate_directory(
    folder: &Path,
    manifest: &[u8],
    files: &[TreeFile],
    room: &Room,
) -> Result<(Live, Checksums), StoreError> {
    let manifest = manifest
        .split_last_chunk()
        .filter(|(bytes, checksum)| xxh3_128(bytes).to_le_bytes() == **checksum)
        .and_then(|(bytes, _)| bytes.strip_prefix(&[FORMAT]))
        .and_then(|bytes| postcard::from_bytes::<Manifest>(bytes).ok());
    let manifest = manifest.filter(|manifest| manifest.files.len() == files.len());
    let manifest =
        manifest.ok_or_else(|| StoreError::Damaged("the manifest is malformed".into()))?;
    let tables = folder.join(TABLES_FOLDER);
    fs::create_dir(&tables)?;
    for (id, file) in manifest.files.iter().zip(files) {
        check_trailer(file)?;
        let target = tables.join(id.to_string());
        if fs::hard_link(&file.path, &target).is_err() {
            // A file from another file system is copied.
            room(file.bytes)?;
            file.link(&target)?;
        }
    }
    fs::write(folder.join(format!("v{}", manifest.id)), &manifest.listing)?;
    let checksum = xxh3_128(&manifest.listing).to_le_bytes();
    let current = [&manifest.id.to_le_bytes()[..], &checksum, &[0]].concat();
    fs::write(folder.join(CURRENT_VERSION_FILE), current)?;
    let checksums = files.iter().map(|file| file.checksum);
    Ok((
        manifest.live,
        manifest.files.into_iter().zip(checksums).collect(),
    ))
}

/// Verifies a file's table of contents. `lsm-tree` allocates from its values before verifying them, so corruption could
/// abort the process.
pub(crate) fn check_trailer(file: &TreeFile) -> Result<(), StoreError> {
    let (opened, start) = (
        fs::File::open(&file.path)?,
        file.bytes.saturating_sub(END_BYTES),
    );
    let damaged = |reason| StoreError::Damaged(format!("{}: {reason}", file.path.display()));
    if opened.metadata()?.len() != file.bytes {
        return Err(damaged("its length has changed"));
    }
    let mut end = vec![0; (file.bytes - start) as usize];
    opened.read_exact_at(&mut end, start)?;
    // A file ends with the checksum, offset and length of its table of contents.
    let verify_checksum = || {
        let (rest, len) = end.split_last_chunk()?;
        let (rest, at) = rest.split_last_chunk()?;
        let (rest, checksum) = rest.split_last_chunk()?;
        let at = u64::from_le_bytes(*at).checked_sub(start)?;
        let table_of_contents = rest
            .get(at as usize..)?
            .get(..u64::from_le_bytes(*len) as usize)?;
        (xxh3_128(table_of_contents).to_le_bytes() == *checksum).then_some(())
    };
    verify_checksum().ok_or_else(|| damaged("the checksum of its trailer does not match"))
}

/// Copies a value, because a slice would keep its whole block in memory.
fn bytes_of(found: &InternalValue) -> Option<Bytes> {
    (!found.is_tombstone()).then(|| Bytes::copy_from_slice(&found.value))
}
