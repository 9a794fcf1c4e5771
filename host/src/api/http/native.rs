//! A connection of the native protocol (`docs/wire-format.md`). One task reads its frames, waits for all of them, and
//! writes their responses. Tokens, places and the rules for silent clients are those of HTTP.

mod frames;

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_client::check_fsm_name;
use coracle_client::wire::{Ask, MAX_BATCH_BYTES, Request, Response};
use coracle_contract::Digest;
use coracle_driver::directory::Scope;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use super::gate::{self, Entrance};
use super::metrics::Inflight;
use super::operation::{NOTHING, READ};
use super::request::{self, Time, bad_request};
use super::serve::{Came, closed};
use super::{Api, apply, caller};
use crate::api::ApiError;
use frames::{Incoming, Outgoing};

/// Requests of one connection that are in progress. Beyond, nothing is read, and TCP makes the client wait.
const MAX_REQUESTS: usize = 512;
/// The same for their bytes, together with those of the responses that the client has not taken.
const WINDOW_BYTES: usize = 16 << 20;
/// Bytes of a frame beside its commands, and of a hello.
const OVERHEAD_BYTES: usize = 4 << 10;

const HELLO: Entrance = Entrance::of("hello", NOTHING);
const QUERY: Entrance = Entrance::of("query", READ);

/// Serves until the client ends or has to make room, or until `closing` and then what is in progress.
pub(super) async fn serve(
    api: &Api,
    came: &Came,
    stream: impl AsyncRead + AsyncWrite,
    closing: watch::Receiver<bool>,
) {
    let (from, to) = tokio::io::split(stream);
    let (mut from, mut to) = (
        Incoming::new(from, &came.client),
        Outgoing::new(to, &came.client),
    );
    let served = async {
        from.preface().await?;
        let (id, frame) = from.next(OVERHEAD_BYTES).await?;
        match hello(api, came, frame).await {
            Ok((token, node)) => {
                to.push(id, &Response::Welcome(node));
                converse((api, came, token), &mut from, &mut to, closing).await?;
            }
            Err(error) => {
                api.denials.log(Some(came), HELLO, &error);
                to.push(id, &Response::Problem(error.into_problem()));
            }
        }
        to.finish().await
    };
    tokio::select! {
        served = served => tracing::debug!(?served, "connection ended"),
        () = came.client.must_leave() => tracing::debug!("a connection ends whose client is silent"),
    }
}

/// By what the client is known, and the id of this node.
async fn hello(
    api: &Api,
    came: &Came,
    frame: Result<Bytes, ApiError>,
) -> Result<(Digest, u64), ApiError> {
    let (request, time) = read(api, frame?)?;
    if request.ask != Ask::Hello {
        return Err(bad_request("the first frame must be a hello".into()));
    }
    let token = Some(request.subject.trim()).filter(|token| !token.is_empty());
    let token = caller::known_by(token, Some(came))?;
    let caller = caller::admit(api, token, &Scope::Cluster, HELLO, time).await?;
    gate::count(api, came, &caller)?;
    Ok((token, api.service().version().await?.node))
}

async fn converse(
    (api, came, token): (&Api, &Came, Digest),
    from: &mut Incoming<impl AsyncRead + Unpin>,
    to: &mut Outgoing<impl AsyncWrite + Unpin>,
    mut closing: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut closed = std::pin::pin!(closed(&mut closing));
    let (mut requests, mut bytes, mut reads) = (FuturesUnordered::new(), 0, true);
    while reads || !requests.is_empty() {
        match (to.is_done(), requests.is_empty()) {
            (true, true) => came.client.is_answered(),
            (true, false) if !from.is_inside_a_frame() => came.client.waits(),
            _ => came.client.is_waited_for(),
        }
        let has_room = requests.len() < MAX_REQUESTS && bytes + to.bytes() < WINDOW_BYTES;
        let limit = api.limits().command_bytes.max(MAX_BATCH_BYTES) + OVERHEAD_BYTES;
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
                came.client.asks();
                requests.push(async move { (id, size, respond(api, came, token, frame).await) });
            }
        }
    }
    Ok(())
}

async fn respond(
    api: &Api,
    came: &Came,
    token: Digest,
    frame: Result<Bytes, ApiError>,
) -> Response {
    let (began, _inflight) = (Instant::now(), Inflight::begin(&api.metrics));
    let response = async { answer(api, Some(came), token, read(api, frame?)?).await }.await;
    let status = response
        .as_ref()
        .map_or_else(|error| error.problem().status, |_| 200);
    api.metrics.api.answered("native", status, began);
    response.unwrap_or_else(|error| Response::Problem(error.into_problem()))
}

/// Serves one request. Its token may have been revoked since the last one.
pub(super) async fn answer(
    api: &Api,
    came: Option<&Came>,
    token: Digest,
    (request, time): (Request, Time),
) -> Result<Response, ApiError> {
    let (fsm, deadline) = (request.subject, time.deadline());
    let entrance = match request.ask {
        Ask::Hello => return Err(bad_request("only the first frame is a hello".into())),
        Ask::Open | Ask::Apply(_) => apply::ENTRANCE,
        Ask::Query(..) => QUERY,
    };
    check_fsm_name(&fsm).map_err(|error| bad_request(error.to_string()))?;
    let caller = caller::admit(api, token, &Scope::Fsm(fsm.clone()), entrance, time).await;
    let caller = caller.inspect_err(|error| api.denials.log(came, entrance, error))?;
    let service = api.service();
    Ok(match request.ask {
        Ask::Hello | Ask::Open => {
            let _taken = gate::take_for(api, &fsm, 0)?;
            Response::Opened(
                time.read(service.open_session(caller, fsm, deadline))
                    .await?,
            )
        }
        Ask::Apply(mut run) => {
            let _taken = gate::take_for_batch(api, &fsm, &mut run.bodies)?;
            Response::Answers(
                time.act(service.apply_run(caller, fsm, run, deadline))
                    .await?,
            )
        }
        Ask::Query(options, mut queries) => {
            request::check_options(options)?;
            let _taken = gate::take_for_batch(api, &fsm, &mut queries)?;
            Response::Answers(
                time.read(service.query_all(caller, fsm, queries, options, deadline))
                    .await?,
            )
        }
    })
}

fn read(api: &Api, frame: Bytes) -> Result<(Request, Time), ApiError> {
    let request = Request::decode(frame).map_err(|error| bad_request(error.to_string()))?;
    let limits = api.limits();
    let time = request
        .timeout
        .unwrap_or(limits.timeout)
        .min(limits.max_timeout);
    Ok((request, Time(time.max(Duration::from_millis(1)))))
}
