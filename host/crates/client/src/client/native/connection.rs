//! The task for one native connection. Writes requests in order, and dispatches responses to their callers.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::connections::Target;
use crate::client::IDLE_TIMEOUT;
use crate::client::https::CONNECT_TIMEOUT;
use crate::client::retry::Failed;
use crate::client::send::MAX_REPLY_BYTES;
use crate::wire::{ALPN, Ask, Head, PREFACE, Request, Response};

/// The minimum buffer space reserved for a read.
const READ_BYTES: usize = 16 << 10;
const MAX_WRITE_BATCH: usize = 16;

/// The time after which a blocked write fails the connection.
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);

/// The result of a request. `Ok(None)` means that the endpoint supports only HTTP.
pub(super) type ResponseResult = Result<Option<Response>, Failed>;

/// A request and the channel for its result. Each lane limits its requests in flight, which bounds the queue.
pub(super) type QueuedRequest = (Request, oneshot::Sender<ResponseResult>);

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Connects and serves requests until the connection fails, becomes idle, or all senders are dropped.
pub(super) async fn run(
    target: Arc<Target>,
    handshake_timeout: Duration,
    mut requests: mpsc::UnboundedReceiver<QueuedRequest>,
) {
    let not_sent = |error: io::Error| Err(Failed::NotSent(target.attempt(error)));
    let rest = match timeout(handshake_timeout, handshake(&target, handshake_timeout)).await {
        Ok(Ok(Some((stream, Response::Welcome(node))))) => {
            target
                .has_completed_handshake
                .store(true, Ordering::Relaxed);
            target.node.store(node, Ordering::Relaxed);
            not_sent(exchange_frames(&target, stream, &mut requests).await)
        }
        Ok(Ok(Some((_, Response::Problem(problem))))) => Err(Failed::Problem(problem)),
        Ok(Ok(_)) => {
            target.mark_http_only();
            Ok(None)
        }
        Ok(Err(error)) => not_sent(error),
        Err(elapsed) => not_sent(elapsed.into()),
    };
    requests.close();
    while let Some((_, caller)) = requests.recv().await {
        // The caller may have stopped waiting.
        let _ = caller.send(rest.clone());
    }
}

/// Connects and sends the hello frame. Returns the stream and the response, or `None` if the endpoint does not support
/// the native protocol.
async fn handshake(
    target: &Target,
    handshake_timeout: Duration,
) -> io::Result<Option<(Box<dyn Stream>, Response)>> {
    let (host, port) = target.endpoint.address();
    let tcp = timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await??;
    tcp.set_nodelay(true)?;
    let mut stream: Box<dyn Stream> = if target.endpoint.is_https() {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let tls = TlsConnector::from(Arc::clone(&target.tls))
            .connect(name, tcp)
            .await?;
        if tls.get_ref().1.alpn_protocol() != Some(ALPN) {
            return Ok(None);
        }
        Box::new(tls)
    } else {
        Box::new(tcp)
    };
    let hello = Request {
        // Leave time for the node's error to arrive before the client times out.
        timeout: Some(handshake_timeout * 3 / 4),
        subject: target
            .token
            .as_ref()
            .map(|token| token.0.clone())
            .unwrap_or_default(),
        ask: Ask::Hello,
    };
    let mut out = PREFACE.to_vec();
    hello.encode(0, &mut out);
    stream.write_all(&out).await?;
    stream.flush().await?;
    match read(&mut stream, &mut BytesMut::new()).await {
        Ok((_, response)) => Ok(response.map(|response| (stream, response))),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
        // Some proxies close the connection when they receive anything other than HTTP.
        Err(_)
            if !target.endpoint.is_https()
                && !target.has_completed_handshake.load(Ordering::Relaxed) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Exchanges frames until the connection ends, and returns the reason.
async fn exchange_frames(
    target: &Target,
    stream: Box<dyn Stream>,
    requests: &mut mpsc::UnboundedReceiver<QueuedRequest>,
) -> io::Error {
    let (mut from, mut to) = tokio::io::split(stream);
    let callers = Mutex::new(HashMap::<u32, oneshot::Sender<ResponseResult>>::new());
    let callers = || callers.lock().unwrap_or_else(PoisonError::into_inner);
    let writing = async {
        let (mut batch, mut out, mut id) = (Vec::new(), Vec::new(), 0_u32);
        loop {
            match timeout(
                IDLE_TIMEOUT,
                requests.recv_many(&mut batch, MAX_WRITE_BATCH),
            )
            .await
            {
                Ok(1..) => {}
                Err(_) if !callers().is_empty() => continue,
                _ => return Ok(()),
            }
            for (request, caller) in batch.drain(..) {
                id = id.wrapping_add(1);
                request.encode(id, &mut out);
                callers().insert(id, caller);
            }
            let written = async { to.write_all(&out).await.and(to.flush().await) };
            timeout(WRITE_TIMEOUT, written).await??;
            out.clear();
        }
    };
    let reading = async {
        let mut buffer = BytesMut::new();
        loop {
            let (id, Some(response)) = read(&mut from, &mut buffer).await? else {
                continue;
            };
            let caller = callers().remove(&id);
            let _gone = caller.map(|caller| caller.send(Ok(Some(response))));
        }
    };
    // Poll the reader first, to avoid writing to a connection that is already closed.
    let ended: io::Result<()> = tokio::select! {
        biased;
        ended = reading => ended,
        ended = writing => ended,
    };
    let error = ended.err().unwrap_or_else(closed);
    for (_, caller) in callers().drain() {
        let _gone = caller.send(Err(Failed::Lost(target.attempt(&error))));
    }
    error
}

/// Reads the next frame and its id. The response is `None` if the frame's kind is unknown.
async fn read(
    from: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
) -> io::Result<(u32, Option<Response>)> {
    loop {
        if let Some(head) = Head::peek(buffer) {
            if head.length > MAX_REPLY_BYTES {
                return Err(io::ErrorKind::InvalidData.into());
            }
            if let Some(frame) = head.take(buffer) {
                let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
                return Ok((head.id, Response::decode_lenient(frame).map_err(invalid)?));
            }
        }
        buffer.reserve(READ_BYTES);
        if from.read_buf(buffer).await? == 0 {
            return Err(closed());
        }
    }
}

fn closed() -> io::Error {
    io::Error::other("the connection was closed")
}
