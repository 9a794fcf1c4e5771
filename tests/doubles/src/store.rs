//! A store whose trees are in memory. Snapshots hold plain rows, unless the store is [linked](MemoryStore::linked).

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use coracle_contract::rows::{
    Changes, Entries, Live, Store, StoreError, Tree, TreeFile, TreeFiles,
};

/// The maximum number of tombstones and rows of cleared tables that a tree keeps, like an on-disk tree before a merge.
const MAX_DEAD: usize = 64;

/// A store of in-memory trees that can simulate a full disk.
#[derive(Debug)]
pub struct MemoryStore {
    flush_bytes: u64,
    is_linked: bool,
    full: Arc<AtomicBool>,
}

#[derive(Debug, Clone)]
struct MemoryTree {
    places: BTreeMap<Bytes, Option<Bytes>>,
    is_linked: bool,
    full: Arc<AtomicBool>,
}

impl MemoryStore {
    /// Creates a store in which a flush is due at `flush_bytes`. With 1, each write flushes the previous one.
    pub fn new(flush_bytes: u64) -> Arc<Self> {
        let full = Arc::default();
        Arc::new(Self {
            flush_bytes,
            is_linked: false,
            full,
        })
    }

    /// Makes a store whose snapshots hold linked rows, which schema changes need. A tree's manifest has all its
    /// contents, and its only file does not exist.
    pub fn linked(flush_bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            flush_bytes,
            is_linked: true,
            full: Arc::default(),
        })
    }

    fn tree(&self, places: BTreeMap<Bytes, Option<Bytes>>) -> Arc<dyn Tree> {
        Arc::new(MemoryTree {
            places,
            is_linked: self.is_linked,
            full: Arc::clone(&self.full),
        })
    }

    /// Sets whether flushes fail for lack of disk space.
    pub fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
    }
}

impl Store for MemoryStore {
    fn flush_bytes(&self) -> u64 {
        self.flush_bytes
    }

    fn create(&self) -> Result<Arc<dyn Tree>, StoreError> {
        Ok(self.tree(BTreeMap::new()))
    }

    /// A tree without files can only be empty.
    fn open(&self, manifest: &[u8], files: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError> {
        match files {
            [] => self.create(),
            _ if self.is_linked => {
                let places: Vec<(&[u8], Option<&[u8]>)> = postcard::from_bytes(manifest)
                    .map_err(|error| StoreError::Damaged(error.to_string()))?;
                let copy = Bytes::copy_from_slice;
                Ok(self.tree(
                    places
                        .into_iter()
                        .map(|(place, row)| (copy(place), row.map(copy)))
                        .collect(),
                ))
            }
            _ => Err(io::Error::from(io::ErrorKind::Unsupported).into()),
        }
    }
}

impl Tree for MemoryTree {
    fn get(&self, place: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.places.get(place).cloned().flatten())
    }

    fn range(&self, start: &[u8], end: &[u8], is_reverse: bool) -> Entries {
        assert!(start < end, "a range must not be empty");
        let found = self
            .places
            .range::<[u8], _>((Included(start), Excluded(end)));
        let mut found = Vec::from_iter(found.map(|(place, value)| (place.clone(), value.clone())));
        if is_reverse {
            found.reverse();
        }
        Box::new(found.into_iter().map(Ok))
    }

    fn with(&self, changes: Changes<'_, '_>, live: &Live) -> Result<Arc<dyn Tree>, StoreError> {
        if self.full.load(Ordering::Relaxed) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        let (mut next, copy) = (self.clone(), Bytes::copy_from_slice);
        next.places
            .extend(changes.map(|(place, value)| (copy(place), value.map(copy))));
        if next.places.len() > live.rows as usize + MAX_DEAD {
            next.places
                .retain(|place, value| value.is_some() && live.has(place));
        }
        Ok(Arc::new(next))
    }

    fn files(&self) -> Result<TreeFiles, StoreError> {
        let (mut manifest, mut files) = (Vec::new(), Vec::new());
        if self.is_linked {
            let places = self
                .places
                .iter()
                .map(|(place, row)| (&place[..], row.as_deref()));
            manifest = postcard::to_stdvec(&Vec::from_iter(places))
                .expect("invariant: plain data encodes");
            files.push(TreeFile {
                path: "in memory".into(),
                bytes: 0,
                checksum: 0,
            });
        }
        Ok(TreeFiles {
            manifest,
            files,
            pin: Arc::new(()),
        })
    }

    fn check(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
