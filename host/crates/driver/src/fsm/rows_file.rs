//! Writes an fsm's rows to snapshot files and reads them back.

use std::io::{self, BufReader, Read};
use std::sync::Arc;

use coracle_contract::rows::{Rows, RowsError, Store, StoreError};

use super::header::SnapshotHeader;
use super::options::CHUNK_BYTES;
use super::stop::StopReason;
use crate::{Section, SnapshotError, SnapshotReader, SnapshotRef, SnapshotStore, SnapshotWriter};

/// Creates a snapshot file and writes it up to the end of the rows. `sessions` writes the preceding section.
pub(super) fn create(
    store: &dyn SnapshotStore,
    (header, below): (&SnapshotHeader, Option<&SnapshotRef>),
    sessions: impl FnOnce(&mut dyn SnapshotWriter) -> Result<(), StopReason>,
    rows: Option<&Rows>,
) -> Result<Box<dyn SnapshotWriter>, StopReason> {
    debug_assert_eq!(header.rows, rows.and_then(Rows::summary));
    let (chunks, linked) = rows.map(Rows::linked).transpose()?.unzip();
    let files = linked
        .iter()
        .flatten()
        .next()
        .map_or(&[][..], |tree| &tree.files);
    let mut writer =
        store.create_linked((header.group, header.last), &header.encode(), below, files)?;
    sessions(writer.as_mut())?;
    for chunk in chunks.into_iter().flatten() {
        writer.write(Section::Rows, &chunk?)?;
    }
    Ok(writer)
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
    let Some(summary) = SnapshotHeader::decode(reader.header())
        .ok()
        .and_then(|header| header.rows)
    else {
        return Ok(Ok(None));
    };
    let (needed, files) = (summary.bytes(), reader.files().to_vec());
    if needed > limit {
        return Ok(Err(RowsError::Full { needed, limit }));
    }
    let mut input = BufReader::with_capacity(
        CHUNK_BYTES,
        Input {
            reader,
            failed: None,
        },
    );
    let read = match store {
        Some(store) if !files.is_empty() => Rows::read_linked(store, &mut input, &files),
        store => Rows::read_plain(store, &mut input, needed),
    };
    let read = match read {
        Ok(rows) if rows.summary() == Some(summary) => Ok(Some(rows)),
        Ok(_) | Err(RowsError::Full { .. }) => Err(RowsError::Malformed(
            "the rows do not match the totals in the snapshot header",
        )),
        Err(error) => Err(error),
    };
    input.into_inner().failed.map_or(Ok(read), Err)
}

struct Input<'a> {
    reader: &'a mut dyn SnapshotReader,
    /// The error from reading the file, if any.
    failed: Option<SnapshotError>,
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.reader.read(Section::Rows, buffer.len());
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
