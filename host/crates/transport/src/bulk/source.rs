//! Data sources for bulk transfers.
//!
//! A *bulk transfer* sends a large file, such as a snapshot or plugin, over a dedicated connection.

use std::fmt;
use std::io;

use bytes::{Buf, Bytes};

/// Bytes to send, read on a thread that may block.
pub trait BulkSource: Send + fmt::Debug {
    /// Returns the total length in bytes. Called before the first read.
    fn length(&self) -> u64;

    /// Returns a description for the peer that fetches the data, of at most
    /// [`MAX_BULK_HEADER_BYTES`](crate::MAX_BULK_HEADER_BYTES).
    fn description(&self) -> Bytes {
        Bytes::new()
    }

    /// Moves the read position to `offset`, to resume a transfer.
    fn seek(&mut self, offset: u64) -> io::Result<()>;

    /// Reads the next bytes into `buffer`; returns how many, at least one until all are read.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize>;
}

/// An in-memory source.
#[derive(Debug, Clone)]
pub struct BytesSource {
    all: Bytes,
    rest: Bytes,
}

impl BytesSource {
    /// Creates a source that yields `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self {
            rest: bytes.clone(),
            all: bytes,
        }
    }
}

impl BulkSource for BytesSource {
    fn length(&self) -> u64 {
        self.all.len() as u64
    }

    fn seek(&mut self, offset: u64) -> io::Result<()> {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.rest = self.all.slice(offset.min(self.all.len())..);
        Ok(())
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = buffer.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}
