//! Metrics for connections to peers.

use std::sync::atomic::Ordering;

use coracle_transport::FailureKind;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::catalogue::{Catalogue, Fraction, set, set_counter};
use super::labels::{Cert, Dir, Direction, Join, Joined, Peer, PeerDir, PeerReason};
use super::{NodeSample, PeerSample};

/// Connections to peers.
#[derive(Debug)]
pub(crate) struct Net {
    connected: Family<Peer, Gauge>,
    rtt: Family<Peer, Fraction>,
    bytes: Family<PeerDir, Counter>,
    lost_packets: Family<Peer, Counter>,
    connect_failures: Family<PeerReason, Counter>,
    connections_lost: Family<PeerReason, Counter>,
    bulk_bytes: Family<Dir, Counter>,
    messages: Family<Dir, Counter>,
    dropped: Counter,
    made: Counter,
    reconnects: Counter,
    refused: Counter,
    requests: Counter,
    joins: Family<Join, Counter>,
    expiry: Family<Cert, Gauge>,
}

impl Net {
    pub(super) fn new(c: &mut Catalogue) -> Self {
        let net = Self {
            connected: c.gauges(
                "quic_connected",
                "1 while there is a connection to the peer",
            ),
            rtt: c.fractions("quic_rtt_seconds", "Round trip time of a connection"),
            bytes: c.counters("quic_bytes", "UDP payload bytes exchanged with the peer"),
            lost_packets: c.counters("quic_lost_packets", "Packets to the peer that were declared lost"),
            connect_failures: c.counters(
                "quic_connect_failures",
                "Attempts to connect to the peer that failed",
            ),
            connections_lost: c.counters(
                "quic_connections_lost",
                "Connections to the peer that ended",
            ),
            bulk_bytes: c.counters("quic_bulk_bytes", "Bytes of snapshots and plugins transferred"),
            messages: c.counters("quic_messages", "Messages between nodes"),
            dropped: c.counter(
                "quic_messages_dropped",
                "Messages dropped because the queue was full or the peer was not connected",
            ),
            made: c.counter("quic_connections_made", "Outgoing connections established"),
            reconnects: c.counter("quic_reconnects", "Outgoing connections that replaced a lost connection"),
            refused: c.counter(
                "quic_handshake_failures",
                "Incoming connections rejected because of a wrong cluster, a wrong version or a connection limit",
            ),
            requests: c.counter("quic_requests_served", "Calls handled for peers"),
            joins: c.counters("join_requests", "Join requests received by this node"),
            expiry: c.gauges(
                "tls_cert_expiry_timestamp_seconds",
                "Expiry time of a certificate, in seconds since the Unix epoch",
            ),
        };
        for result in Joined::ALL {
            drop(net.joins.get_or_create(&Join { result }));
        }
        net
    }

    pub(super) fn update(&self, sample: &NodeSample) {
        self.forget_peers();
        for peer in &sample.peers {
            self.update_peer(peer);
        }
        for (cert, ends) in &sample.certificates {
            self.expiry.get_or_create(&Cert { cert }).set(*ends);
        }
        let stats = &sample.transport;
        for (dir, bulk, messages) in [
            (Direction::Sent, stats.bulk_bytes_sent, stats.envelopes_sent),
            (
                Direction::Received,
                stats.bulk_bytes_received,
                stats.envelopes_received,
            ),
        ] {
            set_counter(&self.bulk_bytes, &Dir { dir }, bulk);
            set_counter(&self.messages, &Dir { dir }, messages);
        }
        for (counter, count) in [
            (&self.dropped, stats.envelopes_dropped),
            (&self.made, stats.connections_made),
            (&self.reconnects, stats.reconnects),
            (&self.refused, stats.connections_refused),
            (&self.requests, stats.requests_served),
        ] {
            counter.inner().store(count, Ordering::Relaxed);
        }
    }

    /// Clears the per-peer series, so that removed nodes disappear. The transport retains the other peers' counts.
    fn forget_peers(&self) {
        self.connected.clear();
        self.rtt.clear();
        self.bytes.clear();
        self.lost_packets.clear();
        self.connect_failures.clear();
        self.connections_lost.clear();
    }

    fn update_peer(&self, sample: &PeerSample) {
        let peer = sample.node;
        let stats = &sample.stats;
        set(&self.connected, &Peer { peer }, u64::from(sample.connected));
        if let Some(rtt) = stats.rtt {
            let gauge = self.rtt.get_or_create(&Peer { peer });
            gauge.set(rtt.as_secs_f64());
        }
        for (dir, bytes) in [
            (Direction::Sent, stats.bytes_sent),
            (Direction::Received, stats.bytes_received),
        ] {
            set_counter(&self.bytes, &PeerDir { peer, dir }, bytes);
        }
        set_counter(&self.lost_packets, &Peer { peer }, stats.packets_lost);
        for (family, counts) in [
            (&self.connect_failures, &stats.handshake_failures),
            (&self.connections_lost, &stats.connections_lost),
        ] {
            for kind in FailureKind::ALL {
                let reason = kind.as_str();
                let count = counts.get(&kind).copied().unwrap_or(0);
                set_counter(family, &PeerReason { peer, reason }, count);
            }
        }
    }

    /// Counts a join request.
    pub(crate) fn joined(&self, result: Joined) {
        self.joins.get_or_create(&Join { result }).inc();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use coracle_transport::PeerStats;

    use crate::metrics::Metrics;

    use super::*;

    fn peer(node: u64) -> PeerSample {
        PeerSample {
            node,
            connected: true,
            stats: PeerStats {
                rtt: Some(Duration::from_millis(1)),
                handshake_failures: BTreeMap::from([(FailureKind::Network, 7)]),
                ..PeerStats::default()
            },
        }
    }

    fn series_of(text: &str, node: u64) -> usize {
        let label = format!("peer=\"{node}\"");
        text.lines().filter(|line| line.contains(&label)).count()
    }

    #[test]
    fn a_node_that_has_left_leaves_no_series_and_the_counts_of_the_others_stay() {
        let metrics = Metrics::new();
        let both = NodeSample {
            peers: vec![peer(2), peer(3)],
            ..NodeSample::default()
        };
        let one = NodeSample {
            peers: vec![peer(3)],
            ..NodeSample::default()
        };

        let before = metrics.encode(&both);
        let after = metrics.encode(&one);

        assert_eq!(series_of(&before, 2), series_of(&before, 3));
        assert_eq!(series_of(&after, 2), 0, "{after}");
        assert_eq!(series_of(&after, 3), series_of(&before, 3));
        assert!(
            after.contains(r#"connect_failures_total{peer="3",reason="network"} 7"#),
            "{after}"
        );
    }
}
