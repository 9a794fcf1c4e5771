//! A connection of the native protocol (`docs/internals/wire-format.md`). One task reads its frames, waits for all of
//! them, and writes their responses.

mod frames;

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::wire::{Ask, MAX_BATCH_BYTES, Request, Response};
use coracle_contract::Digest;
use coracle_driver::directory::Scope;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use self::frames::{Incoming, Outgoing};
use crate::api::admission::clients::closed;
use crate::api::admission::{
    Admission, AdmissionPolicy, AdmissionRequest, ConnectionInfo, Inflight, Permission,
    RequestTimeout,
};
use crate::api::error::bad_request;
use crate::api::{ApiError, exchange};

/// The maximum number of in-flight requests per connection. At the limit, reading stops and TCP applies backpressure.
const MAX_REQUESTS: usize = 512;
/// The maximum bytes of in-flight requests and unread responses per connection.
const WINDOW_BYTES: usize = 16 << 20;
/// The maximum size of a hello, and of a frame's overhead beyond its commands.
const OVERHEAD_BYTES: usize = 4 << 10;

const HELLO: AdmissionPolicy = AdmissionPolicy::of("hello", Permission::Nothing);

/// Serves a connection until it ends or is evicted. After `closing`, only in-flight requests are completed.
pub(super) async fn serve(
    admission: &Admission,
    conn: &ConnectionInfo,
    stream: impl AsyncRead + AsyncWrite,
    closing: watch::Receiver<bool>,
) {
    let (from, to) = tokio::io::split(stream);
    let (mut from, mut to) = (
        Incoming::new(from, &conn.client),
        Outgoing::new(to, &conn.client),
    );
    let served = async {
        from.preface().await?;
        let (id, frame) = from.next(OVERHEAD_BYTES).await?;
        match hello(admission, conn, frame).await {
            Ok((token, node)) => {
                to.push(id, &Response::Welcome(node));
                exchange_frames((admission, conn, token), &mut from, &mut to, closing).await?;
            }
            Err(error) => to.push(id, &Response::Problem(error.into_problem())),
        }
        to.finish().await
    };
    tokio::select! {
        served = served => tracing::debug!(?served, "connection ended"),
        () = conn.client.evicted_or_idle() => tracing::debug!("closing an idle connection"),
    }
}

/// Authenticates the hello frame. Returns the client's credential digest and this node's id.
async fn hello(
    admission: &Admission,
    conn: &ConnectionInfo,
    frame: Result<Bytes, ApiError>,
) -> Result<(Digest, u64), ApiError> {
    let credentials = frame
        .and_then(|frame| read(admission, frame))
        .and_then(|(request, time)| {
            if request.ask != Ask::Hello {
                return Err(bad_request("the first frame must be a hello".into()));
            }
            let token = Some(request.subject.trim()).filter(|token| !token.is_empty());
            Ok((conn.credential(token)?, time))
        });
    let admission_request = AdmissionRequest {
        conn,
        policy: HELLO,
        scope: &Scope::Cluster,
        credentials,
    };
    let (caller, _) = admission.identify(admission_request).await?;
    Ok((caller.token, admission.service().version().await?.node))
}

async fn exchange_frames(
    (admission, conn, token): (&Admission, &ConnectionInfo, Digest),
    from: &mut Incoming<impl AsyncRead + Unpin>,
    to: &mut Outgoing<impl AsyncWrite + Unpin>,
    mut closing: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut closed = std::pin::pin!(closed(&mut closing));
    let (mut requests, mut bytes, mut reads) = (FuturesUnordered::new(), 0, true);
    while reads || !requests.is_empty() {
        match (to.is_done(), requests.is_empty()) {
            (true, true) => conn.client.end_request(),
            (true, false) if !from.is_inside_a_frame() => conn.client.stop_idle_timer(),
            _ => conn.client.start_idle_timer(),
        }
        let has_room = requests.len() < MAX_REQUESTS && bytes + to.bytes() < WINDOW_BYTES;
        let limit = admission.limits().command_bytes.max(MAX_BATCH_BYTES) + OVERHEAD_BYTES;
        tokio::select! {
            biased;
            Some((id, size, response)) = requests.next() => {
                bytes -= size;
                to.push(id, &response);
            }
            written = to.write(), if !to.is_done() => written?,
            () = &mut closed, if reads => reads = false,
            next = from.next(limit), if reads && has_room => {
                let (id, frame) = next?;
                let size = frame.as_ref().map_or(0, Bytes::len);
                bytes += size;
                conn.client.begin_request();
                requests.push(async move { (id, size, respond(admission, conn, token, frame).await) });
            }
        }
    }
    Ok(())
}

async fn respond(
    admission: &Admission,
    conn: &ConnectionInfo,
    token: Digest,
    frame: Result<Bytes, ApiError>,
) -> Response {
    let (began, _inflight) = (Instant::now(), Inflight::begin(admission.metrics()));
    let response = async {
        let (request, time) = read(admission, frame?)?;
        exchange::answer(admission, conn, (token, time), request.subject, request.ask).await
    };
    let response = response.await;
    let status = response
        .as_ref()
        .map_or_else(|error| error.problem().status, |_| 200);
    admission.metrics().api.answered("native", status, began);
    response.unwrap_or_else(|error| Response::Problem(error.into_problem()))
}

fn read(admission: &Admission, frame: Bytes) -> Result<(Request, RequestTimeout), ApiError> {
    let request = Request::decode(frame).map_err(|error| bad_request(error.to_string()))?;
    let limits = admission.limits();
    let time = request
        .timeout
        .unwrap_or(limits.timeout)
        .min(limits.max_timeout);
    Ok((request, RequestTimeout(time.max(Duration::from_millis(1)))))
}
