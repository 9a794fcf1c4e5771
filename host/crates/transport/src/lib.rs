//! QUIC with mutual TLS between nodes, and TLS for clients.
//!
//! Each node dials each peer and sends over that connection, using a control lane, a few append lanes, and one stream
//! per forwarded request. Snapshots and plugins use separate connections. Nodes are identified by their certificates,
//! and every envelope must come from the authenticated peer. Sending never blocks and all queues are bounded: a full
//! lane drops messages and reports the loss, which Raft tolerates.
//!
//! An *envelope* is a Raft message with its group, sender and recipient.

mod address;
mod bulk;
mod calendar;
mod carry;
pub mod codec;
mod config;
mod dial;
mod failure;
mod frame;
#[cfg(feature = "fuzzing")]
#[path = "../../../../tests/fuzz/entries/transport.rs"]
pub mod fuzzing;
mod handler;
mod hello;
#[cfg(test)]
mod hostile;
mod https;
pub mod identity;
mod inbound;
pub mod join;
mod lane;
mod limits;
mod listener_check;
mod peer;
mod peer_stats;
mod quic;
mod release;
mod request;
mod shared;
mod socket;
mod stats;
mod tls;
mod transport;
mod versions;
mod writer;

pub use address::{Address, InvalidAddress, Unresolved};
pub use bulk::{BulkError, BulkReader, BulkSource, BytesSource, Progress};
pub use calendar::Calendar;
pub use carry::carry;
pub use config::{Config, TransportError, TransportOptions};
pub use failure::{FailureKind, PeerFailure};
pub use handler::{BoxFuture, Handler, Refusal};
pub use https::{AuthorityFiles, Encrypted, Https, Protocol};
pub use lane::{DropReason, Lane, Overflow};
pub use limits::{
    APPEND_LANES, HELD_CONTROL_BYTES, JOIN_BURST, JOIN_INTERVAL, MAX_BATCH_ENVELOPES,
    MAX_BATCH_MEMORY_BYTES, MAX_BULK_HEADER_BYTES, MAX_EPOCHS, MAX_FRAME_BYTES, MAX_INBOUND_BULK,
    MAX_INBOUND_CONNECTIONS, MAX_INBOUND_JOINS, MAX_INBOUND_REQUEST_BYTES, MAX_INBOUND_REQUESTS,
    MAX_JOIN_BYTES, MAX_OUTBOUND_BULK, MAX_REQUEST_BYTES, MIN_BULK_RATE,
};
pub use peer::PeerState;
pub use peer_stats::{BulkStats, PeerStats};
pub use release::{Introduction, ReleaseMismatch, STOP_ALL};
pub use request::RequestError;
pub use stats::Stats;
pub use tls::{ALPN_BULK, ALPN_JOIN, ALPN_RAFT};
pub use transport::Transport;
pub use versions::{VersionMismatch, Versions};
