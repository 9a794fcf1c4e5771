//! Settings of a transport, and why it does not start with them.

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

/// What a transport needs to start.
#[derive(Debug, Clone)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// The cluster; the certificates must name it too.
    pub cluster: String,
    /// This node's certificate and key.
    pub identity: Credentials,
    /// Certificate of the cluster's authority, in PEM.
    pub trust: String,
    /// Where to listen; port 0 takes a free one.
    pub listen: SocketAddr,
    /// Whom to connect to at once, see [`Transport::set_addresses`](crate::Transport::set_addresses).
    pub peers: BTreeMap<NodeId, Vec<Address>>,
    /// Engine epochs that this node runs, told to every peer; at most [`MAX_EPOCHS`].
    pub epochs: Vec<u32>,
    /// What this node says of its release to every peer.
    pub introduction: Introduction,
    /// Times and queue sizes.
    pub limits: TransportOptions,
}

impl Config {
    /// Checks that certificate, authority and settings speak of the same node and cluster, without
    /// opening anything.
    pub fn check(&self) -> Result<(), TransportError> {
        if self.epochs.len() > MAX_EPOCHS {
            return Err(TransportError::Epochs {
                given: self.epochs.len(),
            });
        }
        Tls::new(self)?;
        match Hello::new(self, u64::MAX).encode() {
            Ok(hello) if hello.len() <= MAX_HELLO_BYTES => Ok(()),
            _ => Err(TransportError::LongHello),
        }
    }
}

/// Settings with a default that fits a local network.
#[derive(Debug, Clone)]
pub struct TransportOptions {
    /// Bytes that may wait on a peer's control lane.
    pub control_queue_bytes: usize,
    /// Bytes that may wait on each of a peer's append lanes.
    pub append_queue_bytes: usize,
    /// Whether frames and bulk data are compressed.
    pub compress: bool,
    /// A connection without a sign of life for so long is lost; see [`TransportOptions::detecting`].
    pub idle_timeout: Duration,
    /// How often a quiet connection gives a sign of life; below a third of `idle_timeout`.
    pub keep_alive_interval: Duration,
    /// Round trip time assumed before the first was measured.
    pub initial_rtt: Duration,
    /// An attempt to connect is given up after this long.
    pub dial_timeout: Duration,
    /// Longest pause between attempts to connect.
    pub max_backoff: Duration,
    /// Bytes per second at which bulk data may leave this node, over all transfers; 0 is no limit.
    /// See [`Transport::set_bulk_rate`](crate::Transport::set_bulk_rate).
    pub bulk_rate: u64,
    /// A bulk transfer that does not move for so long is given up.
    pub bulk_stall_timeout: Duration,
    /// How long the receiver of a bulk transfer may take to answer once it has all of it.
    pub bulk_reply_timeout: Duration,
    /// By which the certificates of peers are judged.
    pub calendar: Calendar,
}

impl TransportOptions {
    /// The default, but a peer that is gone without a word is reported as down within `time`: at
    /// most so long after the last sign of life from it. Shorter than the default is of use where
    /// idle groups rely on that report; too short, and a stalled machine looks like a dead one.
    pub fn detecting(time: Duration) -> Self {
        let time = time.max(MIN_DETECTION);
        // What we send ourselves, at the latest a sign of life, puts the end off once.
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

/// Why a transport does not start.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// A certificate or key is of no use.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The certificate is somebody else's.
    #[error("certificate names {found}, this node is {expected}")]
    OtherName { found: Name, expected: Name },
    /// The trusted authority is another cluster's.
    #[error("trusted authority is of cluster {found}, this node is of cluster {expected}")]
    OtherAuthority {
        found: ClusterName,
        expected: ClusterName,
    },
    /// More engine epochs than fit in a hello.
    #[error("{given} engine epochs are above the limit of {MAX_EPOCHS}")]
    Epochs { given: usize },
    /// No peer would read the hello.
    #[error("release and features do not fit into a hello of {MAX_HELLO_BYTES} bytes")]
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
