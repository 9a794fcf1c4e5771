//! Reads the archived idempotency keys from snapshot files.
//!
//! The keys are encoded like the rows of tables, linked or plain. They follow the last record in the session section,
//! so that whoever needs only the records stops before them.

use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsError, Store};

use super::header::SnapshotHeader;
use super::key_archive::{ArchiveSummary, KeyArchive};
use super::rows_file::{RowsPlace, read_section, split_files};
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

/// Converts the failure to load the keys of one of the node's own snapshots.
pub(super) fn unloadable(error: RowsError) -> SnapshotError {
    match error {
        RowsError::Store(error) => error.into(),
        error => damaged(&error),
    }
}

pub(super) fn damaged(reason: &dyn std::fmt::Display) -> SnapshotError {
    SnapshotError::Damaged {
        file: "with idempotency keys".into(),
        reason: reason.to_string(),
    }
}
