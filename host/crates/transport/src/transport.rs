//! The transport: all connections of one node.
//!
//! Each node dials each peer and sends over the connection that it has dialled, so that between two
//! nodes there are two:
//!
//! ```text
//! node 1 == dialled by 1 ==> node 2     control lane, append lanes 0 to 3, a stream per request
//! node 1 <== dialled by 2 == node 2     the same for what node 2 sends
//! ```
//!
//! A snapshot or plugin has a connection of its own, as long as it takes.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use coracle_proto::{Envelope, NodeId};
use tokio::task::JoinHandle;

use crate::address::Address;
use crate::bulk::{self, BulkError, BulkReader, BulkSource, Progress};
use crate::config::{Config, TransportError};
use crate::handler::{Handler, Refusal};
use crate::hello::Hello;
use crate::identity::Credentials;
use crate::inbound;
use crate::lane::{DropReason, Lane, Overflow};
use crate::limits::{CLOSE_TIMEOUT, RELEASE_POLL};
use crate::peer::{self, Peer, PeerState};
use crate::peer_stats::PeerStats;
use crate::quic::{self, close};
use crate::release::Introduction;
use crate::request::{self, RequestError};
use crate::shared::Shared;
use crate::stats::Stats;
use crate::tls::Tls;

/// The connections of one node. Dropping the transport closes them immediately, whereas [`shutdown`](Self::shutdown)
/// first flushes the queues.
pub struct Transport {
    node: NodeId,
    local_addr: SocketAddr,
    shared: Arc<Shared>,
    tasks: Mutex<Tasks>,
    /// The runtime that started the transport, which runs all its connections.
    runtime: tokio::runtime::Handle,
}

#[derive(Default)]
struct Tasks {
    closed: bool,
    accept: Option<JoinHandle<()>>,
    peers: BTreeMap<NodeId, JoinHandle<()>>,
}

impl Transport {
    /// Listens, and begins to connect to the peers. Must be called within a tokio runtime.
    pub fn start(config: Config, handler: Arc<dyn Handler>) -> Result<Self, TransportError> {
        config.check()?;
        let tls = Tls::new(&config)?;
        let endpoint = quic::endpoint(config.listen, &tls, &config.limits)?;
        let local_addr = endpoint
            .local_addr()
            .map_err(|source| TransportError::Listen {
                listen: config.listen,
                source,
            })?;
        let hello = Hello::new(&config, tls.random()?);
        let listener = endpoint.clone();
        let shared = Arc::new(Shared::new(tls, config.limits, endpoint, handler, hello));
        let accept = tokio::spawn(inbound::accept_all(Arc::clone(&shared), listener));
        let transport = Self {
            node: config.node,
            local_addr,
            shared,
            tasks: Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
        };
        transport.tasks().accept = Some(accept);
        for (node, addresses) in config.peers {
            transport.set_addresses(node, addresses);
        }
        tracing::info!(node = %config.node, addr = %local_addr, "listening for peer connections");
        Ok(transport)
    }

    /// Returns the address that the transport listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Calls [`set_addresses`](Self::set_addresses) with a single address.
    pub fn set_peer(&self, node: NodeId, addr: SocketAddr) {
        self.set_addresses(node, vec![addr.into()]);
    }

    /// Adds a peer or updates its addresses, in order of preference. Names are resolved on each connection attempt. A
    /// connection is closed when its address is removed. Has no effect for the local node or after `shutdown`.
    pub fn set_addresses(&self, node: NodeId, addresses: Vec<Address>) {
        let mut tasks = self.tasks();
        if node == self.node || tasks.closed {
            return;
        }
        if let Some(known) = self.shared.peer(node) {
            known.set_addresses(addresses);
            return;
        }
        let peer = Arc::new(Peer::new(node, addresses, &self.shared.limits));
        self.shared.peers().insert(node, Arc::clone(&peer));
        let task = self
            .runtime
            .spawn(peer::run(Arc::clone(&self.shared), peer));
        tasks.peers.insert(node, task);
    }

    /// Closes all connections with a removed node and stops dialling it. [`Handler::accepts`] must already return
    /// `Removed`, so that the node cannot reconnect.
    pub fn drop_peer(&self, node: NodeId) {
        if let Some(peer) = self.shared.peers().remove(&node) {
            peer.abort_connection(Refusal::Removed);
            self.tasks().peers.remove(&node);
        }
        self.shared.close_inbound(node, Refusal::Removed);
    }

    /// Returns the release information that this node advertises.
    pub fn introduction(&self) -> Introduction {
        self.shared.hello.introduction.clone().unwrap_or_default()
    }

    /// Adds to the features that peers must support, and closes the connections of peers that lack any.
    pub fn require(&self, features: &BTreeSet<String>) {
        self.shared.required.send_if_modified(|required| {
            let before = required.len();
            required.extend(features.iter().cloned());
            required.len() > before
        });
    }

    /// The state of the connection to a peer; `None` if the peer is unknown.
    pub fn peer_state(&self, node: NodeId) -> Option<PeerState> {
        Some(self.shared.peer(node)?.state())
    }

    /// Queues envelopes for a peer without blocking. Envelopes that do not fit are dropped and reported. `Ok` does not
    /// guarantee delivery.
    pub fn send(&self, to: NodeId, lane: Lane, envelopes: Vec<Envelope>) -> Result<(), Overflow> {
        let total = envelopes.len();
        let (dropped, reason) = match self.shared.peer(to) {
            None => (total, DropReason::UnknownPeer),
            Some(peer) => match peer.push(lane, envelopes) {
                Ok(()) => return Ok(()),
                Err(dropped) => (dropped.count, dropped.reason),
            },
        };
        self.shared.counters.envelopes_dropped.add(dropped);
        Err(Overflow {
            to,
            lane,
            dropped,
            reason,
        })
    }

    /// Sends a request and waits for the reply. The error indicates whether the peer may have handled the request.
    pub async fn request(
        &self,
        to: NodeId,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        self.request_keeping(to, body, timeout, ()).await
    }

    /// Sends a request, and holds `kept` while the request uses capacity on the peer. After a timeout or cancellation,
    /// that outlasts this call.
    pub async fn request_keeping(
        &self,
        to: NodeId,
        body: Bytes,
        timeout: Duration,
        kept: impl Send + 'static,
    ) -> Result<Bytes, RequestError> {
        request::request(&self.shared, to, body, timeout, kept).await
    }

    /// Sends a large object on a dedicated connection and returns the receiver's reply. `progress` reports the bytes
    /// written to the connection, starting at the receiver's resume offset.
    pub async fn send_bulk(
        &self,
        to: NodeId,
        header: Bytes,
        source: Box<dyn BulkSource>,
        progress: Box<dyn FnMut(Progress) + Send>,
    ) -> Result<Bytes, BulkError> {
        bulk::send(&self.shared, to, header, source, progress).await
    }

    /// Fetches a large object from a peer on a dedicated connection.
    pub async fn fetch_bulk(&self, from: NodeId, header: Bytes) -> Result<BulkReader, BulkError> {
        bulk::fetch(&self.shared, from, header).await
    }

    /// Replaces the credentials and trusted authorities, with the same checks as at startup. Existing connections stay
    /// open, except for incoming ones whose certificate is no longer trusted.
    pub fn set_credentials(
        &self,
        identity: &Credentials,
        trust: &str,
    ) -> Result<(), TransportError> {
        let cluster = self.shared.tls().cluster().clone();
        let tls = Tls::checked(cluster, self.node, identity, trust)?;
        let tls = tls.by(&self.shared.limits.calendar);
        let server = quic::server(&tls, &self.shared.limits)?;
        self.shared.set_tls(tls);
        if let Some(endpoint) = self.shared.endpoint() {
            endpoint.set_server_config(Some(server));
        }
        self.shared.close_untrusted();
        tracing::info!(node = %self.node, "node certificate replaced");
        Ok(())
    }

    /// Sets the rate at which bulk data may leave this node, in bytes per second over all
    /// transfers, from now on; 0 means no limit, and the lowest is
    /// [`MIN_BULK_RATE`](crate::MIN_BULK_RATE).
    pub fn set_bulk_rate(&self, bytes_per_second: u64) {
        self.shared.throttle.set(bytes_per_second);
    }

    /// Returns the bulk rate limit in bytes per second, or 0 if there is none.
    pub fn bulk_rate(&self) -> u64 {
        self.shared.throttle.rate()
    }

    /// Returns the statistics for a peer, or `None` if the peer is unknown.
    pub fn peer_stats(&self, node: NodeId) -> Option<PeerStats> {
        let peer = self.shared.peer(node)?;
        let inbound = self.shared.raft_inbound().get(&node).cloned();
        Some(
            peer.counters
                .read(peer.connection().as_ref(), inbound.as_ref()),
        )
    }

    /// The peers that are known, in ascending order.
    pub fn peers(&self) -> Vec<NodeId> {
        self.shared.peers().keys().copied().collect()
    }

    /// Returns the nodes that have an incoming connection, known peers or not, with their remote addresses.
    pub fn callers(&self) -> Vec<(NodeId, SocketAddr)> {
        let inbound = self.shared.raft_inbound();
        let callers = inbound.iter().map(|(node, connection)| {
            let mut from = connection.remote_address();
            // Normalise the address, because a dual-stack socket reports IPv4 addresses as IPv4-mapped IPv6.
            from.set_ip(from.ip().to_canonical());
            (*node, from)
        });
        callers.collect()
    }

    /// Counters over all peers since the start.
    pub fn stats(&self) -> Stats {
        self.shared.counters.read()
    }

    /// Flushes the queues, notifies the peers and closes the transport. Releases the address, unless a handler's future
    /// still holds a request or transfer.
    pub async fn shutdown(&self) {
        let (accept, dialers) = {
            let mut tasks = self.tasks();
            tasks.closed = true;
            (tasks.accept.take(), std::mem::take(&mut tasks.peers))
        };
        for peer in self.shared.peers().values() {
            peer.stop();
        }
        for dialer in dialers.into_values() {
            // A dialer that panicked has nothing left to flush.
            let _ = dialer.await;
        }
        let Some(endpoint) = self.shared.take_endpoint() else {
            return;
        };
        endpoint.close(close::SHUTDOWN, b"shutting down");
        if let Some(accept) = accept {
            let _ = accept.await;
        }
        // Limit the wait, because an unreachable peer never acknowledges the close.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, endpoint.wait_idle()).await;
        drop(endpoint);
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.wait_for_socket_close()).await;
    }

    /// Waits until the socket is closed. quinn's tasks do not report when they exit, so this polls by binding the
    /// address.
    async fn wait_for_socket_close(&self) {
        while UdpSocket::bind(self.local_addr).is_err() {
            tokio::time::sleep(RELEASE_POLL).await;
        }
    }

    fn tasks(&self) -> std::sync::MutexGuard<'_, Tasks> {
        self.tasks.lock().expect("the mutex is not poisoned")
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        for peer in self.shared.peers().values() {
            peer.stop();
        }
        if let Some(endpoint) = self.shared.take_endpoint() {
            endpoint.close(close::SHUTDOWN, b"shutting down");
        }
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport({} at {})", self.node, self.local_addr)
    }
}
