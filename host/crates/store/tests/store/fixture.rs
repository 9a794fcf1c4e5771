//! A store in a folder of its own, and short ways to use rows.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_contract::rows::{Range, Row, Rows, RowsError, Store, StoreError, TreeFile};
use coracle_store::{DiskStore, StoreOptions};
use tempfile::TempDir;

pub(crate) type Pairs = Vec<(Vec<u8>, Row)>;

pub(crate) struct Fixture {
    pub(crate) store: Arc<dyn Store>,
    folder: TempDir,
}

/// Linked rows with copies of their files.
pub(crate) struct Saved {
    pub(crate) bytes: Vec<u8>,
    pub(crate) files: Vec<TreeFile>,
    pub(crate) _folder: TempDir,
}

impl Fixture {
    pub(crate) fn new(flush_bytes: u64) -> Self {
        Self::with(flush_bytes, |_| {})
    }

    pub(crate) fn with(flush_bytes: u64, change: impl FnOnce(&mut StoreOptions)) -> Self {
        let folder = folder();
        let mut options = StoreOptions {
            folder: folder.path().into(),
            flush_bytes,
            ..StoreOptions::default()
        };
        change(&mut options);
        Self {
            store: Arc::new(DiskStore::new(options)),
            folder,
        }
    }

    pub(crate) fn rows(&self) -> Rows {
        Rows::new(Some(self.store.clone()))
    }

    pub(crate) fn open(&self, saved: &Saved) -> Result<Rows, RowsError> {
        let (store, input) = (self.store.clone(), &mut &saved.bytes[..]);
        match saved.files.is_empty() {
            true => Rows::read_plain(Some(store), input, u64::MAX),
            false => Rows::read_linked(store, input, &saved.files),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        inside(self.folder.path()).next().is_none()
    }

    /// Of the files with rows, in all folders.
    pub(crate) fn sizes(&self) -> Vec<u64> {
        let files = inside(self.folder.path()).flat_map(|tree| inside(&tree.join("tables")));
        files
            .filter_map(|file| Some(file.metadata().ok()?.len()))
            .collect()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.sizes().iter().sum()
    }
}

impl Saved {
    pub(crate) fn of(rows: &Rows) -> Self {
        let (folder, (chunks, tree)) = (folder(), rows.linked().unwrap());
        let mut files = Vec::from_iter(tree.iter().flat_map(|tree| tree.files.clone()));
        for (at, file) in files.iter_mut().enumerate() {
            let copy = folder.path().join(at.to_string());
            fs::copy(&file.path, &copy).unwrap();
            file.path = copy;
        }
        Self {
            bytes: chunks.flat_map(Result::unwrap).collect(),
            files,
            _folder: folder,
        }
    }
}

/// In memory where that is possible, because the tests sync thousands of times.
pub(crate) fn folder() -> TempDir {
    tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .unwrap()
}

fn inside(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

pub(crate) fn key(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

pub(crate) fn put(rows: &mut Rows, table: &str, keys: impl IntoIterator<Item = u32>, value: &[u8]) {
    for number in keys {
        rows.put(table, &key(number), Row::new(1, value), u64::MAX)
            .unwrap();
    }
}

pub(crate) fn remove(rows: &mut Rows, table: &str, keys: impl IntoIterator<Item = u32>) {
    for number in keys {
        assert!(rows.remove(table, &key(number)).unwrap());
    }
}

pub(crate) fn flush_if_due(rows: &mut Rows) {
    if rows.is_flush_due() {
        rows.flush().unwrap();
    }
}

pub(crate) fn all(is_reverse: bool) -> Range<'static> {
    Range {
        is_reverse,
        ..Range::default()
    }
}

pub(crate) fn scan(
    rows: &mut Rows,
    table: &str,
    range: Range<'_>,
    most: usize,
) -> Result<Pairs, StoreError> {
    let mut found = Vec::new();
    rows.scan(table, range, &mut |key, row| {
        found.push((key.to_vec(), row.clone()));
        found.len() < most
    })?;
    Ok(found)
}

pub(crate) fn plain(rows: &Rows) -> Vec<u8> {
    rows.plain().flat_map(Result::unwrap).collect()
}
