//! Requests to peers, used for forwarding. Each request and its reply use one stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_proto::NodeId;
use quinn::{Connection, RecvStream, SendStream, VarInt};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use crate::frame::{self, FrameError};
use crate::limits::{
    MAX_INBOUND_REQUEST_BYTES, MAX_INBOUND_REQUESTS, MAX_REQUEST_BYTES, MAX_REQUEST_STREAMS,
    REQUEST_READ_TIMEOUT,
};
use crate::shared::Shared;

const ANSWERED: u8 = 0;
const BUSY: u8 = 1;

/// The reset code for a stream that its sender abandoned.
const ABANDONED: VarInt = VarInt::from_u32(1);

/// A failed request. Only `NotSent` is safe to retry, because after `Unknown` the request may have been handled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The peer has not handled the request, and never will.
    #[error("request not sent: {reason}")]
    NotSent { reason: String },
    /// The peer may have handled the request, or may still do so.
    #[error("request sent, no reply: {reason}")]
    Unknown { reason: String },
}

fn not_sent(reason: impl ToString) -> RequestError {
    RequestError::NotSent {
        reason: reason.to_string(),
    }
}

fn unknown(reason: impl ToString) -> RequestError {
    RequestError::Unknown {
        reason: reason.to_string(),
    }
}

/// A request in flight. The peer keeps processing a cancelled request, so the guard `K` is held until it replies or the
/// stream ends.
struct Pending<K: Send + 'static>(Option<(RecvStream, K)>);

impl<K: Send + 'static> Drop for Pending<K> {
    fn drop(&mut self) {
        if let (Some((mut recv, kept)), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move {
                let _answered_or_lost = recv.read(&mut [0]).await;
                drop(kept);
            });
        }
    }
}

/// Sends a request and waits for its reply.
pub(crate) async fn request(
    shared: &Shared,
    to: NodeId,
    body: Bytes,
    limit: Duration,
    kept: impl Send + 'static,
) -> Result<Bytes, RequestError> {
    let deadline = Instant::now() + limit;
    if body.len() > MAX_REQUEST_BYTES {
        let length = body.len();
        let limit = MAX_REQUEST_BYTES;
        return Err(not_sent(FrameError::TooLarge { length, limit }));
    }
    let peer = shared.peer(to).ok_or_else(|| not_sent("unknown peer"))?;
    let connection = peer
        .connection()
        .ok_or_else(|| not_sent(format!("{to} is not connected")))?;
    let (mut send, recv) = timeout_at(deadline, connection.open_bi())
        .await
        .map_err(|_| not_sent("timed out waiting for a stream"))?
        .map_err(not_sent)?;
    // The peer handles only complete bodies, so a failed or unfinished write means that the request was not handled.
    match timeout_at(deadline, frame::write(&mut send, body)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(not_sent(error)),
        Err(_) => {
            let _ = send.reset(ABANDONED);
            return Err(not_sent("timed out while sending"));
        }
    }
    let _ = send.finish();
    let mut pending = Pending(None);
    let (recv, _) = pending.0.insert((recv, kept));
    let reply = timeout_at(deadline, read_reply(recv)).await;
    let reply = reply.map_err(|_| unknown(format!("timed out after {limit:?}")))?;
    pending.0 = None;
    reply
}

async fn read_reply(recv: &mut RecvStream) -> Result<Bytes, RequestError> {
    let mut status = [0];
    recv.read_exact(&mut status).await.map_err(unknown)?;
    match status[0] {
        ANSWERED => frame::read(recv, MAX_REQUEST_BYTES).await.map_err(unknown),
        BUSY => Err(not_sent("peer is busy with other requests")),
        other => Err(unknown(format!("reply has unknown status {other}"))),
    }
}

/// The request capacity reserved for one peer, which that peer can therefore allocate as it chooses.
pub(crate) struct RequestQuota {
    slots: Semaphore,
    bytes: Semaphore,
}

impl Default for RequestQuota {
    fn default() -> Self {
        Self {
            slots: Semaphore::new(MAX_INBOUND_REQUESTS),
            bytes: Semaphore::new(MAX_INBOUND_REQUEST_BYTES),
        }
    }
}

/// Serves a peer's requests until its connection closes.
pub(crate) async fn serve_all(shared: &Arc<Shared>, from: NodeId, connection: &Connection) {
    connection.set_max_concurrent_bi_streams(MAX_REQUEST_STREAMS);
    let request_quota = shared.request_quota(from);
    while let Ok((send, recv)) = connection.accept_bi().await {
        let (shared, request_quota) = (Arc::clone(shared), Arc::clone(&request_quota));
        tokio::spawn(async move {
            if let Err(error) = serve(&shared, &request_quota, from, send, recv).await {
                tracing::debug!(peer = %from, "request dropped: {error}");
            }
        });
    }
}

/// Why a request got no reply.
#[derive(Debug, thiserror::Error)]
enum ServeError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("body did not arrive within {REQUEST_READ_TIMEOUT:?}")]
    Slow,
    #[error("reply: {0}")]
    Write(#[from] quinn::WriteError),
    #[error("reply of {length} bytes is above the limit of {MAX_REQUEST_BYTES}")]
    ReplyTooLarge { length: usize },
}

async fn serve(
    shared: &Shared,
    request_quota: &RequestQuota,
    from: NodeId,
    mut send: SendStream,
    mut recv: RecvStream,
) -> Result<(), ServeError> {
    let Ok(_slot) = request_quota.slots.try_acquire() else {
        shared.counters.requests_refused.increment();
        send.write_all(&[BUSY]).await?;
        return Ok(());
    };
    let read = async {
        let length = frame::read_length(&mut recv, MAX_REQUEST_BYTES).await?;
        let permits = u32::try_from(length).expect(
            "invariant: the length was checked against the request size \
             limit",
        );
        let memory = request_quota.bytes.acquire_many(permits).await;
        let body = frame::read_body(&mut recv, length).await?;
        Ok::<_, FrameError>((memory, body))
    };
    let (_memory, body) = timeout(REQUEST_READ_TIMEOUT, read)
        .await
        .map_err(|_| ServeError::Slow)??;
    let reply = shared.handler.request(from, body).await;
    shared.counters.requests_served.increment();
    if reply.len() > MAX_REQUEST_BYTES {
        let length = reply.len();
        let _ = send.reset(ABANDONED);
        return Err(ServeError::ReplyTooLarge { length });
    }
    send.write_all(&[ANSWERED]).await?;
    frame::write(&mut send, reply).await?;
    Ok(())
}
