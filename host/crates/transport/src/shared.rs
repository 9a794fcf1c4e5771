//! The state shared by all tasks of a transport.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use coracle_proto::NodeId;
use quinn::{Connection, Endpoint};
use tokio::sync::{Semaphore, watch};

use crate::bulk::Throttle;
use crate::config::TransportOptions;
use crate::handler::{Handler, Refusal};
use crate::hello::Hello;
use crate::inbound::certificate_of;
use crate::join::JoinLimiter;
use crate::limits::{MAX_INBOUND_BULK, MAX_INBOUND_CONNECTIONS, MAX_OUTBOUND_BULK};
use crate::peer::Peer;
use crate::quic;
use crate::release::ReleaseMismatch;
use crate::request::RequestQuota;
use crate::stats::Counters;
use crate::tls::Tls;

pub(crate) struct Shared {
    tls: Mutex<Arc<Tls>>,
    pub(crate) limits: TransportOptions,
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) hello: Hello,
    /// The features that every peer must support.
    pub(crate) required: watch::Sender<BTreeSet<String>>,
    pub(crate) counters: Counters,
    pub(crate) inbound_slots: Arc<Semaphore>,
    /// The request capacity of each authenticated node. Like requests, it outlives connections.
    request_quotas: Mutex<BTreeMap<NodeId, Arc<RequestQuota>>>,
    pub(crate) joins: JoinLimiter,
    pub(crate) throttle: Throttle,
    pub(crate) inbound_bulk_slots: Semaphore,
    pub(crate) outbound_bulk_slots: Arc<Semaphore>,
    /// The endpoint, cleared at shutdown because this handle would keep the socket open.
    endpoint: Mutex<Option<Endpoint>>,
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
    raft_inbound: Mutex<BTreeMap<NodeId, Connection>>,
    all_inbound: Mutex<BTreeMap<usize, (NodeId, Connection)>>,
    /// The latest release mismatch of each authenticated node.
    mismatches: Mutex<BTreeMap<NodeId, ReleaseMismatch>>,
}

impl Shared {
    pub(crate) fn new(
        tls: Tls,
        limits: TransportOptions,
        endpoint: Endpoint,
        handler: Arc<dyn Handler>,
        hello: Hello,
    ) -> Self {
        Self {
            tls: Mutex::new(Arc::new(tls)),
            handler,
            hello,
            required: watch::Sender::default(),
            counters: Counters::default(),
            inbound_slots: Arc::new(Semaphore::new(MAX_INBOUND_CONNECTIONS)),
            request_quotas: Mutex::default(),
            joins: JoinLimiter::new(),
            throttle: Throttle::new(limits.bulk_rate),
            limits,
            inbound_bulk_slots: Semaphore::new(MAX_INBOUND_BULK),
            outbound_bulk_slots: Arc::new(Semaphore::new(MAX_OUTBOUND_BULK)),
            endpoint: Mutex::new(Some(endpoint)),
            peers: Mutex::default(),
            raft_inbound: Mutex::default(),
            all_inbound: Mutex::default(),
            mismatches: Mutex::default(),
        }
    }

    /// Returns the current TLS configuration.
    pub(crate) fn tls(&self) -> Arc<Tls> {
        Arc::clone(&self.tls.lock().expect("the mutex is not poisoned"))
    }

    /// Replaces the TLS configuration. Existing connections are unaffected.
    pub(crate) fn set_tls(&self, tls: Tls) {
        *self.tls.lock().expect("the mutex is not poisoned") = Arc::new(tls);
    }

    /// The endpoint, until it is closed.
    pub(crate) fn endpoint(&self) -> Option<Endpoint> {
        self.lock_endpoint().clone()
    }

    /// Removes and returns the endpoint, so that it can be closed.
    pub(crate) fn take_endpoint(&self) -> Option<Endpoint> {
        self.lock_endpoint().take()
    }

    fn lock_endpoint(&self) -> MutexGuard<'_, Option<Endpoint>> {
        self.endpoint.lock().expect("the mutex is not poisoned")
    }

    pub(crate) fn request_quota(&self, node: NodeId) -> Arc<RequestQuota> {
        let mut request_quotas = self
            .request_quotas
            .lock()
            .expect("the mutex is not poisoned");
        Arc::clone(request_quotas.entry(node).or_default())
    }

    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers().get(&node).cloned()
    }

    pub(crate) fn peers(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Peer>>> {
        self.peers.lock().expect("the mutex is not poisoned")
    }

    /// Locks the map of all incoming peer connections, keyed by local connection id.
    pub(crate) fn all_inbound(&self) -> MutexGuard<'_, BTreeMap<usize, (NodeId, Connection)>> {
        self.all_inbound.lock().expect("the mutex is not poisoned")
    }

    /// Waits until a feature that `hello` lacks becomes required, then closes the connection.
    pub(crate) async fn close_on_missing_feature(
        &self,
        connection: &Connection,
        hello: &Hello,
    ) -> ReleaseMismatch {
        let mut required = self.required.subscribe();
        loop {
            let checked = hello.check_features(&required.borrow_and_update());
            if let Err(mismatch) = checked {
                quic::close_connection(connection, quic::close::REFUSED, &mismatch.to_string());
                return mismatch;
            }
            // This cannot fail, because the channel's sender lives as long as `self`.
            let _ = required.changed().await;
        }
    }

    pub(crate) fn mismatches(&self) -> MutexGuard<'_, BTreeMap<NodeId, ReleaseMismatch>> {
        self.mismatches.lock().expect("the mutex is not poisoned")
    }

    /// Closes all connections that a node made to us.
    pub(crate) fn close_inbound(&self, node: NodeId, refusal: Refusal) {
        for (from, connection) in self.all_inbound().values() {
            if *from == node {
                quic::reject_connection(connection, node, refusal);
            }
        }
    }

    /// Closes incoming connections whose certificates are no longer trusted. Peers with a new certificate redial
    /// immediately.
    pub(crate) fn close_untrusted(&self) {
        let tls = self.tls();
        for (node, connection) in self.all_inbound().values() {
            let certificate = certificate_of(connection);
            if certificate.is_some_and(|certificate| !tls.trusts(&certificate)) {
                tracing::info!(peer = %node, "closing the connection: the peer's certificate was signed by a \
                     certificate authority that was replaced");
                connection.close(quic::close::STALE, b"certificate of a replaced authority");
            }
        }
    }

    /// The connections over which peers send to us, at most one per node.
    pub(crate) fn raft_inbound(&self) -> MutexGuard<'_, BTreeMap<NodeId, Connection>> {
        self.raft_inbound.lock().expect("the mutex is not poisoned")
    }
}
