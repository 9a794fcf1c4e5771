//! Counters of one peer, for metrics.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use quinn::Connection;
use tokio::time::Instant;

use crate::failure::{FailureKind, PeerFailure};
use crate::lane::Lane;
use crate::peer::lanes;
use crate::stats::Counter;

/// Statistics for a peer since it was added. All fields except `rtt` are monotonic counters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerStats {
    /// The round-trip time of the outgoing connection, if it is established.
    pub rtt: Option<Duration>,
    /// UDP payload bytes sent on the incoming and outgoing Raft connections.
    pub bytes_sent: u64,
    /// UDP payload bytes received on the incoming and outgoing Raft connections.
    pub bytes_received: u64,
    /// Sent packets that were declared lost on the Raft connections.
    pub packets_lost: u64,
    /// Envelopes dropped instead of queued, per lane.
    pub envelopes_dropped: BTreeMap<Lane, u64>,
    /// Outgoing connections made.
    pub connections_made: u64,
    /// Outgoing connections that replaced a lost connection.
    pub reconnects: u64,
    /// Attempts to connect that failed, by reason.
    pub handshake_failures: BTreeMap<FailureKind, u64>,
    /// Outgoing connections that ended, by reason.
    pub connections_lost: BTreeMap<FailureKind, u64>,
    /// Bulk data sent to the peer.
    pub bulk_sent: BulkStats,
    /// Bulk data received from the peer.
    pub bulk_received: BulkStats,
}

/// Counters of bulk transfers in one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BulkStats {
    /// Transfers begun.
    pub transfers: u64,
    /// Bytes transferred, before compression.
    pub bytes: u64,
    /// Bytes on the wire, after compression.
    pub wire_bytes: u64,
    /// Time that transfers have been running.
    pub time: Duration,
}

/// The peer's counters.
#[derive(Debug, Default)]
pub(crate) struct PeerCounters {
    pub(crate) connections_made: Counter,
    pub(crate) reconnects: Counter,
    dropped: [Counter; lanes_count()],
    handshakes: [Counter; FailureKind::ALL.len()],
    losses: [Counter; FailureKind::ALL.len()],
    pub(crate) bulk_sent: BulkCounters,
    pub(crate) bulk_received: BulkCounters,
    /// The traffic of connections that have ended.
    ended: Mutex<Traffic>,
}

const fn lanes_count() -> usize {
    1 + crate::limits::APPEND_LANES as usize
}

/// See [`BulkStats`].
#[derive(Debug, Default)]
pub(crate) struct BulkCounters {
    pub(crate) transfers: Counter,
    bytes: Counter,
    wire_bytes: Counter,
    micros: Counter,
}

impl BulkCounters {
    /// Records the size, wire size and duration of a chunk.
    pub(crate) fn chunk(&self, bytes: usize, wire_bytes: usize, began: Instant) {
        self.bytes.add(bytes);
        self.wire_bytes.add(wire_bytes);
        self.micros.add(began.elapsed().as_micros() as usize);
    }

    fn read(&self) -> BulkStats {
        BulkStats {
            transfers: self.transfers.get(),
            bytes: self.bytes.get(),
            wire_bytes: self.wire_bytes.get(),
            time: Duration::from_micros(self.micros.get()),
        }
    }
}

/// Bytes and packets over connections.
#[derive(Debug, Default, Clone, Copy)]
struct Traffic {
    sent: u64,
    received: u64,
    lost: u64,
}

impl Traffic {
    fn add(&mut self, connection: &Connection) {
        let stats = connection.stats();
        self.sent += stats.udp_tx.bytes;
        self.received += stats.udp_rx.bytes;
        self.lost += stats.path.lost_packets;
    }
}

impl PeerCounters {
    pub(crate) fn dropped(&self, lane: Lane, count: usize) {
        self.dropped[position(lane)].add(count);
    }

    pub(crate) fn handshake_failed(&self, failure: &PeerFailure) {
        self.handshakes[failure.kind() as usize].increment();
    }

    pub(crate) fn lost(&self, failure: &PeerFailure) {
        self.losses[failure.kind() as usize].increment();
    }

    /// Adds the traffic of a closed connection to the totals.
    pub(crate) fn ended(&self, connection: &Connection) {
        self.ended
            .lock()
            .expect("the mutex is not poisoned")
            .add(connection);
    }

    /// Returns the statistics, including the traffic of the open connections.
    pub(crate) fn read(&self, out: Option<&Connection>, inbound: Option<&Connection>) -> PeerStats {
        let mut traffic = *self.ended.lock().expect("the mutex is not poisoned");
        for connection in out.into_iter().chain(inbound) {
            traffic.add(connection);
        }
        let by_kind = |counters: &[Counter]| {
            let kinds = FailureKind::ALL.into_iter();
            let counts = counters.iter().map(Counter::get);
            kinds.zip(counts).filter(|(_, count)| *count > 0).collect()
        };
        PeerStats {
            rtt: out.map(Connection::rtt),
            bytes_sent: traffic.sent,
            bytes_received: traffic.received,
            packets_lost: traffic.lost,
            envelopes_dropped: lanes()
                .map(|lane| (lane, self.dropped[position(lane)].get()))
                .collect(),
            connections_made: self.connections_made.get(),
            reconnects: self.reconnects.get(),
            handshake_failures: by_kind(&self.handshakes),
            connections_lost: by_kind(&self.losses),
            bulk_sent: self.bulk_sent.read(),
            bulk_received: self.bulk_received.read(),
        }
    }
}

fn position(lane: Lane) -> usize {
    match lane {
        Lane::Control => 0,
        Lane::Append(lane) => 1 + usize::from(lane % crate::limits::APPEND_LANES),
    }
}
