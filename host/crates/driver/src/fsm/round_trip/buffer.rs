//! In-memory sinks and sources for portable snapshots.
//!
//! A *portable snapshot* is the state as serialized by the plugin itself. A *round trip* saves a state, restores it in
//! a new instance, saves it again and compares the results.

use coracle_contract::migration::Conversion;
use coracle_contract::rows::Rows;
use coracle_contract::{Sink, Source};

use super::super::options::CHUNK_BYTES;

/// Approves a round trip's memory use, in bytes of state, before each step. An error aborts the round trip.
pub type MemoryApproval<'a> = &'a mut dyn FnMut(u64) -> Result<(), String>;

/// A state that is being written.
pub(super) struct Buffer<'a> {
    pub(super) bytes: Vec<u8>,
    /// The size of the other states that are in memory at the same time.
    pub(super) beside: u64,
    pub(super) allowance: MemoryApproval<'a>,
}

impl Sink for Buffer<'_> {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        let (len, capacity) = (self.bytes.len(), self.bytes.capacity());
        let wanted = match len + chunk.len() {
            needed if needed > capacity => needed.max(capacity + capacity / 4),
            _ => capacity,
        };
        (self.allowance)(self.beside + wanted as u64)?;
        let reserved = self.bytes.try_reserve_exact(wanted - len);
        reserved.map_err(|error| error.to_string())?;
        self.bytes.extend_from_slice(chunk);
        Ok(())
    }
}

/// A source that yields the concatenation of several slices, together with the state's rows.
pub(super) struct SliceSource<'a>(
    pub(super) Vec<&'a [u8]>,
    pub(super) Option<&'a Rows>,
    pub(super) Conversion,
);

impl Source for SliceSource<'_> {
    fn rows(&self) -> Option<&Rows> {
        self.1
    }

    fn conversion(&self) -> Conversion {
        self.2
    }

    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let Some(piece) = self.0.iter_mut().find(|piece| !piece.is_empty()) else {
            return Ok(Vec::new());
        };
        let chunk;
        (chunk, *piece) = piece.split_at(piece.len().min(max).min(CHUNK_BYTES));
        Ok(chunk.to_vec())
    }
}
