//! The callbacks from a transport to its node.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use coracle_proto::{Envelope, NodeId};

use crate::bulk::{BulkReader, BulkSource};

/// A boxed future, so that [`Handler`] can be a trait object.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

/// The reason for refusing a node that has a valid certificate. Each variant has its own close code, so the refused
/// node can act on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The node was removed. This is permanent, because ids are never reused.
    #[error("was removed from this cluster")]
    Removed,
    /// The node is not currently known to be a member.
    #[error("is not a member of this cluster")]
    Unknown,
}

/// Handles traffic and events from peers. The synchronous methods run on network tasks and must not block. A slow
/// `received` delays that peer's lane.
///
/// `from` is always the node in the peer's certificate.
pub trait Handler: Send + Sync {
    /// Handles a frame of envelopes, all sent by `from`. Calls are sequential and ordered within a lane, and concurrent
    /// across lanes.
    fn received(&self, from: NodeId, envelopes: Vec<Envelope>);

    /// Reports the zone that a peer advertises. Called just before each `peer_up`.
    fn peer_zone(&self, node: NodeId, zone: Option<String>) {
        let _ = (node, zone);
    }

    /// Reports that the outgoing connection to `node` is established.
    fn peer_up(&self, node: NodeId);

    /// Reports that the outgoing connection to `node` was lost, possibly with messages in flight. Called once per
    /// `peer_up`.
    fn peer_down(&self, node: NodeId);

    /// Decides whether `node` may connect. Called for every connection with a valid certificate, because a removed node
    /// still has one.
    fn accepts(&self, node: NodeId) -> Result<(), Refusal> {
        let _ = node;
        Ok(())
    }

    /// Handles a join from a node that has no certificate, and so is authenticated only by `request`.
    ///
    /// `exporter` is a secret shared by the two ends of this connection, so a proof bound to it cannot be replayed on
    /// another. `outdated` means that the peer appears to run the first release (commit 461fb13). The reply is limited
    /// to [`MAX_JOIN_BYTES`](crate::MAX_JOIN_BYTES), and an empty reply means that this node accepts no joins.
    fn join(&self, request: Bytes, exporter: [u8; 32], outdated: bool) -> BoxFuture<Bytes> {
        let _ = (request, exporter, outdated);
        Box::pin(std::future::ready(Bytes::new()))
    }

    /// Answers a request.
    fn request(&self, from: NodeId, body: Bytes) -> BoxFuture<Bytes>;

    /// Receives a bulk transfer and returns the reply. An `Err` is reported to the sender.
    fn bulk(
        &self,
        from: NodeId,
        header: Bytes,
        reader: BulkReader,
    ) -> BoxFuture<Result<Bytes, String>>;

    /// Returns the source for the data that `header` requests. An `Err` is reported to the peer.
    fn bulk_fetch(
        &self,
        from: NodeId,
        header: Bytes,
    ) -> BoxFuture<Result<Box<dyn BulkSource>, String>>;
}
