//! Counters of a transport.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Counters since the transport started.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct Stats {
            $($(#[$doc])* pub $name: u64,)*
        }

        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $(pub(crate) $name: Counter,)*
        }

        impl Counters {
            pub(crate) fn read(&self) -> Stats {
                Stats { $($name: self.$name.0.load(Relaxed),)* }
            }
        }
    };
}

/// A monotonic counter.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, n: usize) {
        self.0.fetch_add(n as u64, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn increment(&self) {
        self.add(1);
    }
}

counters! {
    /// Frames written to lanes.
    frames_sent,
    /// Envelopes written to lanes.
    envelopes_sent,
    /// Bytes written to lanes.
    bytes_sent,
    /// Bytes saved by compressing frames.
    bytes_saved,
    /// Frames read from lanes.
    frames_received,
    /// Envelopes read from lanes.
    envelopes_received,
    /// Bytes read from lanes.
    bytes_received,
    /// Envelopes not sent: lane full, peer not connected or unknown, or too large.
    envelopes_dropped,
    /// Frames refused: malformed, too large, or with a spoofed sender.
    frames_refused,
    /// Incoming connections refused: wrong cluster, kind, version, or too many.
    connections_refused,
    /// Outgoing connections made.
    connections_made,
    /// Outgoing connections that replaced a lost connection.
    reconnects,
    /// Requests handled for peers.
    requests_served,
    /// Requests refused at the concurrency limit.
    requests_refused,
    /// Joins answered.
    joins_served,
    /// Joins refused: too many, too large, too slow, or not accepted by this node.
    joins_refused,
    /// Bulk bytes written.
    bulk_bytes_sent,
    /// Bulk bytes read.
    bulk_bytes_received,
}
