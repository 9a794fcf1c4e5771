//! The join protocol: one request and reply between a node without a certificate and a cluster member.
//!
//! Only the server is authenticated, using the authority's key pin from the join ticket. The payloads are opaque to the
//! transport. A single stream carries a request frame, then a `u8` status (0 answered, 1 busy, 2 joins not accepted)
//! and, if answered, a reply frame.
//!
//! The first two releases are named after their commits: 461fb13, followed by 944e5cb.

mod dial;
mod pinned;
mod serve;

use std::net::SocketAddr;
use std::time::Duration;

use quinn::Connection;

use crate::limits::MAX_JOIN_BYTES;

pub use dial::dial;
pub(crate) use serve::{JoinLimiter, serve};

const ANSWERED: u8 = 0;
const BUSY: u8 = 1;
const JOINS_DISABLED: u8 = 2;

/// Label of the secret that both ends derive from the handshake (RFC 8446, section 7.5).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-coracle-join/1";

/// A failed join. Unless the variant says otherwise, the cluster may have handled the request.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The connection failed. The request was not sent.
    #[error("no answer from {addr}: {reason}")]
    Unreachable { addr: SocketAddr, reason: String },
    /// The server belongs to another cluster. The request was not sent.
    #[error(
        "{addr} does not belong to the cluster that issued the ticket: its certificate authority has another \
         key"
    )]
    WrongAuthority { addr: SocketAddr },
    /// The authority matches, but the server has no valid node certificate. The request was not sent.
    #[error("{addr} did not present a valid certificate for its cluster: {reason}")]
    Untrusted { addr: SocketAddr, reason: String },
    /// The server is handling too many joins. The request was not handled and may be retried.
    #[error("{addr} is busy with other join requests; try again in a moment")]
    Busy { addr: SocketAddr },
    /// The server does not accept joins. The request was not handled, so try another node.
    #[error("{addr} does not accept join requests; try another address")]
    NotHere { addr: SocketAddr },
    /// The server runs release 461fb13. The request was not sent.
    #[error("the node at {addr} runs version 0.1.0 (461fb13); {}", crate::STOP_ALL)]
    Outdated { addr: SocketAddr },
    /// The request exceeds the size limit.
    #[error("join request of {bytes} bytes is above the limit of {MAX_JOIN_BYTES}")]
    TooLarge { bytes: usize },
    /// The request timed out.
    #[error("{addr} did not answer within {after:?}")]
    Timeout { addr: SocketAddr, after: Duration },
    /// The connection was lost, or the server violated the protocol.
    #[error("connection to {addr} lost: {reason}")]
    Lost { addr: SocketAddr, reason: String },
}

/// Returns whether the peer appears to run 461fb13. A join has no hello, and 461fb13 and 944e5cb send identical
/// messages. However, every later release sends an `ACK_FREQUENCY` frame in its first packet. That packet may be lost,
/// so false positives are possible.
fn looks_outdated(connection: &Connection) -> bool {
    connection.stats().frame_rx.ack_frequency == 0
}

/// Derives the TLS exporter secret, which both ends share.
fn exporter(connection: &Connection) -> Option<[u8; 32]> {
    let mut secret = [0; 32];
    connection
        .export_keying_material(&mut secret, EXPORTER_LABEL, b"")
        .ok()?;
    Some(secret)
}
