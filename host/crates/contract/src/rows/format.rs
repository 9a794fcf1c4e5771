//! The encodings of rows in snapshot files.
//!
//! ```text
//! plain:   for each table by name:  u8 1 | name: bytes
//!            for each row by key:   u8 2 | key: bytes | u32 version | value: bytes
//! linked:  u8 3 | the listing in postcard: bytes    or    u8 5 | the listing and the migration state: bytes
//!            for each recent write: u8 2 | storage key: bytes | u32 version | value: bytes
//!                               or   u8 4 | storage key: bytes
//! bytes:   u32 length | so many bytes                                                   little-endian
//! ```
//!
//! The *plain* encoding is self-contained. The *linked* encoding refers to the files of a tree, and never leaves the
//! cluster. Only the linked encoding includes the internal tables of a schema change.
//!
//! A *tree* is an immutable, ordered map on disk that holds the rows of all of a state machine's tables.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::{RowsError, StoreError};
use super::scan::Range;
use super::table::{ID_BYTES, Row, Table, totals_mismatch};
use super::tree::{Store, TreeFile, TreeFiles};
use super::{
    Change, MAX_KEY_BYTES, MAX_NAME_BYTES, MAX_VALUE_BYTES, MigrationState, Rows, is_internal,
};

const TABLE: u8 = 1;
const ROW: u8 = 2;
const LISTING: u8 = 3;
const DELETION: u8 = 4;
/// Version 2 of the listing, which needs the feature `schema-changes`.
const LISTING_WITH_MIGRATION: u8 = 5;

const MAX_LISTING_BYTES: usize = 64 << 20;

/// A chunk of plain rows ends with the row that brings it to this size.
const CHUNK_BYTES: usize = 256 << 10;

/// An iterator over chunks of encoded rows.
pub type Chunks<'a> = Box<dyn Iterator<Item = Result<Vec<u8>, StoreError>> + 'a>;

#[derive(Serialize, Deserialize)]
struct Listing {
    tables: Vec<(String, Table)>,
    next_id: u64,
    manifest: Vec<u8>,
}

/// An iterator over chunks of plain rows. It verifies each table's totals, and ends after an error.
#[derive(Debug)]
pub struct PlainRows {
    /// The remaining tables.
    rows: Rows,
    /// The current table's next key, and the totals of its rows so far.
    progress: Option<(Bytes, Table)>,
}

impl Rows {
    pub fn plain(&self) -> PlainRows {
        PlainRows {
            rows: self.clone(),
            progress: None,
        }
    }

    /// Encodes the rows in the fastest form: linked if there are table files, which are also returned, and otherwise
    /// plain.
    ///
    /// During a schema change the rows are always linked, unless they have no store.
    pub fn linked(&self) -> Result<(Chunks<'_>, Option<TreeFiles>), StoreError> {
        let Some(files) = self.files()? else {
            let mut flushed = self.clone();
            if self.has_migration_state() {
                flushed.flush()?;
            }
            return Ok(match flushed.files()? {
                Some(files) => (
                    Box::new([Ok(flushed.listing(&files))].into_iter()),
                    Some(files),
                ),
                None => (Box::new(self.plain()), None),
            });
        };
        let listing = self.listing(&files);
        let live = self.live();
        let changes = self
            .recent
            .iter()
            .filter(move |(storage_key, _)| live.has(storage_key));
        let changes = changes.map(|(storage_key, change)| match &change.row {
            Some(row) => encode_record(ROW, storage_key, Some(row)),
            None => encode_record(DELETION, storage_key, None),
        });
        Ok((
            Box::new([listing].into_iter().chain(changes).map(Ok)),
            Some(files),
        ))
    }

    /// The files of the tree, if there are any.
    pub fn files(&self) -> Result<Option<TreeFiles>, StoreError> {
        let files = self.tree.as_ref().map(|tree| tree.files()).transpose()?;
        Ok(files.filter(|tree| !tree.files.is_empty()))
    }

    fn listing(&self, files: &TreeFiles) -> Vec<u8> {
        let tables = self.tables.iter().chain(&self.internal);
        let listing = Listing {
            tables: tables
                .map(|(name, table)| (name.clone(), table.clone()))
                .collect(),
            next_id: self.next_id,
            manifest: files.manifest.clone(),
        };
        let (tag, encoded) = match self.has_migration_state() {
            true => (
                LISTING_WITH_MIGRATION,
                postcard::to_stdvec(&(listing, self.migration())),
            ),
            false => (LISTING, postcard::to_stdvec(&listing)),
        };
        encode_record(
            tag,
            &encoded.expect("invariant: serializing to memory cannot fail"),
            None,
        )
    }

    /// Reads plain rows of at most `limit` bytes. The input may be an upload, so it is fully validated.
    pub fn read_plain(
        store: Option<Arc<dyn Store>>,
        input: &mut dyn Read,
        limit: u64,
    ) -> Result<Self, RowsError> {
        let (mut rows, mut input) = (Self::new(store), Input(input));
        let (mut name, mut last) = (String::new(), None);
        loop {
            match input.tag()? {
                None | Some(TABLE) if last.is_none() && !name.is_empty() => {
                    return Err(RowsError::Malformed("a table has no rows"));
                }
                None => return Ok(rows),
                Some(TABLE) => {
                    let next = String::from_utf8(input.bytes(MAX_NAME_BYTES)?);
                    let next = next.map_err(|_| RowsError::Name)?;
                    if next <= name {
                        return Err(RowsError::Malformed("its tables are out of order"));
                    }
                    (name, last) = (next, None);
                }
                Some(ROW) => {
                    let table = rows.table_for(&name)?;
                    let storage_key = table.storage_key(&input.bytes(MAX_KEY_BYTES)?);
                    if last
                        .replace(storage_key.clone())
                        .is_some_and(|last| last >= storage_key)
                    {
                        return Err(RowsError::Malformed("its keys are out of order"));
                    }
                    let old = Change {
                        row: None,
                        is_new: true,
                    };
                    rows.replace((&name, table), storage_key.into(), old, input.row()?, limit)?;
                    rows.accesses += u64::from(rows.tree.is_some());
                }
                _ => return Err(RowsError::Malformed("they are not plain rows")),
            }
        }
    }

    /// Reads the output of [`linked`](Self::linked), given its files.
    pub fn read_linked(
        store: Arc<dyn Store>,
        input: &mut dyn Read,
        files: &[TreeFile],
    ) -> Result<Self, RowsError> {
        let mut input = Input(input);
        let listing = match input.tag()? {
            Some(LISTING) => postcard::from_bytes(&input.bytes(MAX_LISTING_BYTES)?)
                .ok()
                .zip(Some(MigrationState::default())),
            Some(LISTING_WITH_MIGRATION) => {
                postcard::from_bytes(&input.bytes(MAX_LISTING_BYTES)?).ok()
            }
            _ => None,
        };
        let (listing, migration): (Listing, _) =
            listing.ok_or(RowsError::Malformed("they have no listing"))?;
        let (internal, tables): (Vec<_>, Vec<_>) = listing
            .tables
            .into_iter()
            .partition(|(name, _)| is_internal(name));
        let mut rows = Self {
            bytes: tables
                .iter()
                .map(|(_, table)| table.bytes)
                .fold(0, u64::saturating_add),
            tables: tables.into_iter().collect(),
            internal: internal.into_iter().collect(),
            migration: Arc::new(migration),
            next_id: listing.next_id,
            tree: Some(store.open(&listing.manifest, files)?),
            ..Self::new(Some(store))
        };
        // Count the files' excess size as freed, so that a merge that was due when the rows were saved becomes due
        // again.
        let on_disk = files
            .iter()
            .map(|file| file.bytes)
            .fold(0, u64::saturating_add);
        rows.freed_bytes = on_disk.saturating_sub(rows.stored_bytes());
        while let Some(tag) = input.tag()? {
            let storage_key = Bytes::from(input.bytes(ID_BYTES + MAX_KEY_BYTES)?);
            let row = match tag {
                ROW => Some(input.row()?),
                DELETION => None,
                _ => return Err(RowsError::Malformed("a record is of an unknown kind")),
            };
            rows.recent
                .set(storage_key.into(), Change { row, is_new: false });
        }
        Ok(rows)
    }
}

impl PlainRows {
    fn chunk(&mut self, name: &str, table: &Table) -> Result<Vec<u8>, StoreError> {
        let (mut chunk, (start, mut totals)) = match self.progress.take() {
            Some(progress) => (Vec::new(), progress),
            None => (
                encode_record(TABLE, name.as_bytes(), None),
                (Bytes::new(), Table::new(table.id)),
            ),
        };
        let (range, mut next, mut is_valid) = (
            Range {
                start: &start,
                ..Range::default()
            },
            None,
            true,
        );
        self.rows.scan(name, range, &mut |key, row| {
            if chunk.len() >= CHUNK_BYTES {
                next = Some(Bytes::copy_from_slice(key));
                return false;
            }
            chunk.extend(encode_record(ROW, key, Some(row)));
            is_valid = totals.add(name, key, row).is_ok();
            is_valid
        })?;
        match next {
            Some(next) => self.progress = Some((next, totals)),
            None if is_valid && totals == *table => self.rows.clear(name),
            None => return Err(totals_mismatch(name)),
        }
        Ok(chunk)
    }
}

impl Iterator for PlainRows {
    type Item = Result<Vec<u8>, StoreError>;

    /// Returns the next chunk, which is never empty.
    fn next(&mut self) -> Option<Self::Item> {
        let (name, table) = self.rows.tables.first()?;
        let chunk = self.chunk(&name.clone(), &table.clone());
        Some(chunk.inspect_err(|_| self.rows = Rows::default()))
    }
}

fn encode_record(tag: u8, first: &[u8], row: Option<&Row>) -> Vec<u8> {
    let len = |bytes: &[u8]| (bytes.len() as u32).to_le_bytes();
    match row {
        Some(row) => [
            &[tag][..],
            &len(first),
            first,
            &row.version().to_le_bytes(),
            &len(row.value()),
            row.value(),
        ]
        .concat(),
        None => [&[tag][..], &len(first), first].concat(),
    }
}

struct Input<'a>(&'a mut dyn Read);

impl Input<'_> {
    /// Reads the tag of the next record, or none at the end of the input.
    fn tag(&mut self) -> Result<Option<u8>, StoreError> {
        let mut tag = [0];
        Ok((self.0.read(&mut tag)? == 1).then_some(tag[0]))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), RowsError> {
        self.0
            .read_exact(bytes)
            .map_err(|error| match error.kind() {
                std::io::ErrorKind::UnexpectedEof => {
                    RowsError::Malformed("the last one is cut off")
                }
                _ => StoreError::Io(error).into(),
            })
    }

    fn read_u32(&mut self) -> Result<u32, RowsError> {
        let mut bytes = [0; 4];
        self.fill(&mut bytes).map(|()| u32::from_le_bytes(bytes))
    }

    fn bytes(&mut self, max_bytes: usize) -> Result<Vec<u8>, RowsError> {
        let len = Some(self.read_u32()? as usize).filter(|len| *len <= max_bytes);
        let mut bytes =
            vec![0; len.ok_or(RowsError::Malformed("a name, key or value is too long"))?];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn row(&mut self) -> Result<Row, RowsError> {
        Ok(Row::new(self.read_u32()?, &self.bytes(MAX_VALUE_BYTES)?))
    }
}
