//! Bulk transfers of snapshots and plugins. Each uses a dedicated connection, so that it cannot delay heartbeats.
//!
//! After the hello, the initiator (the asking side) opens one stream. Data is sent in chunks, once the receiver has
//! chosen the start offset:
//!
//! ```text
//! a send                                      a fetch
//! asking     u8 1, header, u64 length         asking     u8 2, header
//! answering  u8 3 go on, u64 offset           answering  u8 0, description, u64 length
//! asking     chunks from there                asking     u64 offset
//! answering  u8 0, reply                      answering  chunks from there
//! ```
//!
//! The header, description and reply are frames. In place of any status, the responder may send `u8` 1 and a reason to
//! refuse, or `u8` 2 if it has too many transfers.
//!
//! The *hello* is the handshake message that starts a connection between nodes.

mod chunk;
mod data;
mod initiator;
mod reader;
mod serve;
mod source;
mod throttle;

use std::time::Duration;

pub use reader::BulkReader;
pub use source::{BulkSource, BytesSource};

pub(crate) use initiator::{fetch, send};
pub(crate) use serve::serve_all;
pub(crate) use throttle::Throttle;

#[cfg(feature = "fuzzing")]
pub(crate) use chunk::fuzzing;

/// Transfer kind: the initiator sends data.
const SEND: u8 = 1;
/// Transfer kind: the initiator fetches data.
const FETCH: u8 = 2;

/// Status: done; the reply, or the data, follows.
const OK: u8 = 0;
/// Status: the handler refused; its reason follows.
const REFUSED: u8 = 1;
/// Status: too many transfers.
const BUSY: u8 = 2;
/// Status: send the data, starting at the offset that follows.
const GO: u8 = 3;

/// The progress of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The bytes completed, including those that the receiver already had.
    pub bytes: u64,
    /// The total size in bytes.
    pub total: u64,
}

/// A failed bulk transfer. Unless the variant says otherwise, the receiver may still have all the data.
#[derive(Debug, thiserror::Error)]
pub enum BulkError {
    /// No address is known for this node.
    #[error("unknown peer")]
    UnknownPeer,
    /// No connection could be made. Nothing was transferred.
    #[error("cannot connect: {reason}")]
    NotConnected { reason: String },
    /// Too many transfers at this node or at the peer. Nothing was transferred.
    #[error("too many bulk transfers at {0}")]
    Busy(&'static str),
    /// The peer's handler refused.
    #[error("refused by the peer: {reason}")]
    Refused { reason: String },
    /// The local source could not be read.
    #[error("source: {0}")]
    Source(#[from] std::io::Error),
    /// Header or reply above [`MAX_BULK_HEADER_BYTES`](crate::MAX_BULK_HEADER_BYTES), or data
    /// above the caller's limit.
    #[error("{what} of {bytes} bytes is above the limit of {limit}")]
    TooLarge {
        what: &'static str,
        bytes: u64,
        limit: u64,
    },
    /// The transfer made no progress within the timeout.
    #[error("no progress within {0:?}")]
    Stalled(Duration),
    /// The data ended early.
    #[error("incomplete transfer: {received} of {expected} bytes arrived")]
    Truncated { received: u64, expected: u64 },
    /// The connection was lost, or the peer violated the protocol.
    #[error("lost: {reason}")]
    Lost { reason: String },
}

fn lost(reason: impl ToString) -> BulkError {
    BulkError::Lost {
        reason: reason.to_string(),
    }
}

/// Runs `step` with a timeout, which is reported as a stall.
async fn with_stall_timeout<T, E: ToString>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, BulkError> {
    match tokio::time::timeout(limit, step).await {
        Ok(result) => result.map_err(lost),
        Err(_) => Err(BulkError::Stalled(limit)),
    }
}
