//! Copies the session section of a snapshot, with its archived keys inline.

use std::sync::Arc;

use coracle_contract::rows::Store;

use super::key_file::{damaged, read_archive, summary_of, unloadable};
use super::options::CHUNK_BYTES;
use super::state_file::{END_OF_RECORDS, read_records};
use crate::{Section, SnapshotError, SnapshotReader};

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
