//! Writes the archived idempotency keys to snapshot files and reads them back.
//!
//! The keys are encoded like the rows of tables, linked or plain. They follow [`END_OF_RECORDS`] in the session section,
//! so that whoever needs only the records stops before them.

use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsError, Store};

use super::header::SnapshotHeader;
use super::key_archive::{ArchiveSummary, KeyArchive};
use super::options::CHUNK_BYTES;
use super::rows_file::{RowsPlace, read_section, split_files};
use super::state_file::{END_OF_RECORDS, read_records};
use crate::{Section, SnapshotError, SnapshotReader};

/// Returns the archive's summary in a snapshot's header. Callers that need the rest of the header report its errors.
pub(super) fn summary_of(reader: &dyn SnapshotReader) -> ArchiveSummary {
    SnapshotHeader::decode(reader.header())
        .map_or_else(|_| ArchiveSummary::default(), |header| header.keys)
}

/// Reads the archive. `start` is what was read beyond the records. The outer error means that the snapshot file could
/// not be read, and the inner error that the keys could not be loaded.
pub(super) fn read_archive(
    store: Option<Arc<dyn Store>>,
    reader: &mut dyn SnapshotReader,
    start: &[u8],
) -> Result<Result<KeyArchive, RowsError>, SnapshotError> {
    let summary = summary_of(reader);
    let place = RowsPlace {
        section: Section::Sessions,
        start,
        files: split_files(reader, &summary).1.to_vec(),
    };
    let rows = match &summary.rows {
        Some(totals) => read_section(store, reader, &place, totals)?,
        None => Ok(Rows::default()),
    };
    let unsound = RowsError::Malformed("the idempotency keys do not match their generations");
    Ok(rows.and_then(|rows| KeyArchive::of(&summary, rows).ok_or(unsound)))
}

/// Passes the session section of a newly opened snapshot to `emit`, in a form that needs no linked files. The header of
/// the copy must count no files of keys.
///
/// # Errors
/// Fails if the file cannot be read, or if `emit` fails.
pub fn plain_sessions<E: From<SnapshotError>>(
    store: Option<Arc<dyn Store>>,
    reader: &mut dyn SnapshotReader,
    emit: &mut dyn FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    if summary_of(reader).files == 0 {
        while let chunk = reader.read(Section::Sessions, usize::MAX)?
            && !chunk.is_empty()
        {
            emit(&chunk)?;
        }
        return Ok(());
    }
    let (mut buffer, mut emitted) = (Vec::new(), Ok(()));
    let start = read_records(reader, &mut |record| {
        buffer.extend((record.len() as u32).to_le_bytes());
        buffer.extend(record);
        if buffer.len() >= CHUNK_BYTES {
            let chunk = std::mem::take(&mut buffer);
            if emitted.is_ok() {
                emitted = emit(&chunk);
            }
        }
        Ok(())
    })?;
    emitted?;
    let start = start.map_err(|error| damaged(&error))?;
    buffer.extend(END_OF_RECORDS);
    emit(&buffer)?;
    let archive = read_archive(store, reader, &start)?.map_err(unloadable)?;
    let mut chunks = archive.rows().plain();
    chunks.try_for_each(|chunk| emit(&chunk.map_err(SnapshotError::from)?))
}

/// Converts the failure to load the keys of one of the node's own snapshots.
pub(super) fn unloadable(error: RowsError) -> SnapshotError {
    match error {
        RowsError::Store(error) => error.into(),
        error => damaged(&error),
    }
}

fn damaged(reason: &dyn std::fmt::Display) -> SnapshotError {
    SnapshotError::Damaged {
        file: "with idempotency keys".into(),
        reason: reason.to_string(),
    }
}
