//! Transport configuration and startup errors.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer. The *hello* is the handshake message that starts a
//! connection between nodes. An engine *epoch* is a numbered, immutable set of rules for running plugins, under which
//! old logs replay identically.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use coracle_proto::NodeId;

use crate::Calendar;
use crate::address::Address;
use crate::hello::Hello;
use crate::identity::{ClusterName, Credentials, IdentityError, Name};
use crate::limits::{MAX_EPOCHS, MAX_HELLO_BYTES, MIN_DETECTION};
use crate::release::Introduction;
use crate::tls::Tls;

/// The configuration of a transport.
#[derive(Debug, Clone)]
pub struct Config {
    /// The id of this node.
    pub node: NodeId,
    /// The cluster name, which must match the certificates.
    pub cluster: String,
    /// This node's certificate and key.
    pub identity: Credentials,
    /// Certificate of the cluster's authority, in PEM.
    pub trust: String,
    /// The address to listen on. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// The initial peers, see [`Transport::set_addresses`](crate::Transport::set_addresses).
    pub peers: BTreeMap<NodeId, Vec<Address>>,
    /// The engine epochs that this node advertises to its peers, at most [`MAX_EPOCHS`].
    pub epochs: Vec<u32>,
    /// The release information that this node advertises to its peers.
    pub introduction: Introduction,
    /// Timeouts and queue sizes.
    pub limits: TransportOptions,
}

impl Config {
    /// Checks that the certificate, authority and settings agree on the node and cluster. Opens no socket.
    pub fn check(&self) -> Result<(), TransportError> {
        if self.epochs.len() > MAX_EPOCHS {
            return Err(TransportError::Epochs {
                given: self.epochs.len(),
            });
        }
        Tls::new(self)?;
        match Hello::new(self, u64::MAX).at(Some(u64::MAX)).encode() {
            Ok(hello) if hello.len() <= MAX_HELLO_BYTES => Ok(()),
            _ => Err(TransportError::LongHello),
        }
    }
}

/// Tuning options. The defaults suit a local network.
#[derive(Debug, Clone)]
pub struct TransportOptions {
    /// The queue capacity of a peer's control lane, in bytes.
    pub control_queue_bytes: usize,
    /// The queue capacity of each append lane of a peer, in bytes.
    pub append_queue_bytes: usize,
    /// Whether frames and bulk data are compressed.
    pub compress: bool,
    /// The silence after which a connection is considered lost, see [`TransportOptions::detecting`].
    pub idle_timeout: Duration,
    /// The interval between keep-alives. Should be less than a third of `idle_timeout`.
    pub keep_alive_interval: Duration,
    /// Round trip time assumed before the first was measured.
    pub initial_rtt: Duration,
    /// The timeout for a connection attempt.
    pub dial_timeout: Duration,
    /// The maximum backoff between connection attempts.
    pub max_backoff: Duration,
    /// Bytes per second at which bulk data may leave this node, over all transfers; 0 means no limit.
    /// See [`Transport::set_bulk_rate`](crate::Transport::set_bulk_rate).
    pub bulk_rate: u64,
    /// The time without progress after which a bulk transfer fails.
    pub bulk_stall_timeout: Duration,
    /// The timeout for the receiver's reply after a bulk transfer completes.
    pub bulk_reply_timeout: Duration,
    /// The time source for validating peer certificates.
    pub calendar: Calendar,
}

impl TransportOptions {
    /// Returns the default options, tuned to report a silent peer as down within `time` of its last packet. A shorter
    /// time speeds up failover in idle groups, but may mistake a stalled machine for a dead one.
    pub fn detecting(time: Duration) -> Self {
        let time = time.max(MIN_DETECTION);
        // QUIC restarts the idle timer once, at the first packet sent after the peer's last packet. That can be up to
        // one keep-alive interval later, so the two durations must add up to `time`.
        Self {
            idle_timeout: time * 4 / 5,
            keep_alive_interval: time / 5,
            ..Self::default()
        }
    }
}

impl Default for TransportOptions {
    fn default() -> Self {
        Self {
            control_queue_bytes: 4 << 20,
            append_queue_bytes: 16 << 20,
            compress: true,
            idle_timeout: Duration::from_secs(6),
            keep_alive_interval: Duration::from_millis(1500),
            initial_rtt: Duration::from_millis(20),
            dial_timeout: Duration::from_secs(1),
            max_backoff: Duration::from_millis(500),
            bulk_rate: 0,
            bulk_stall_timeout: Duration::from_secs(30),
            bulk_reply_timeout: Duration::from_secs(120),
            calendar: Calendar::default(),
        }
    }
}

/// An error from starting a transport.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// A certificate or key is invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The certificate does not name this node.
    #[error("the certificate was issued to {found}, but this node is {expected}")]
    OtherName { found: Name, expected: Name },
    /// The trusted authority is another cluster's.
    #[error(
        "the trusted certificate authority belongs to cluster {found}, but this node belongs to cluster \
         {expected}"
    )]
    OtherAuthority {
        found: ClusterName,
        expected: ClusterName,
    },
    /// More engine epochs than fit in a hello.
    #[error("{given} engine epochs are above the limit of {MAX_EPOCHS}")]
    Epochs { given: usize },
    /// The hello exceeds the size that peers accept.
    #[error(
        "the release name and feature list exceed the handshake limit of {MAX_HELLO_BYTES} bytes"
    )]
    LongHello,
    /// The TLS library refuses the certificate or key.
    #[error("tls: {reason}")]
    Tls { reason: String },
    /// The socket could not be opened.
    #[error("cannot listen on {listen}: {source}")]
    Listen {
        listen: SocketAddr,
        source: std::io::Error,
    },
}
