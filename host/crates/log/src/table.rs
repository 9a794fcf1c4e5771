//! The redb table that stores the log. Only this module and [`crate::backend`] use redb directly.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. It is stored as *rows* of a redb
//! table.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};

use bytes::Bytes;
use coracle_driver::{Disk, File, LogError};
use redb::{
    CompactionError, Database, Durability, ReadOnlyTable, ReadableDatabase, ReadableTable,
    TableDefinition, WriteTransaction,
};

use crate::backend::{Backend, DiskFailure};
use crate::errors::{catch_engine_panic, damaged, io_error, refused};
use crate::identity::Identity;

const ROWS: TableDefinition<'static, u64, &[u8]> = TableDefinition::new("rows");
const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta");
const IDENTITY: &str = "identity";

/// Rows in key order, shared copy-on-write with views.
type Unmerged = Arc<Vec<(u64, Bytes)>>;

/// The open database.
#[derive(Debug)]
pub(crate) struct Table {
    /// `None` once closed.
    database: RwLock<Option<Database>>,
    /// The newest rows, which are durable only in the journal. The journal's size bounds them.
    unmerged: Mutex<Unmerged>,
    file: Weak<dyn File>,
    failure: DiskFailure,
    two_phase: bool,
}

/// The changes made by one transaction.
#[derive(Debug)]
pub(crate) struct Change<I> {
    /// Rows to add.
    pub(crate) rows: I,
    /// The key below which rows are deleted.
    pub(crate) delete_below: Option<u64>,
    /// Whether to spend a second sync so that the next startup need not scan the whole file.
    pub(crate) quick_repair: bool,
}

/// The table as it was when the view was taken.
pub(crate) struct View<'a> {
    /// `None` only while it is dropped.
    rows: Option<ReadOnlyTable<u64, &'static [u8]>>,
    unmerged: Unmerged,
    table: &'a Table,
}

impl Table {
    /// Creates the file under a temporary name and renames it: a kill while redb creates a file
    /// leaves one that can never be opened.
    pub(crate) fn create(
        disk: &dyn Disk,
        path: &Path,
        temporary: &Path,
        identity: &Identity,
    ) -> Result<(), LogError> {
        let context = "creating the log";
        let file = disk.open(temporary, true).map_err(io_error(context))?;
        let file: Arc<dyn File> = Arc::from(file);
        let table = Self::start(file.clone(), MIN_CACHE_BYTES, true)?;
        table.write_identity(identity)?;
        table.close()?;
        file.sync().map_err(io_error(context))?;
        disk.rename(temporary, path).map_err(io_error(context))
    }

    /// Durably copies all rows into a new file. Must not run concurrently with writes.
    pub(crate) fn copy_to(&self, disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
        let context = "copying the log";
        let file: Arc<dyn File> = Arc::from(disk.open(path, true).map_err(io_error(context))?);
        let copy = Self::start(Arc::clone(&file), MIN_CACHE_BYTES, true)?;
        copy.write_identity(&self.identity()?)?;
        copy.transaction(context, true, |transaction| {
            let mut rows = transaction
                .open_table(ROWS)
                .map_err(|error| copy.failed(context, error))?;
            self.view()?.each(|key, value| {
                rows.insert(key, value)
                    .map(drop)
                    .map_err(|error| copy.failed(context, error))
            })
        })?;
        copy.close()?;
        file.sync().map_err(io_error(context))
    }

    /// Opens an existing file and makes sure that what is read from it is durable.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: &Path,
        cache_bytes: usize,
        two_phase: bool,
    ) -> Result<Self, LogError> {
        let context = "opening the log";
        let file = disk.open(path, false).map_err(io_error(context))?;
        let file: Arc<dyn File> = Arc::from(file);
        if file.is_empty().map_err(io_error(context))? {
            return Err(damaged("the log file is empty"));
        }
        let table = Self::start(file.clone(), cache_bytes.max(MIN_CACHE_BYTES), two_phase)?;
        // Sync first. A process killed between write and sync leaves rows only in the page cache, and a vote in those
        // rows must be durable before the node acts on it.
        file.sync().map_err(io_error(context))?;
        Ok(table)
    }

    fn start(file: Arc<dyn File>, cache_bytes: usize, two_phase: bool) -> Result<Self, LogError> {
        let context = "opening the log";
        let failure = DiskFailure::default();
        let backend = Backend::new(Arc::clone(&file), failure.clone());
        let database = catch_engine_panic(context, || {
            Database::builder()
                .set_cache_size(cache_bytes)
                .create_with_backend(backend)
                .map_err(|error| classify(&failure, context, error))
        })
        .map_err(|error| failure.or(context, || error))?;
        Ok(Self {
            database: RwLock::new(Some(database)),
            unmerged: Mutex::default(),
            file: Arc::downgrade(&file),
            failure,
            two_phase,
        })
    }

    fn write_identity(&self, identity: &Identity) -> Result<(), LogError> {
        let context = "creating the log";
        self.transaction(context, true, |transaction| {
            let mut meta = transaction
                .open_table(META)
                .map_err(|error| self.failed(context, error))?;
            meta.insert(IDENTITY, identity.encode().as_slice())
                .map_err(|error| self.failed(context, error))?;
            transaction
                .open_table(ROWS)
                .map_err(|error| self.failed(context, error))?;
            Ok(())
        })
    }

    pub(crate) fn identity(&self) -> Result<Identity, LogError> {
        Identity::decode(&self.identity_bytes()?)
            .map_err(|error| damaged(format!("invalid identity record in the log: {}", error.0)))
    }

    pub(crate) fn identity_bytes(&self) -> Result<Vec<u8>, LogError> {
        let context = "reading the log's identity";
        catch_engine_panic(context, || {
            self.with_database(|database| {
                let transaction = database
                    .begin_read()
                    .map_err(|error| self.failed(context, error))?;
                let meta = transaction
                    .open_table(META)
                    .map_err(|error| self.failed(context, error))?;
                let value = meta
                    .get(IDENTITY)
                    .map_err(|error| self.failed(context, error))?
                    .ok_or_else(|| damaged("the log has no identity record"))?;
                Ok(value.value().to_vec())
            })
        })
    }

    /// Buffers rows that are durable in the journal. The next transaction merges them into redb.
    pub(crate) fn hold(&self, rows: impl Iterator<Item = (u64, Vec<u8>)>) {
        Arc::make_mut(&mut self.unmerged()).extend(rows.map(|(key, row)| (key, row.into())));
    }

    /// Makes the rows from the journal durable in redb, if there are any.
    pub(crate) fn merge(&self) -> Result<(), LogError> {
        if self.unmerged().is_empty() {
            return Ok(());
        }
        self.write(Change {
            rows: std::iter::empty(),
            delete_below: None,
            quick_repair: false,
        })
    }

    /// Applies `change` and merges the buffered rows in one durable transaction.
    pub(crate) fn write(
        &self,
        change: Change<impl Iterator<Item = (u64, Vec<u8>)>>,
    ) -> Result<(), LogError> {
        let context = "writing the log";
        let unmerged = self.unmerged().clone();
        let live = unmerged
            .iter()
            .filter(|(key, _)| *key >= change.delete_below.unwrap_or(0));
        let new = change.rows.map(|(key, row)| (key, row.into()));
        self.transaction(context, change.quick_repair, |transaction| {
            let mut rows = transaction
                .open_table(ROWS)
                .map_err(|error| self.failed(context, error))?;
            if let Some(cut) = change.delete_below {
                rows.retain_in(..cut, |_, _| false)
                    .map_err(|error| self.failed(context, error))?;
            }
            for (key, value) in live.cloned().chain(new) {
                rows.insert(key, &*value)
                    .map_err(|error| self.failed(context, error))?;
            }
            Ok(())
        })?;
        *self.unmerged() = Unmerged::default();
        Ok(())
    }

    fn unmerged(&self) -> MutexGuard<'_, Unmerged> {
        self.unmerged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn transaction(
        &self,
        context: &str,
        quick_repair: bool,
        work: impl FnOnce(&WriteTransaction) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        catch_engine_panic(context, || {
            self.with_database(|database| {
                let mut transaction = database
                    .begin_write()
                    .map_err(|error| self.failed(context, error))?;
                transaction
                    .set_durability(Durability::Immediate)
                    .map_err(|error| self.failed(context, error))?;
                transaction.set_two_phase_commit(self.two_phase);
                transaction.set_quick_repair(quick_repair);
                work(&transaction)?;
                transaction
                    .commit()
                    .map_err(|error| self.failed(context, error))
            })
        })
        .map_err(|error| self.failure.or(context, || error))
    }

    /// Returns a view as of the last commit. Drop it promptly, because it prevents page reuse.
    pub(crate) fn view(&self) -> Result<View<'_>, LogError> {
        // Clone these first, so that a concurrent merge can duplicate rows but cannot hide them.
        let unmerged = self.unmerged().clone();
        let context = "reading the log";
        catch_engine_panic(context, || {
            self.with_database(|database| {
                let transaction = database
                    .begin_read()
                    .map_err(|error| self.failed(context, error))?;
                let rows = transaction
                    .open_table(ROWS)
                    .map_err(|error| self.failed(context, error))?;
                Ok(View {
                    rows: Some(rows),
                    unmerged,
                    table: self,
                })
            })
        })
    }

    /// The length of the file; 0 once it is closed.
    pub(crate) fn file_bytes(&self) -> Result<u64, LogError> {
        let len = self.file.upgrade().map_or(Ok(0), |file| file.len());
        len.map_err(io_error("reading the size of the log"))
    }

    /// Returns free pages to the file system, blocking readers. Returns `false` if an open view prevented compaction.
    pub(crate) fn compact(&self) -> Result<bool, LogError> {
        let context = "compacting the log";
        let mut database = self
            .database
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        catch_engine_panic(context, || match database.as_mut().map(Database::compact) {
            Some(Ok(_)) => Ok(true),
            Some(Err(CompactionError::TransactionInProgress)) | None => Ok(false),
            Some(Err(error)) => Err(self.failed(context, error)),
        })
        .map_err(|error| self.failure.or(context, || error))
    }

    /// Closes the file. Later reads and writes fail.
    pub(crate) fn close(&self) -> Result<(), LogError> {
        let context = "closing the log";
        let database = {
            let mut database = self
                .database
                .write()
                .unwrap_or_else(PoisonError::into_inner);
            database.take()
        };
        catch_engine_panic(context, || match database {
            Some(database) => database
                .close()
                .map_err(|error| self.failed(context, error)),
            None => Ok(()),
        })
    }

    fn with_database<T>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let database = self.database.read().unwrap_or_else(PoisonError::into_inner);
        match database.as_ref() {
            Some(database) => work(database),
            None => Err(refused("using the log", "the log is closed")),
        }
    }

    fn failed(&self, context: &str, error: impl Into<redb::Error>) -> LogError {
        classify(&self.failure, context, error)
    }
}

impl Drop for Table {
    /// Closes the database under the panic guard: redb writes on close, and may panic if the file is corrupt.
    fn drop(&mut self) {
        let _ = self.close();
    }
}

impl Drop for View<'_> {
    /// Ends the read transaction, catching any panic in redb.
    fn drop(&mut self) {
        let rows = self.rows.take();
        let _ = catch_engine_panic("closing a read transaction on the log", || {
            drop(rows);
            Ok(())
        });
    }
}

impl View<'_> {
    fn rows(&self) -> Result<&ReadOnlyTable<u64, &'static [u8]>, LogError> {
        let rows = self.rows.as_ref();
        rows.ok_or_else(|| refused("reading the log", "the read transaction has ended"))
    }

    /// The key of the last row, or 0.
    pub(crate) fn last_key(&self) -> Result<u64, LogError> {
        if let Some((key, _)) = self.unmerged.last() {
            return Ok(*key);
        }
        let context = "reading the log";
        catch_engine_panic(context, || {
            let last = self
                .rows()?
                .last()
                .map_err(|error| self.table.failed(context, error))?;
            Ok(last.map_or(0, |(key, _)| key.value()))
        })
    }

    /// Calls `work` with a row's value. Returns `None` if the row does not exist.
    pub(crate) fn row<T>(
        &self,
        key: u64,
        work: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, LogError> {
        if let Ok(at) = self.unmerged.binary_search_by_key(&key, |(key, _)| *key) {
            return Ok(Some(work(&self.unmerged[at].1)));
        }
        let context = "reading the log";
        catch_engine_panic(context, || {
            let value = self
                .rows()?
                .get(key)
                .map_err(|error| self.table.failed(context, error))?;
            Ok(value.map(|value| work(value.value())))
        })
    }

    /// Calls `work` for each row in key order. Must not run concurrently with writes.
    pub(crate) fn each(
        &self,
        mut work: impl FnMut(u64, &[u8]) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let context = "reading the log";
        catch_engine_panic(context, || {
            let rows = self
                .rows()?
                .iter()
                .map_err(|error| self.table.failed(context, error))?;
            for row in rows {
                let (key, value) = row.map_err(|error| self.table.failed(context, error))?;
                work(key.value(), value.value())?;
            }
            self.unmerged
                .iter()
                .try_for_each(|(key, value)| work(*key, value))
        })
    }
}

/// The minimum size of redb's cache.
const MIN_CACHE_BYTES: usize = 1024 * 1024;

/// Converts a redb error. A recorded I/O error takes precedence, and most other errors mean corruption.
fn classify(failure: &DiskFailure, context: &str, error: impl Into<redb::Error>) -> LogError {
    let error = error.into();
    failure.or(context, || match error {
        redb::Error::DatabaseAlreadyOpen | redb::Error::ValueTooLarge(_) => {
            refused(context, error.to_string())
        }
        error => damaged(format!("{context}: {error}")),
    })
}
