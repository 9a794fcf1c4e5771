//! Reading one layer of a snapshot file.
//!
//! A *layer* is a snapshot file that may hold only the changes since the file below it.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_driver::{File, Hasher, Section, SnapshotError};
use coracle_proto::{GroupId, LogId};

use crate::fields::Malformed;
use crate::snapshot_format::{
    CHUNK_HEADER_BYTES, ChunkHead, HEADER_START_BYTES, Head, TRAILER_BYTES, damaged,
    decode_trailer, io_error,
};

/// A snapshot layer with a valid head and trailer. Most snapshots have a single layer.
#[derive(Debug)]
pub(crate) struct Layer {
    pub(crate) file: Arc<dyn File>,
    pub(crate) name: String,
    pub(crate) head: Head,
    /// The digest in the layer's trailer.
    pub(crate) digest: Digest,
    /// The byte range of the layer within the file.
    pub(crate) bytes: Range<u64>,
    /// The offset of the next chunk. `end` is the offset of the trailer.
    next_offset: u64,
    end: u64,
    /// The section of the current chunk, of which `consumed` bytes have been consumed.
    section: Section,
    chunk: Vec<u8>,
    consumed: usize,
    /// The running hash, if digest verification is enabled.
    hasher: Option<Hasher>,
}

impl Layer {
    /// Opens the layer that ends at offset `end`.
    pub(crate) fn ending(
        file: Arc<dyn File>,
        name: String,
        end: u64,
    ) -> Result<Self, SnapshotError> {
        let mut layer = Self {
            file,
            name,
            head: Head {
                group: GroupId(0),
                last: LogId::default(),
                below: None,
                links: Vec::new(),
                header: Vec::new(),
            },
            digest: Digest([0; 32]),
            bytes: 0..end,
            next_offset: 0,
            end: end.saturating_sub(TRAILER_BYTES as u64),
            section: Section::Sessions,
            chunk: Vec::new(),
            consumed: 0,
            hasher: None,
        };
        let mut trailer = [0; TRAILER_BYTES];
        layer.fill(layer.end, &mut trailer)?;
        let (len, digest) = decode_trailer(&trailer).map_err(damaged(&layer.name))?;
        let start = end
            .checked_sub(len)
            .ok_or_else(|| layer.length_mismatch())?;
        (layer.bytes.start, layer.digest) = (start, digest);
        layer.read_head()?;
        match layer.head.below {
            // A base layer may be preceded only by its linked files, as it is during a transfer.
            None if start > 0 && start != layer.head.linked_bytes() => Err(layer.length_mismatch()),
            _ => Ok(layer),
        }
    }

    fn length_mismatch(&self) -> SnapshotError {
        self.damaged("the file length does not match the length in the trailer")
    }

    fn read_head(&mut self) -> Result<(), SnapshotError> {
        let mut start = [0; HEADER_START_BYTES];
        self.fill(self.bytes.start, &mut start)?;
        let len = Head::encoded_len(&start).map_err(damaged(&self.name))?;
        if self.bytes.start + len as u64 > self.end {
            return Err(self.damaged("the header extends past the end of the file"));
        }
        let mut bytes = vec![0; len];
        self.fill(self.bytes.start, &mut bytes)?;
        self.head = Head::decode(&bytes).map_err(damaged(&self.name))?;
        self.next_offset = self.bytes.start + len as u64;
        Ok(())
    }

    /// Enables digest verification at the end of the layer. Must be called before the first read.
    pub(crate) fn check_digest(&mut self) {
        let mut hasher = Hasher::default();
        hasher.update(self.head.encode());
        self.hasher = Some(hasher);
    }

    /// Reads the whole layer, verifying the chunk checksums, section order and digest.
    pub(crate) fn verify(&mut self) -> Result<(), SnapshotError> {
        self.check_digest();
        let mut section = Section::Sessions;
        while let Some(chunk) = self.next_chunk()? {
            if chunk.section.is_before(section) {
                return Err(self.damaged("its sections are out of order"));
            }
            section = chunk.section;
        }
        Ok(())
    }

    /// Loads the next chunk; `None` at the trailer.
    fn next_chunk(&mut self) -> Result<Option<ChunkHead>, SnapshotError> {
        if self.next_offset == self.end {
            return match self.hasher.clone().map(Hasher::finish) {
                Some(found) if found != self.digest => {
                    Err(self.damaged("its digest does not match"))
                }
                _ => Ok(None),
            };
        }
        let mut bytes = [0; CHUNK_HEADER_BYTES];
        let body = self.next_offset + CHUNK_HEADER_BYTES as u64;
        if body > self.end {
            return Err(self.damaged("the last chunk is truncated"));
        }
        self.fill(self.next_offset, &mut bytes)?;
        let chunk = ChunkHead::decode(&bytes).map_err(damaged(&self.name))?;
        let next = body + chunk.len as u64;
        if next > self.end {
            return Err(self.damaged("the last chunk is truncated"));
        }
        let mut bytes = std::mem::take(&mut self.chunk);
        bytes.resize(chunk.len, 0);
        self.fill(body, &mut bytes)?;
        chunk.verify(&bytes).map_err(damaged(&self.name))?;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(chunk.encode());
            hasher.update(&bytes);
        }
        (self.chunk, self.consumed) = (bytes, 0);
        (self.section, self.next_offset) = (chunk.section, next);
        Ok(Some(chunk))
    }

    /// Fills `buffer` from `offset`. Reports an unexpected end of file as corruption, not as an I/O error.
    pub(crate) fn fill(&self, offset: u64, buffer: &mut [u8]) -> Result<(), SnapshotError> {
        match self.file.read_at(offset, buffer) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.damaged("the file is truncated"))
            }
            Err(error) => Err(io_error("reading", &self.name)(error)),
        }
    }

    pub(crate) fn damaged(&self, reason: &'static str) -> SnapshotError {
        damaged(&self.name)(Malformed(reason))
    }

    /// See [`SnapshotReader::read`](coracle_driver::SnapshotReader::read).
    pub(crate) fn read(&mut self, section: Section, max: usize) -> Result<Vec<u8>, SnapshotError> {
        loop {
            if section.is_before(self.section) {
                return Ok(Vec::new());
            }
            if self.section == section && self.consumed < self.chunk.len() {
                break;
            }
            if self.next_chunk()?.is_none() {
                return Ok(Vec::new());
            }
        }
        let len = max.min(self.chunk.len() - self.consumed);
        let bytes = self.chunk[self.consumed..self.consumed + len].to_vec();
        self.consumed += len;
        Ok(bytes)
    }
}
