//! The native protocol: frames with many commands, queries or answers each. `docs/internals/wire-format.md` specifies it.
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

/// The name of the protocol in the handshake of TLS.
pub const ALPN: &[u8] = b"coracle-client/1";

/// What a client sends first. No request of HTTP begins like this, and a server of HTTP answers it at once.
pub const PREFACE: &[u8] = b"\xc0coracle-client/1\r\n\r\n";

/// The most commands, queries or answers in one frame.
pub const MAX_BATCH: usize = 256;

/// The most bytes of commands or queries in one frame; a larger one goes alone.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

/// A smaller frame is copied out of the buffer into which it was read, or it would keep all of that alive while it waits.
const SMALL_BYTES: usize = 4 << 10;

/// What is wrong with a frame.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// It ends inside a field.
    #[error("a frame ends too early")]
    Short,
    /// It goes on after its last field.
    #[error("a frame has {0} bytes after its end")]
    Trailing(usize),
    /// The field of this name has a value that it cannot have.
    #[error("a frame has a bad {0}")]
    Bad(&'static str),
}

/// What stands before each frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// Bytes that follow.
    pub length: usize,
    /// The client's number for a request, which the response repeats.
    pub id: u32,
}

impl Head {
    /// Its size.
    pub const BYTES: usize = 8;

    /// The head at the beginning of these bytes, if all of it is there.
    pub fn peek(mut bytes: &[u8]) -> Option<Self> {
        Some(Self {
            length: bytes.try_get_u32_le().ok()? as usize,
            id: bytes.try_get_u32_le().ok()?,
        })
    }

    /// Takes the frame with this head out of a buffer, if all of it is there.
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

/// Appends a frame whose kind and body `write` makes.
fn frame(out: &mut Vec<u8>, id: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.put_u32_le(0);
    out.put_u32_le(id);
    write(out);
    let length = (out.len() - start - Head::BYTES) as u32;
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}
