//! States in memory, on their way out of a guest and into one.

use coracle_contract::migration::Conversion;
use coracle_contract::rows::Rows;
use coracle_contract::{Sink, Source};

use super::super::options::CHUNK_BYTES;

/// Is asked before each step whether a round trip may go on with so many bytes of states in memory. An error ends it.
pub type Allowance<'a> = &'a mut dyn FnMut(u64) -> Result<(), String>;

/// A state that is being written.
pub(super) struct Buffer<'a> {
    pub(super) bytes: Vec<u8>,
    /// Bytes of the other states that are kept meanwhile.
    pub(super) beside: u64,
    pub(super) allowance: Allowance<'a>,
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

/// A state that is being read: these pieces, one after the other, and its rows.
pub(super) struct Pieces<'a>(
    pub(super) Vec<&'a [u8]>,
    pub(super) Option<&'a Rows>,
    pub(super) Conversion,
);

impl Source for Pieces<'_> {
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
