//! Reads rows from snapshot files.

use std::io::{self, BufReader, Read};
use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsError, RowsSummary, Store, StoreError, TreeFile};

use super::header::SnapshotHeader;
use super::key_archive::ArchiveSummary;
use super::options::CHUNK_BYTES;
use crate::{Section, SnapshotError, SnapshotReader};

/// Where a snapshot has a set of rows.
#[derive(Debug)]
pub(super) struct RowsPlace<'a> {
    /// The section, whose remainder they take.
    pub(super) section: Section,
    /// Their first bytes, which were already read from the section.
    pub(super) start: &'a [u8],
    /// Their linked files. Without any, the rows are plain.
    pub(super) files: Vec<TreeFile>,
}

/// Splits a snapshot's linked files into those of the fsm's tables and those of its idempotency keys.
pub(super) fn split_files<'a>(
    reader: &'a dyn SnapshotReader,
    keys: &ArchiveSummary,
) -> (&'a [TreeFile], &'a [TreeFile]) {
    let files = reader.files();
    files.split_at(files.len().saturating_sub(keys.files as usize))
}

/// Reads a snapshot's rows, if any. The reader must not be past the session section. Linked table files are only
/// opened. Plain rows are read in full, and spill to the store if they are large.
///
/// # Errors
/// Fails if the file cannot be read, or if its rows do not match the header.
pub fn read_rows(
    store: Option<Arc<dyn Store>>,
    reader: &mut dyn SnapshotReader,
) -> Result<Option<Rows>, SnapshotError> {
    read_within(store, reader, u64::MAX)?.map_err(|error| match error {
        RowsError::Store(error) => error.into(),
        error => damaged(&error),
    })
}

/// Reads rows like [`read_rows`], but at most `limit` bytes. The outer error means that the snapshot file could not be
/// read, and the inner error that the rows could not be loaded.
pub(super) fn read_within(
    store: Option<Arc<dyn Store>>,
    reader: &mut dyn SnapshotReader,
    limit: u64,
) -> Result<Result<Option<Rows>, RowsError>, SnapshotError> {
    // Callers that need the rest of the header report its decoding errors.
    let Ok(SnapshotHeader {
        rows: Some(summary),
        keys,
        ..
    }) = SnapshotHeader::decode(reader.header())
    else {
        return Ok(Ok(None));
    };
    let needed = summary.bytes();
    if needed > limit {
        return Ok(Err(RowsError::Full { needed, limit }));
    }
    let place = RowsPlace {
        section: Section::Rows,
        start: &[],
        files: split_files(reader, &keys).0.to_vec(),
    };
    Ok(read_section(store, reader, &place, &summary)?.map(Some))
}

/// Reads the rows at `place`, which must have the totals `summary`. The errors are those of [`read_within`].
pub(super) fn read_section(
    store: Option<Arc<dyn Store>>,
    reader: &mut dyn SnapshotReader,
    place: &RowsPlace<'_>,
    summary: &RowsSummary,
) -> Result<Result<Rows, RowsError>, SnapshotError> {
    let mut section = Input {
        reader,
        section: place.section,
        failed: None,
    };
    let mut input = BufReader::with_capacity(CHUNK_BYTES, place.start.chain(&mut section));
    let read = match store {
        Some(store) if !place.files.is_empty() => {
            Rows::read_linked(store, &mut input, &place.files)
        }
        store => Rows::read_plain(store, &mut input, summary.bytes()),
    };
    let read = match read {
        Ok(rows) if rows.summary().as_ref() == Some(summary) => Ok(rows),
        Ok(_) | Err(RowsError::Full { .. }) => Err(RowsError::Malformed(
            "the rows do not match the totals in the snapshot header",
        )),
        Err(error) => Err(error),
    };
    section.failed.map_or(Ok(read), Err)
}

struct Input<'a> {
    reader: &'a mut dyn SnapshotReader,
    section: Section,
    /// The error from reading the file, if any.
    failed: Option<SnapshotError>,
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.reader.read(self.section, buffer.len());
        let bytes =
            bytes.map_err(|error| io::Error::other(self.failed.insert(error).to_string()))?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

impl From<StoreError> for SnapshotError {
    fn from(error: StoreError) -> Self {
        match error {
            // `StorageFull` makes the worker wait, which also suits a temporary lack of descriptors or memory.
            error if error.is_lack() => Self::Io {
                context: "accessing the snapshot's table files".into(),
                source: io::Error::new(io::ErrorKind::StorageFull, error),
            },
            StoreError::Io(source) if source.kind() != io::ErrorKind::NotFound => Self::Io {
                context: "accessing the snapshot's table files".into(),
                source,
            },
            error => damaged(&error),
        }
    }
}

fn damaged(reason: &dyn std::fmt::Display) -> SnapshotError {
    SnapshotError::Damaged {
        file: "with tables".into(),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fsm::stop::StopReason;

    #[test]
    fn a_replica_waits_for_descriptors_and_halts_on_a_failing_disk() {
        const EMFILE: i32 = 24;
        const EIO: i32 = 5;
        let stop = |code| {
            let error = StoreError::Io(io::Error::from_raw_os_error(code));
            StopReason::from(SnapshotError::from(error))
        };
        assert!(matches!(stop(EMFILE), StopReason::NoRoom(_)));
        assert!(matches!(stop(EIO), StopReason::Host(_)));
    }
}
