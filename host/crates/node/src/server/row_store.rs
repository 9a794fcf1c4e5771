//! The node's storage for table rows. Its directory and timer are created on first use.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use coracle_contract::rows::{Store, StoreError, Tree, TreeFile};
use coracle_runtime::Share;
use coracle_store::{DiskStore, Room, StoreOptions};
use tokio::sync::Notify;

use crate::config;
use crate::files::{create_private_folder, empty_folder};

/// The scratch directory of the trees, in the data directory.
pub(crate) const ROWS: &str = "rows";

/// The interval at which the cache's size is counted toward the memory for guests.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct RowStore {
    trees: DiskStore,
    folder: PathBuf,
    used: Notify,
}

impl RowStore {
    /// Creates the store and deletes the previous run's files. Snapshots have their own links to the files they need.
    pub(super) fn emptied(
        folder: PathBuf,
        settings: config::Store,
        room: Room,
    ) -> io::Result<Arc<Self>> {
        empty_folder(&folder)?;
        let trees = DiskStore::new(StoreOptions {
            folder: folder.clone(),
            cache_bytes: settings.cache_bytes,
            flush_bytes: settings.flush_bytes,
            room,
            merges_in_background: true,
        });
        Ok(Arc::new(Self {
            trees,
            folder,
            used: Notify::new(),
        }))
    }

    /// Periodically sets `share` to the size of the cache.
    pub(super) async fn count_cache(self: Arc<Self>, mut share: Share) {
        self.used.notified().await;
        loop {
            share.set(self.trees.cached_bytes());
            tokio::time::sleep(COUNT_INTERVAL).await;
        }
    }

    fn prepared(&self) -> io::Result<&DiskStore> {
        create_private_folder(&self.folder)?;
        self.used.notify_one();
        Ok(&self.trees)
    }
}

impl Store for RowStore {
    fn flush_bytes(&self) -> u64 {
        self.trees.flush_bytes()
    }

    fn create(&self) -> Result<Arc<dyn Tree>, StoreError> {
        self.prepared()?.create()
    }

    fn open(&self, manifest: &[u8], files: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError> {
        self.prepared()?.open(manifest, files)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_folder_is_emptied_at_the_start() {
        let data = tempfile::tempdir().unwrap();
        let folder = data.path().join(ROWS);
        fs::create_dir_all(folder.join("left")).unwrap();
        let room = StoreOptions::default().room;
        let store = RowStore::emptied(folder.clone(), config::Store::default(), room).unwrap();
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
        let _tree = store.create().unwrap();
        assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
    }
}
