//! Tracks the totals of an fsm's rows, the cost of accessing them, and the integrity of their files. Nothing here is
//! replicated.
//!
//! The *catalog* is a stored table that describes the keys, row types and indexes of the other tables.

use std::sync::Arc;

use coracle_contract::catalog::{CATALOG, Catalog};
use coracle_contract::migration::MigrationStatus;
use coracle_contract::rows::{Rows, RowsSummary, StoreError, TreeFile};

/// The fuel that takes about as long as one access to the table files. Guests are charged less, because most of their
/// accesses hit the cache.
const ACCESS_FUEL: u64 = 500_000;

/// Monitors one fsm's rows across instances and sleep.
#[derive(Debug, Default)]
pub(super) struct RowMonitor {
    summary: Option<Arc<RowsSummary>>,
    /// The catalog, with the checksum of the catalog table at the time it was read.
    catalog: Option<(u64, Arc<Catalog>)>,
    migration: Option<Arc<MigrationStatus>>,
    sum: u64,
    accesses: u64,
    fuel: u64,
    /// Whether the table files need verification, because they may be shared with a snapshot that was found corrupt.
    is_suspect: bool,
}

impl RowMonitor {
    /// Updates the summary and counters from the live instance's rows.
    pub(super) fn note(&mut self, rows: Option<&Rows>) {
        let (sum, accesses) = rows.map_or((0, 0), |rows| (rows.sum(), rows.accesses()));
        if std::mem::replace(&mut self.sum, sum) != sum {
            self.summary = rows.and_then(Rows::summary).map(Arc::new);
        }
        self.refresh_catalog(rows);
        self.migration = rows.and_then(MigrationStatus::of).map(Arc::new);
        let new_accesses = accesses.saturating_sub(std::mem::replace(&mut self.accesses, accesses));
        self.fuel = self
            .fuel
            .saturating_add(new_accesses.saturating_mul(ACCESS_FUEL));
    }

    /// Reloads the catalog if it has changed. A failed read is retried next time; the guest's reads report corruption.
    fn refresh_catalog(&mut self, rows: Option<&Rows>) {
        let mut tables = self.summary.iter().flat_map(|summary| &summary.tables);
        let sum = tables
            .find(|table| table.name == CATALOG)
            .map(|table| table.sum);
        if sum != self.catalog.as_ref().map(|(sum, _)| *sum) {
            let catalog = rows.and_then(|rows| Catalog::read(&mut rows.clone()).ok());
            self.catalog = sum.zip(catalog.map(Arc::new));
        }
    }

    pub(super) fn catalog(&self) -> Option<Arc<Catalog>> {
        self.catalog
            .as_ref()
            .map(|(_, catalog)| Arc::clone(catalog))
    }

    pub(super) fn migration(&self) -> Option<Arc<MigrationStatus>> {
        self.migration.clone()
    }

    /// Returns the latest summary of the rows.
    pub(super) fn summary(&self) -> Option<Arc<RowsSummary>> {
        self.summary.clone()
    }

    /// Returns the cost, as fuel, of replaying the file accesses since the previous call.
    pub(super) fn take_fuel(&mut self) -> u64 {
        std::mem::take(&mut self.fuel)
    }

    /// Makes the next [`check`](Self::check) verify the files in full.
    pub(super) fn distrust_files(&mut self) {
        self.is_suspect = true;
    }

    /// Fails if the table files are known to be corrupt. Suspect files are verified in full until they pass.
    pub(super) fn check(&mut self, rows: &Rows) -> Result<(), StoreError> {
        if self.is_suspect
            && let Some(tree) = rows.files()?
        {
            tree.files.iter().try_for_each(TreeFile::verify)?;
        }
        self.is_suspect = false;
        rows.check()
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::{AtomicU32, Ordering};

    use bytes::Bytes;
    use coracle_contract::rows::{Changes, Entries, Live, Row, Store, Tree, TreeFiles};

    use super::*;

    /// An empty tree that counts how often its files are listed. The first listing fails for lack of memory.
    #[derive(Debug, Clone, Default)]
    struct Listed(Arc<AtomicU32>);

    impl Store for Listed {
        fn flush_bytes(&self) -> u64 {
            1 << 20
        }

        fn create(&self) -> Result<Arc<dyn Tree>, StoreError> {
            Ok(Arc::new(self.clone()))
        }

        fn open(&self, _: &[u8], _: &[TreeFile]) -> Result<Arc<dyn Tree>, StoreError> {
            self.create()
        }
    }

    impl Tree for Listed {
        fn get(&self, _: &[u8]) -> Result<Option<Bytes>, StoreError> {
            Ok(None)
        }

        fn range(&self, _: &[u8], _: &[u8], _: bool) -> Entries {
            Box::new(std::iter::empty())
        }

        fn with(&self, _: Changes<'_, '_>, _: &Live) -> Result<Arc<dyn Tree>, StoreError> {
            self.create()
        }

        fn files(&self) -> Result<TreeFiles, StoreError> {
            if self.0.fetch_add(1, Ordering::Relaxed) == 0 {
                return Err(io::Error::from(io::ErrorKind::OutOfMemory).into());
            }
            Ok(TreeFiles {
                manifest: Vec::new(),
                files: Vec::new(),
                pin: Arc::new(()),
            })
        }

        fn check(&self) -> Result<(), StoreError> {
            Ok(())
        }
    }

    #[test]
    fn suspect_files_are_read_again_after_a_lack_and_not_after_a_success() {
        let store = Listed::default();
        let mut rows = Rows::new(Some(Arc::new(store.clone())));
        rows.put("t", b"a", Row::new(1, b"1"), u64::MAX).unwrap();
        rows.flush().unwrap();
        let mut monitor = RowMonitor::default();
        monitor.distrust_files();

        assert!(monitor.check(&rows).is_err_and(|error| error.is_lack()));
        monitor.check(&rows).unwrap();
        monitor.check(&rows).unwrap();

        assert_eq!(store.0.load(Ordering::Relaxed), 2);
    }
}
