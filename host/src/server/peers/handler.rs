//! What this node does when a peer speaks.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use coracle_client::{Code, Happening};
use coracle_contract::Digest;
use coracle_driver::steward::has_left;
use coracle_driver::{Event, SnapshotError, SnapshotStore as _};
use coracle_proto::{Envelope, GroupId, NodeId};
use coracle_transport::{BoxFuture, BulkReader, BulkSource, BytesSource, Handler, Refusal};
use tokio::time::Instant;
use tracing::{debug, info};

use crate::server::Calls;
use crate::server::calls::admit;
use crate::server::calls::call::{Call, CallReply, encode_result};
use crate::server::calls::failure::{Failure, Why};
use crate::server::consensus::Inbox;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::bulk::Bulk;
use crate::server::library::plugins::PluginError;
use crate::server::library::transfers::{SnapshotSource, blocking};

/// Time a peer's call may take here. The peer's own deadline is usually earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Receives what peers send.
#[derive(Debug)]
pub(crate) struct PeerHandler {
    pub(crate) inbox: Inbox,
    pub(crate) known: Arc<Known>,
    /// What carries out calls; it is there a moment later, since it calls peers itself.
    pub(crate) calls: OnceLock<Weak<Calls>>,
    /// The runtime that serves clients, also those whose calls a peer brings.
    pub(crate) clients: tokio::runtime::Handle,
}

impl PeerHandler {
    fn calls(&self) -> Option<Arc<Calls>> {
        self.calls.get()?.upgrade()
    }
}

impl Handler for PeerHandler {
    fn received(&self, from: NodeId, envelopes: Vec<Envelope>) {
        if !self.inbox.receive(envelopes) {
            debug!(%from, "messages dropped: the node is overloaded");
        }
    }

    fn peer_zone(&self, node: NodeId, zone: Option<String>) {
        self.inbox.push(Event::Zone { node, zone });
    }

    fn peer_up(&self, node: NodeId) {
        info!(peer = %node, "connected");
        self.known.tell_all(Happening::PeerUp { peer: node.0 });
        self.inbox.push(Event::PeerUp(node));
        self.known.announce();
    }

    fn peer_down(&self, node: NodeId) {
        info!(peer = %node, "connection lost");
        self.known.tell_all(Happening::PeerDown { peer: node.0 });
        self.inbox.push(Event::PeerDown(node));
    }

    fn accepts(&self, node: NodeId) -> Result<(), Refusal> {
        let directory = self.known.latest_directory();
        let system = self.known.worker(GroupId::SYSTEM);
        match system.is_some_and(|system| has_left(node, &directory, &system)) {
            true => Err(Refusal::Removed),
            false => Ok(()),
        }
    }

    fn join(&self, request: Bytes, exporter: [u8; 32], outdated: bool) -> BoxFuture<Bytes> {
        let calls = self.calls();
        Box::pin(async move {
            let Some(calls) = calls else {
                return Bytes::new();
            };
            let stopped = calls.alarm.stopped();
            tokio::select! {
                answer = admit::answer(calls, request, exporter, outdated) => answer,
                () = stopped => Bytes::new(),
            }
        })
    }

    fn request(&self, from: NodeId, body: Bytes) -> BoxFuture<Bytes> {
        let calls = self.calls();
        let mut task = tokio::task::JoinSet::new();
        let answer = async move {
            let result = match (calls, Call::decode(&body)) {
                (Some(calls), Ok(Call::Moved { quic })) => moved(&calls, from, &quic),
                (Some(calls), Ok(Call::AuthorityKey)) => calls.share_authority(from),
                (Some(calls), Ok(Call::Certify { csr })) => {
                    let certified = calls.certify(from, &csr);
                    certified.map(|pem| CallReply::Certificate { pem })
                }
                (Some(calls), Ok(call)) => {
                    let stopped = calls.alarm.stopped();
                    tokio::select! {
                        result = calls.execute(call, Instant::now() + CALL_TIMEOUT) => result,
                        () = stopped => Err(Why::Stopped.into()),
                    }
                }
                (None, _) => Err(Why::Stopping.into()),
                (_, Err(reason)) => {
                    let detail = format!("a call of {from}: {reason}");
                    Err(Failure::not_applied(Code::BadRequest, detail))
                }
            };
            encode_result(&result)
        };
        task.spawn_on(answer, &self.clients);
        Box::pin(async move {
            let answer = task.join_next().await.and_then(Result::ok);
            answer.unwrap_or_else(|| encode_result(&Err(Why::Stopped.into())))
        })
    }

    fn bulk(
        &self,
        from: NodeId,
        header: Bytes,
        reader: BulkReader,
    ) -> BoxFuture<Result<Bytes, String>> {
        let calls = self.calls();
        Box::pin(async move {
            let calls = calls.ok_or("the node is stopping")?;
            match Bulk::decode(&header)? {
                Bulk::Snapshot(offer) => {
                    let stopped = calls.alarm.stopped();
                    tokio::select! {
                        result = calls.transfers.receive(from, offer, reader) => result,
                        () = stopped => Err("the node is stopping".to_owned()),
                    }
                }
                Bulk::Plugin { .. } | Bulk::Newest { .. } | Bulk::Image { .. } => {
                    Err("this is fetched, not sent".to_owned())
                }
            }
        })
    }

    fn bulk_fetch(
        &self,
        _from: NodeId,
        header: Bytes,
    ) -> BoxFuture<Result<Box<dyn BulkSource>, String>> {
        let calls = self.calls();
        Box::pin(async move {
            let calls = calls.ok_or("the node is stopping")?;
            match Bulk::decode(&header)? {
                Bulk::Newest { group, at_least } => {
                    calls.transfers.give(GroupId(group), at_least).await
                }
                Bulk::Plugin { digest } => {
                    blocking(move || give_plugin(&calls.library, digest)).await
                }
                Bulk::Image { digest } => {
                    blocking(move || give_image(&calls.library, digest)).await
                }
                Bulk::Snapshot(_) => Err("snapshots are sent, not fetched".to_owned()),
            }
        })
    }
}

/// A peer says where it is reached. Its certificate proves that it is the one; the
/// directory follows.
fn moved(calls: &Calls, node: NodeId, quic: &str) -> Result<CallReply, Failure> {
    let address = quic.parse().map_err(|_| {
        let detail = format!("{quic:?} is not an address");
        Failure::not_applied(Code::BadRequest, detail)
    })?;
    calls.peers.note_told(node, address);
    calls.known.announce();
    Ok(CallReply::Done)
}

fn give_plugin(library: &Library, digest: Digest) -> Result<Box<dyn BulkSource>, PluginError> {
    let bytes = library.plugins.read(digest)?;
    Ok(Box::new(BytesSource::new(bytes)))
}

fn give_image(library: &Library, digest: Digest) -> Result<Box<dyn BulkSource>, SnapshotError> {
    let image = library.files.image(&digest)?;
    let reader = library.files.open_image(&digest)?;
    Ok(Box::new(SnapshotSource::new(reader, image.last, digest)))
}
