//! Writes the table files at the start of a snapshot transfer directly into separate files.
//!
//! This requires their lengths, but the snapshot's head arrives after them. If the sender does not announce the
//! lengths, the transfer is stored in one file and split afterwards, which writes each byte twice.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use crate::snapshot_links::file;
use crate::snapshot_writer::SYNC_BYTES;

/// Table files that are received in sequence. They are kept on drop, so that an interrupted transfer can resume.
#[derive(Debug)]
pub(crate) struct IncomingFiles {
    folder: PathBuf,
    lengths: Vec<u64>,
    /// The number of files that are complete.
    complete: usize,
    /// The bytes received of the first incomplete file.
    filled: u64,
}

impl IncomingFiles {
    /// Resumes after the data that an earlier attempt left in `folder`.
    pub(crate) fn resume(folder: PathBuf, lengths: &[u64]) -> Self {
        let length_on_disk = |number| {
            fs::metadata(file(&folder, number))
                .map(|metadata| metadata.len())
                .ok()
        };
        let is_complete =
            |(number, length): &(usize, &u64)| length_on_disk(*number) == Some(**length);
        let complete = lengths.iter().enumerate().take_while(is_complete).count();
        let filled = length_on_disk(complete).filter(|length| {
            lengths
                .get(complete)
                .is_some_and(|expected| length < expected)
        });
        Self {
            filled: filled.unwrap_or(0),
            lengths: lengths.to_vec(),
            complete,
            folder,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.complete == self.lengths.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        let complete = self.lengths[..self.complete].iter().copied();
        complete.fold(self.filled, u64::saturating_add)
    }

    /// Writes the prefix of `bytes` that belongs to the table files, and returns the rest.
    pub(crate) fn write<'a>(&mut self, mut bytes: &'a [u8]) -> io::Result<&'a [u8]> {
        while let Some(&length) = self
            .lengths
            .get(self.complete)
            .filter(|_| !bytes.is_empty())
        {
            let remaining = usize::try_from(length - self.filled).unwrap_or(usize::MAX);
            let (piece, rest) = bytes.split_at(bytes.len().min(remaining));
            let end = self.filled + piece.len() as u64;
            let file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(self.filled == 0)
                .open(file(&self.folder, self.complete))?;
            file.write_all_at(piece, self.filled)?;
            if end == length || end / SYNC_BYTES > self.filled / SYNC_BYTES {
                file.sync_data()?;
            }
            self.complete += usize::from(end == length);
            (self.filled, bytes) = (if end == length { 0 } else { end }, rest);
        }
        Ok(bytes)
    }
}
