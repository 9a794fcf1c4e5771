//! Receiving a snapshot file from a peer.

use std::path::PathBuf;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_driver::{SnapshotError, SnapshotReceiver};
use coracle_proto::{GroupId, LogId};

use crate::snapshot_arrivals::IncomingFiles;
use crate::snapshot_files::Folder;
use crate::snapshot_format::io_error;
use crate::snapshot_layers::{FileReader, top};
use crate::snapshot_writer::Temporary;

/// Receives a snapshot into a temporary file.
#[derive(Debug)]
pub(crate) struct FileReceiver {
    temporary: Temporary,
    group: GroupId,
    len: u64,
    /// The linked files, if their lengths were announced. `temporary` then holds only the bytes after them.
    table_files: Option<IncomingFiles>,
}

impl FileReceiver {
    pub(crate) fn create(
        folder: Arc<Folder>,
        path: PathBuf,
        group: GroupId,
    ) -> Result<Self, SnapshotError> {
        Ok(Self {
            temporary: Temporary::create(folder, path)?,
            group,
            len: 0,
            table_files: None,
        })
    }

    /// Resumes an interrupted transfer. Also returns the number of bytes already received.
    pub(crate) fn resume(
        folder: Arc<Folder>,
        path: PathBuf,
        group: GroupId,
        linked_lengths: &[u64],
    ) -> Result<(Self, u64), SnapshotError> {
        let temporary = Temporary::resume(folder, path)?;
        let failed = || io_error("opening", &temporary.name);
        let mut table_files = None;
        if !linked_lengths.is_empty() {
            let folder = temporary.folder.links.create_folder(&temporary.path);
            let files = IncomingFiles::resume(folder.map_err(failed())?, linked_lengths);
            // The table files come first in the transfer. If they are incomplete, all later bytes are sent again.
            if !table_files.insert(files).is_complete() {
                temporary.file.set_len(0).map_err(failed())?;
            }
        }
        let len = temporary.file.len().map_err(failed())?;
        let received_bytes =
            len.saturating_add(table_files.as_ref().map_or(0, IncomingFiles::bytes));
        let receiver = Self {
            temporary,
            group,
            len,
            table_files,
        };
        Ok((receiver, received_bytes))
    }

    /// Moves the linked files out of the received file, leaving only the snapshot itself.
    fn extract_links(&mut self) -> Result<(), SnapshotError> {
        let folder = &self.temporary.folder;
        let top = top(&*folder.disk, &self.temporary.path)?;
        let start = top.head.linked_bytes();
        if top.head.links.is_empty() {
            return Ok(());
        }
        if start > top.bytes.start {
            return Err(top.damaged("the transfer does not include the snapshot's table files"));
        }
        let mut rest = Temporary::create(Arc::clone(folder), folder.temporary(self.group))?;
        rest.copy(top.bytes.end - start, |at, piece| {
            top.fill(start + at, piece)
        })?;
        rest.begin_draft()?
            .extract(&*self.temporary.file, &top.head)?;
        self.temporary = rest;
        Ok(())
    }
}

impl SnapshotReceiver for FileReceiver {
    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        let bytes = self
            .table_files
            .as_mut()
            .map_or(Ok(bytes), |table_files| table_files.write(bytes));
        let bytes = bytes.map_err(io_error("writing the table files of", &self.temporary.name))?;
        self.temporary.write(self.len, bytes)?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    fn finish(
        mut self: Box<Self>,
        offered: Option<(LogId, Digest)>,
    ) -> Result<(Digest, Vec<u8>), SnapshotError> {
        // If verification fails, resuming this file would fail again, so do not keep it.
        self.temporary.discard();
        match self.table_files {
            Some(_) => self.temporary.begin_draft().map(drop)?,
            None => self.extract_links()?,
        }
        let disk = &*self.temporary.folder.disk;
        let (mut reader, digest) = FileReader::above(top(disk, &self.temporary.path)?, None)?;
        reader.verify()?;
        let head = reader.into_head();
        if let Some(draft) = &self.temporary.draft {
            draft.verify(&head)?;
        }
        if head.group != self.group {
            let (found, wanted) = (head.group, self.group);
            return Err(SnapshotError::Damaged {
                file: self.temporary.name.clone(),
                reason: format!("received a snapshot of {found}, expected {wanted}"),
            });
        }
        if let Some((last, wanted)) = offered
            && (last, wanted) != (head.last, digest)
        {
            let found = head.last;
            return Err(SnapshotError::Damaged {
                file: self.temporary.name.clone(),
                reason: format!(
                    "received snapshot {digest} at {found}, expected {wanted} at {last}"
                ),
            });
        }
        self.temporary.publish(&head, &digest)?;
        Ok((digest, head.header))
    }
}
