//! The native protocol: frames with many commands, queries or answers each. `docs/internals/wire-format.md` specifies
//! it.
//!
//! ```text
//! length u32 | id u32 | kind u8 | body        little-endian; the length counts kind and body
//! ```

mod fields;
#[cfg(test)]
mod golden;
mod request;
mod response;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

pub use request::{Ask, Request, Run};
pub use response::{Answer, Answers, Response};

/// The protocol's ALPN identifier in the TLS handshake.
pub const ALPN: &[u8] = b"coracle-client/1";

/// The first bytes that a client sends. They are not a valid HTTP request, so an HTTP server rejects them immediately.
pub const PREFACE: &[u8] = b"\xc0coracle-client/1\r\n\r\n";

/// The maximum number of commands, queries or answers in one frame.
pub const MAX_BATCH: usize = 256;

/// The maximum total size of the commands or queries in one frame. A larger command or query is sent in its own frame.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

/// Frames below this size are copied out of the read buffer, so that a queued frame does not keep the whole buffer
/// allocated.
const SMALL_BYTES: usize = 4 << 10;

/// An error from decoding a frame.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The frame ends in the middle of a field.
    #[error("the frame is truncated")]
    Short,
    /// The frame has this many bytes after its last field.
    #[error("the frame has {0} trailing bytes")]
    Trailing(usize),
    /// The named field has an invalid value.
    #[error("the frame has an invalid {0} field")]
    Bad(&'static str),
}

/// The header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The number of bytes after the header.
    pub length: usize,
    /// The request id, which the client chooses and the response repeats.
    pub id: u32,
}

impl Head {
    /// The encoded size of a header.
    pub const BYTES: usize = 8;

    /// Parses the header at the start of `bytes`. Returns `None` if the header is incomplete.
    pub fn peek(mut bytes: &[u8]) -> Option<Self> {
        Some(Self {
            length: bytes.try_get_u32_le().ok()? as usize,
            id: bytes.try_get_u32_le().ok()?,
        })
    }

    /// Removes this header's frame from `buffer`, and returns its kind and body. Returns `None` if the frame is
    /// incomplete.
    pub fn take(self, buffer: &mut BytesMut) -> Option<Bytes> {
        let end = Self::BYTES.saturating_add(self.length);
        let frame = buffer.get(Self::BYTES..end)?;
        if frame.len() >= SMALL_BYTES {
            return Some(buffer.split_to(end).freeze().slice(Self::BYTES..));
        }
        let frame = Bytes::copy_from_slice(frame);
        buffer.advance(end);
        Some(frame)
    }
}

/// Appends a frame to `out`. `write` supplies the kind and body.
fn frame(out: &mut Vec<u8>, id: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.put_u32_le(0);
    out.put_u32_le(id);
    write(out);
    let length = (out.len() - start - Head::BYTES) as u32;
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}
