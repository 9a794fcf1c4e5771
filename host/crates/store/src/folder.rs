//! One `lsm-tree` directory, holding a sequence of trees in which each flush produces the next tree.
//!
//! A *tree* is an immutable, ordered map on disk that holds the rows of all of a state machine's tables.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use coracle_contract::rows::{Changes, Compaction, Live, StoreError, TreeFile};
use lsm_tree::compaction::Leveled;
use lsm_tree::config::PinningPolicy;
use lsm_tree::file::TABLES_FOLDER;
use lsm_tree::{AbstractTree as _, AnyTree, Config, SeqNo, SequenceNumberCounter, Table};
use tempfile::TempDir;

use crate::filter::{Filters, NewestTree, WriteBudget};
use crate::tree::{DiskTree, Slot};
use crate::verify::verified_checksum;
use crate::version::{Checksums, Version, file_of, populate_directory};
use crate::{Shared, failed, locked};

/// The number of unmerged flushes at which the next flush merges first, because each slows every read.
const MAX_UNMERGED: usize = 20;

/// The maximum number of unmerged flushes while merges lack disk space. The extra flushes may contain deletions that
/// free space.
const MAX_UNMERGED_ON_FULL_DISK: usize = 128;

/// The minimum number of flushes that an fsm with too much garbage may make before it must merge synchronously.
const MIN_WASTEFUL_FLUSHES: u64 = 8;

/// The minimum target size of a merged file, as a multiple of the flush size.
const FILE_FLUSHES: u64 = 2;

/// The target number of files in a large tree. Merge time in `lsm-tree` is quadratic in the number of files.
const MERGED_FILES: u64 = 512;

/// Non-overlapping flushes are merged only once they make up `1 / APPENDED_SHARE` of the files. They do not slow reads,
/// and merges are expensive.
const APPENDED_SHARE: usize = 64;

/// The approximate size of a tombstone on disk.
const DELETION_BYTES: u64 = 64;

pub(crate) struct Folder {
    pub(crate) shared: Arc<Shared>,
    lsm: AnyTree,
    newest: NewestTree,
    /// Held during a merge, and taken before `writing`.
    merging: Mutex<()>,
    /// The versions that may be in use. Locked during a flush and while a version is captured.
    writing: Mutex<Vec<Weak<Version>>>,
    /// Whether a full merge is allowed. At most one is attempted per flush.
    may_merge_all: AtomicBool,
    /// The number of consecutive flushes that found too much garbage.
    wasteful_flushes: AtomicU64,
    /// The checksums of the files that need no further verification: those opened from a snapshot, and those that were
    /// read back after they were written.
    verified_files: Mutex<Checksums>,
    compaction: Mutex<Compaction>,
    damage: OnceLock<String>,
    path: TempDir,
}

impl Folder {
    /// Creates a directory and returns its tree, which is empty or links the files of `saved`.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        saved: Option<(&[u8], &[TreeFile])>,
    ) -> Result<DiskTree, StoreError> {
        let path = tempfile::Builder::new()
            .prefix("rows-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(&shared.options.folder)?;
        let saved = saved.map(|(manifest, files)| {
            populate_directory(path.path(), manifest, files, &shared.options.room)
        });
        let (live, verified_files) = saved.transpose()?.unwrap_or_default();
        let (counter, newest) = (SequenceNumberCounter::default(), NewestTree::default());
        let filters = Filters {
            newest: Arc::clone(&newest),
            room: AssertUnwindSafe(Arc::clone(&shared.options.room)),
        };
        // Partition the filters and indexes and leave them unpinned, so that memory use does not grow with the rows.
        let lsm = Config::new(&path, counter.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::clone(&shared.cache))
            .use_descriptor_table(Some(Arc::clone(&shared.descriptors)))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_pinning_policy(PinningPolicy::all(false))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .with_compaction_filter_factory(Some(Arc::new(filters)))
            .open()
            .map_err(failed)?;
        counter.set(lsm.get_highest_seqno().unwrap_or(0).saturating_add(1));
        let folder = Arc::new(Self {
            shared: Arc::clone(shared),
            lsm,
            newest,
            merging: Mutex::default(),
            writing: Mutex::default(),
            may_merge_all: AtomicBool::new(true),
            wasteful_flushes: AtomicU64::new(0),
            verified_files: Mutex::new(verified_files),
            compaction: Mutex::default(),
            damage: OnceLock::new(),
            path,
        });
        folder.begin_tree(&mut locked(&folder.writing), live)
    }

    /// Applies `changes` to the tree in `slot` and returns the new tree. Returns `None` without consuming any change if
    /// `slot` is not the newest tree.
    pub(crate) fn flush(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        changes: Changes<'_, '_>,
        live: &Live,
    ) -> Result<Option<DiskTree>, StoreError> {
        let is_newest = || locked(&self.newest).as_ptr() == Arc::as_ptr(slot);
        if is_newest() {
            self.merge_while(|| self.lsm.l0_run_count() >= MAX_UNMERGED)?;
            let flushed = Arc::clone(&locked(slot).live);
            self.merge_if_behind(&flushed)?;
        }
        let mut versions = locked(&self.writing);
        if !is_newest() {
            return Ok(None);
        }
        if let Err(error) = self.ingest(changes) {
            drop(versions);
            let _merging = locked(&self.merging);
            self.remove_unfinished();
            return Err(self.failed(error));
        }
        let tree = self.begin_tree(&mut versions, live.clone());
        // The files now include the changes, so even on failure, merges must not update the old tree.
        let tree = tree.inspect_err(|_| *locked(&self.newest) = Weak::new())?;
        drop(versions);
        self.may_merge_all.store(true, Ordering::Relaxed);
        match self.shared.options.merges_in_background {
            true => self.shared.merger.add(self),
            false => match self.merge_while(|| true) {
                // This flush has already succeeded. The next flush reports the shortage.
                Err(error) if error.is_lack() => {}
                merged => merged?,
            },
        }
        Ok(Some(tree))
    }

    /// Writes the changes directly to a file, bypassing the memtable.
    fn ingest(&self, changes: Changes<'_, '_>) -> lsm_tree::Result<()> {
        let mut changes = changes.peekable();
        if changes.peek().is_none() {
            return Ok(());
        }
        let (mut file, mut budget) = (
            self.lsm.ingestion()?,
            WriteBudget::new(&self.shared.options.room),
        );
        for (key, bytes) in changes {
            budget.take(key.len() + bytes.map_or(0, <[u8]>::len))?;
            match bytes {
                Some(bytes) => file.write(key, bytes)?,
                None => file.write_tombstone(key)?,
            }
        }
        file.finish()
    }

    /// Creates a tree from the current files, and makes it the directory's newest tree.
    fn begin_tree(
        self: &Arc<Self>,
        versions: &mut Vec<Weak<Version>>,
        live: Live,
    ) -> Result<DiskTree, StoreError> {
        let slot = Arc::new(Mutex::new(self.version(versions, Arc::new(live))?));
        *locked(&self.newest) = Arc::downgrade(&slot);
        let folder = Arc::clone(self);
        Ok(DiskTree { slot, folder })
    }

    /// Captures the current set of files, and forgets the checksums of files that no version uses any more.
    fn version(
        &self,
        versions: &mut Vec<Weak<Version>>,
        live: Arc<Live>,
    ) -> Result<Arc<Version>, StoreError> {
        let version = Arc::new(Version::of(&self.lsm, live).map_err(failed)?);
        versions.retain(|version| version.strong_count() > 0);
        versions.push(Arc::downgrade(&version));
        let used = Vec::from_iter(versions.iter().filter_map(Weak::upgrade));
        let tables = used.iter().flat_map(|version| version.tables());
        let ids: BTreeSet<_> = tables.map(Table::id).collect();
        locked(&self.verified_files).retain(|id, _| ids.contains(id));
        Ok(version)
    }

    /// Verifies each new file before a snapshot can link it and the log is compacted.
    ///
    /// A flush defers this to the next merge or snapshot, because its version may include the entire output of a recent
    /// merge.
    pub(crate) fn read_back<'a>(
        &self,
        tables: impl Iterator<Item = &'a Table>,
    ) -> Result<(), StoreError> {
        for table in tables {
            if locked(&self.verified_files).contains_key(&table.id()) {
                continue;
            }
            let checksum = verified_checksum(table).map_err(|error| self.record_failure(error))?;
            locked(&self.verified_files).insert(table.id(), checksum);
        }
        Ok(())
    }

    /// Describes a file that has been read back.
    pub(crate) fn file(&self, table: &Table) -> Result<TreeFile, StoreError> {
        let mut file = file_of(table)?;
        if let Some(checksum) = locked(&self.verified_files).get(&table.id()) {
            file.checksum = *checksum;
        }
        Ok(file)
    }

    pub(crate) fn request_compaction(self: &Arc<Self>) {
        *locked(&self.compaction) = Compaction::Running;
        if self.shared.options.merges_in_background {
            self.shared.merger.add(self);
        } else {
            // `compaction` and `check` report a failure.
            let _reported = self.merge();
        }
    }

    pub(crate) fn compaction(&self) -> Compaction {
        *locked(&self.compaction)
    }

    /// Merges synchronously if an fsm creates garbage faster than the shared background thread removes it.
    ///
    /// The fsm may first flush a quarter of the size of its live rows, so that a single large deletion does not stall
    /// it.
    fn merge_if_behind(&self, live: &Live) -> Result<(), StoreError> {
        if !self.has_excess_garbage(live) {
            self.wasteful_flushes.store(0, Ordering::Relaxed);
            return Ok(());
        }
        let flush_bytes = self.shared.options.flush_bytes.max(1);
        let allowed = MIN_WASTEFUL_FLUSHES + live.bytes / 4 / flush_bytes;
        if self.wasteful_flushes.fetch_add(1, Ordering::Relaxed) >= allowed {
            self.wasteful_flushes.store(0, Ordering::Relaxed);
            self.merge_while(|| self.has_excess_garbage(live))?;
        }
        Ok(())
    }

    /// Returns whether the files exceed 1.75 times the size of the live rows, or tombstones outnumber the live rows.
    /// Both limits have a margin of one file, so that small tables are not merged constantly.
    fn has_excess_garbage(&self, live: &Live) -> bool {
        let file_bytes = FILE_FLUSHES * self.shared.options.flush_bytes;
        let max_bytes = (live.bytes / 4).saturating_mul(7);
        self.lsm.disk_space() > max_bytes.saturating_add(file_bytes)
            || self.lsm.tombstone_count() > live.rows.saturating_add(file_bytes / DELETION_BYTES)
    }

    fn merge_while(&self, is_needed: impl Fn() -> bool) -> Result<(), StoreError> {
        while is_needed() {
            match self.merge() {
                Ok(true) => {}
                Ok(false) => break,
                Err(error)
                    if error.is_lack() && self.lsm.l0_run_count() < MAX_UNMERGED_ON_FULL_DISK =>
                {
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Runs one merge, and returns whether the set of files changed.
    pub(crate) fn merge(&self) -> Result<bool, StoreError> {
        let _merging = locked(&self.merging);
        if self.compaction() != Compaction::Running {
            return self.merge_with(|live| self.compact(live));
        }
        let mut outcome = Compaction::Incomplete;
        let merged = self.merge_with(|live| {
            outcome = self.compact_fully(live)?;
            Ok(())
        });
        *locked(&self.compaction) = outcome;
        merged
    }

    /// Runs a merge, and gives the resulting files to the newest tree. The caller holds `merging`.
    fn merge_with(
        &self,
        merge: impl FnOnce(&Live) -> lsm_tree::Result<()>,
    ) -> Result<bool, StoreError> {
        let newest = || locked(&self.newest).upgrade();
        let Some(live) = newest().map(|slot| Arc::clone(&locked(&slot).live)) else {
            return Ok(false);
        };
        let before = self.lsm.current_version().id();
        let merged = merge(&live).inspect_err(|_| self.remove_unfinished());
        // Verify before locking `writing`, so that flushes are not blocked.
        let read_back = self.read_back(self.lsm.current_version().iter_tables());
        let mut versions = locked(&self.writing);
        let Some(slot) = newest() else {
            return Ok(false);
        };
        merged.map_err(|error| self.failed(error))?;
        read_back?;
        let live = Arc::clone(&locked(&slot).live);
        let version = self.version(&mut versions, live)?;
        // Dropping the old version deletes files, so do that after unlocking the slot.
        let _older = std::mem::replace(&mut *locked(&slot), version);
        Ok(self.lsm.current_version().id() != before)
    }

    /// Runs a full merge if there is too much garbage, or else a leveled merge. Old row versions can be dropped,
    /// because older trees read their own files.
    fn compact(&self, live: &Live) -> lsm_tree::Result<()> {
        let file_bytes = self.merged_file_bytes(live);
        if self.has_excess_garbage(live)
            && self.may_merge_all.swap(false, Ordering::Relaxed)
            && (self.shared.options.room)(live.bytes).is_ok()
        {
            self.lsm.major_compact(file_bytes, SeqNo::MAX)
        } else {
            self.compact_level(file_bytes)
        }
    }

    /// Merges all files. If the disk has no space for that, deletes the files that contain only deleted rows.
    fn compact_fully(&self, live: &Live) -> lsm_tree::Result<Compaction> {
        let tables: Vec<Table> = self.lsm.current_version().iter_tables().cloned().collect();
        // If the files contain only live rows, there is nothing to drop. The preceding flush may have caused a full
        // merge.
        if tables
            .iter()
            .map(|table| table.metadata.item_count)
            .sum::<u64>()
            <= live.rows
        {
            return Ok(Compaction::Done);
        }
        if (self.shared.options.room)(live.bytes).is_ok() {
            self.lsm
                .major_compact(self.merged_file_bytes(live), SeqNo::MAX)?;
            return Ok(Compaction::Done);
        }
        for table in &tables {
            // Block flushes, so that none adds a file to the range between the check and the deletion.
            let _writing = locked(&self.writing);
            let Some(slot) = locked(&self.newest).upgrade() else {
                break;
            };
            let live = Arc::clone(&locked(&slot).live);
            if Version::of(&self.lsm, live)?.is_obsolete(table)? {
                let keys = &table.metadata.key_range;
                self.lsm
                    .drop_range(keys.min().clone()..=keys.max().clone())?;
            }
        }
        Ok(Compaction::Incomplete)
    }

    fn merged_file_bytes(&self, live: &Live) -> u64 {
        (FILE_FLUSHES * self.shared.options.flush_bytes).max(live.bytes / MERGED_FILES)
    }

    /// Runs a leveled merge. `lsm-tree` does nothing if it finds no merge for its fullest level, so this falls back to
    /// a full merge when too many flushes are waiting.
    fn compact_level(&self, file_bytes: u64) -> lsm_tree::Result<()> {
        let flushed = self.lsm.level_table_count(0).unwrap_or(0);
        if self.lsm.l0_run_count() == 1 && flushed < self.lsm.table_count() / APPENDED_SHARE {
            return Ok(());
        }
        let before = self.lsm.current_version().id();
        let strategy = Leveled::default().with_table_target_size(file_bytes);
        self.lsm.compact(Arc::new(strategy), SeqNo::MAX)?;
        if self.lsm.l0_run_count() >= MAX_UNMERGED && self.lsm.current_version().id() == before {
            self.lsm.major_compact(file_bytes, SeqNo::MAX)?;
        }
        Ok(())
    }

    /// Removes the output of a failed flush or merge, which may be filling the disk. The caller holds `merging`.
    fn remove_unfinished(&self) {
        let (versions, current) = (locked(&self.writing), self.lsm.current_version());
        let used = Vec::from_iter(versions.iter().filter_map(Weak::upgrade));
        let used = used
            .iter()
            .flat_map(|version| version.tables())
            .chain(current.iter_tables());
        let used: BTreeSet<_> = used.map(Table::id).collect();
        let files = fs::read_dir(self.path.path().join(TABLES_FOLDER));
        for file in files.into_iter().flatten().flatten() {
            let id = file.file_name().to_str().and_then(|name| name.parse().ok());
            if id.is_some_and(|id| !used.contains(&id)) {
                // If the removal fails, the file is deleted with the directory.
                let _ignored = fs::remove_file(file.path());
            }
        }
    }

    pub(crate) fn failed(&self, error: lsm_tree::Error) -> StoreError {
        self.record_failure(failed(error))
    }

    /// Records a permanent failure, so that the replica learns of corruption found by a query or merge.
    pub(crate) fn record_failure(&self, error: StoreError) -> StoreError {
        match &error {
            StoreError::Damaged(reason) => drop(self.damage.set(reason.clone())),
            StoreError::Io(cause) if !error.is_lack() => drop(self.damage.set(cause.to_string())),
            StoreError::Io(_) => {}
        }
        error
    }

    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.damage
            .get()
            .map_or(Ok(()), |reason| Err(StoreError::Damaged(reason.clone())))
    }
}

impl Drop for Folder {
    /// Closes the cached descriptors, because open files keep their disk space after deletion.
    fn drop(&mut self) {
        for table in self.lsm.current_version().iter_tables() {
            self.shared
                .descriptors
                .remove_for_table(&(self.lsm.id(), table.id()).into());
        }
    }
}
