//! The wire encoding of Raft traffic: batches of [`Envelope`]s.
//!
//! The codec is custom because this is a hot path: each additional group's heartbeat takes six bytes. Integers are
//! minimal LEB128 varints and redundant fields must be omitted, so the encoding is canonical. `golden/envelopes.v1.hex`
//! has an example of every message.
//!
//! ```text
//! batch      u8 version = 1, count, envelope*
//!            or u8 version | 0x80, length of the batch, the batch as an LZ4 block
//! envelope   u8 head, then, unless the head leaves it out: group; from, to: replica; term;
//!            and fields. The head: bits 0-4 tag, bit 5 group is the previous + 1, bit 6 both
//!            replicas are the previous ones, bit 7 so is the term
//! replica    node, born            log id   term, index
//! 1 vote             u8 kind, last: log id
//! 2 vote reply       u8 kind, u8 granted
//! 3 append           prev: log id, commit, count, (term, index, u8 kind, length, bytes)*
//! 4 append matched   index
//! 5 append rejected  rejected, hint: log id
//! 6 heartbeat        commit, round
//! 7 heartbeat reply  round
//! 8 snapshot         last: log id, configuration
//! 9 quiesce          last: log id, commit
//! 10 timeout now     nothing
//! 11 read index      round
//! 12 read index granted  round, index
//! 13 read index refused  round
//! 14 heartbeat        commit, round; the leader asks for a promise
//! 15 promise          round, hold in microseconds, u8 priority: a heartbeat reply that is not 7
//! 16 lease read       round
//! 17 wake             nothing
//! configuration      index, 4 x (count, replica* ascending): voters, outgoing, learners,
//!                    next learners, u8 flags (1 auto leave, 2 witnesses follow), witnesses
//! ```
//!
//! A *witness* is a replica that votes, but stores no commands and runs no state machine. A *quiescent* group is idle
//! and has stopped its heartbeats and election timers. A *promise* is a follower's commitment not to vote for a while,
//! on which the leader's read lease depends. An *envelope* is a Raft message with its group, sender and recipient.

mod envelope;
mod packed;
mod read;
mod reader;
mod varint;
mod write;

use bytes::{BufMut, Bytes, BytesMut};
use coracle_proto::Envelope;

pub(crate) use packed::Compressor;
#[cfg(feature = "fuzzing")]
pub(crate) use packed::packed;
pub use write::weight;

use crate::limits::{MAX_BATCH_ENVELOPES, MAX_BATCH_MEMORY_BYTES, MAX_FRAME_BYTES};
use envelope::Previous;
use reader::Reader;

/// The version of the encoding, which is the first byte of a batch.
const VERSION: u8 = 1;

/// Payloads below this many bytes are copied out of the frame at decoding; larger ones are
/// slices of it. A small slice would keep the whole frame in memory.
pub const COPY_BELOW: usize = 256;

/// Upper bound of what a batch needs besides its envelopes: version and count.
pub(crate) const BATCH_OVERHEAD: usize = 1 + varint::MAX_BYTES;

/// An error from decoding a batch of envelopes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// Written in a version that this node does not read.
    #[error("batch has version {found}, this node reads version {VERSION}")]
    Version { found: u8 },
    /// The input ends inside a field.
    #[error("batch ends inside {field}")]
    Truncated { field: &'static str },
    /// A varint above 64 bits, or not in its shortest form.
    #[error("{field} is not a canonical varint")]
    Varint { field: &'static str },
    /// A tag that this node does not know.
    #[error("{field} has unknown tag {found}")]
    Tag { field: &'static str, found: u8 },
    /// More elements are announced than the remaining bytes can hold.
    #[error("{field} declares {count} elements, but only {remaining} bytes are left")]
    Count {
        field: &'static str,
        count: u64,
        remaining: usize,
    },
    /// A set whose elements do not ascend.
    #[error("{field} is not in strictly ascending order")]
    Order { field: &'static str },
    /// Bytes after the last envelope.
    #[error("{bytes} bytes follow the last envelope")]
    Trailing { bytes: usize },
    /// A field that should have been omitted, because it follows from the previous envelope.
    #[error("{field} must be omitted when implied by the previous envelope")]
    Redundant { field: &'static str },
    /// A compressed batch that claims more bytes than it can hold or a frame may have.
    #[error("compressed batch claims {claimed} bytes, but at most {possible} are possible")]
    Uncompressed {
        claimed: u64,
        /// The largest length that is both possible for the block and allowed.
        possible: usize,
    },
    /// The decoded elements would exceed the memory limit of a frame.
    #[error("{field} would take the batch above {MAX_BATCH_MEMORY_BYTES} bytes of memory")]
    Memory { field: &'static str },
    /// A compressed batch that is corrupt or has the wrong length.
    #[error("compressed batch is damaged")]
    Block,
}

/// Encodes a batch.
pub fn encode(envelopes: &[Envelope]) -> Bytes {
    let size = envelopes.iter().map(weight).sum::<usize>() + BATCH_OVERHEAD;
    let mut out = BytesMut::with_capacity(size);
    encode_into(envelopes, &mut out);
    out.freeze()
}

/// Appends a batch to `out`.
pub(crate) fn encode_into(envelopes: &[Envelope], out: &mut BytesMut) {
    out.put_u8(VERSION);
    varint::put(out, envelopes.len() as u64);
    let mut previous = Previous::none();
    for envelope in envelopes {
        envelope::put(out, &mut previous, envelope);
    }
}

/// Encodes a batch, and compresses it if the saving is worthwhile.
pub fn encode_packed(envelopes: &[Envelope]) -> Bytes {
    let batch = encode(envelopes);
    let mut out = BytesMut::new();
    match Compressor::default().pack(&batch, &mut out) {
        true => out.freeze(),
        false => batch,
    }
}

/// Decodes a compressed or uncompressed batch. Element counts are validated before allocation.
pub fn decode(batch: Bytes) -> Result<Vec<Envelope>, CodecError> {
    let mut reader = Reader::new(batch);
    let first = reader.byte("version")?;
    let found = first & !packed::PACKED;
    if found != VERSION {
        return Err(CodecError::Version { found });
    }
    if first != found {
        reader = Reader::new(packed::unpack(reader, MAX_FRAME_BYTES)?);
        if reader.byte("version")? != VERSION {
            return Err(CodecError::Block);
        }
    }
    envelopes(reader)
}

fn envelopes(mut reader: Reader) -> Result<Vec<Envelope>, CodecError> {
    let field = "envelopes";
    let count = reader.count(field, envelope::MIN_BYTES)?;
    if count > MAX_BATCH_ENVELOPES {
        return Err(CodecError::Count {
            field,
            count: count as u64,
            remaining: MAX_BATCH_ENVELOPES,
        });
    }
    reader.take(field, count.saturating_mul(size_of::<Envelope>()))?;
    let mut envelopes = Vec::with_capacity(count);
    let mut previous = Previous::none();
    for _ in 0..count {
        envelopes.push(envelope::read(&mut reader, &mut previous)?);
    }
    match reader.remaining() {
        0 => Ok(envelopes),
        bytes => Err(CodecError::Trailing { bytes }),
    }
}
