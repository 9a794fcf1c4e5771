//! An immutable tree of rows on disk.

use std::sync::{Arc, Mutex};
use std::{fmt, iter};

use bytes::Bytes;
use coracle_contract::rows::{Changes, Compaction, Entries, Live, StoreError, Tree, TreeFiles};

use crate::folder::Folder;
use crate::locked;
use crate::version::{Version, check_trailer};

/// The files of a tree. While the tree is its folder's newest, merges replace them with equivalent files.
pub(crate) type Slot = Mutex<Arc<Version>>;

pub(crate) struct DiskTree {
    pub(crate) slot: Arc<Slot>,
    pub(crate) folder: Arc<Folder>,
}

impl DiskTree {
    fn version(&self) -> Arc<Version> {
        Arc::clone(&locked(&self.slot))
    }
}

impl Tree for DiskTree {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.version()
            .get(key)
            .map_err(|error| self.folder.failed(error))
    }

    fn range(&self, start: &[u8], end: &[u8], is_reverse: bool) -> Entries {
        let pin = (self.version(), Arc::clone(&self.folder));
        let mut entries = pin.0.range(start, end);
        Box::new(iter::from_fn(move || {
            let (_version, folder) = &pin;
            let next = if is_reverse {
                entries.next_back()
            } else {
                entries.next()
            };
            Some(next?.map_err(|error| folder.failed(error)))
        }))
    }

    fn with(&self, changes: Changes<'_, '_>, live: &Live) -> Result<Arc<dyn Tree>, StoreError> {
        self.check()?;
        if let Some(tree) = self.folder.flush(&self.slot, changes, live)? {
            return Ok(Arc::new(tree));
        }
        // Another copy of this tree has advanced the folder, so fork into a new folder.
        let current_files = self.files()?;
        Folder::open(
            &self.folder.shared,
            Some((&current_files.manifest, &current_files.files)),
        )?
        .with(changes, live)
    }

    fn files(&self) -> Result<TreeFiles, StoreError> {
        self.check()?;
        let version = self.version();
        self.folder.read_back(version.tables())?;
        let files = version
            .tables()
            .map(|table| self.folder.file(table))
            .collect::<Result<Vec<_>, _>>()?;
        // Verify the files first. A snapshot of them lets the log be compacted, and the log may be the last intact
        // copy.
        files.iter().try_for_each(check_trailer)?;
        Ok(TreeFiles {
            manifest: version.manifest(),
            files,
            pin: Arc::new((version, Arc::clone(&self.folder))),
        })
    }

    fn check(&self) -> Result<(), StoreError> {
        self.folder.check()
    }

    fn compact(&self) {
        self.folder.request_compaction();
    }

    fn compaction(&self) -> Compaction {
        self.folder.compaction()
    }
}

impl fmt::Debug for DiskTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskTree").finish_non_exhaustive()
    }
}
