//! The listener: a bounded number of connections, each with a time limit for its headers.
//!
//! One port serves HTTP and the native protocol, with TLS and without. The first byte of a connection tells them apart:
//! a TLS client begins with 0x16, a native one with 0xc0, and no method of HTTP with either.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use coracle_client::wire::PREFACE;
use coracle_transport::{Encrypted, Https, Protocol};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::{Service as _, service_fn};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulConnection;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::bodies::{RequestBody, ResponseBody};
use super::direct::Route;
use super::half_closed::{AbortOnClose, HalfClosed};
use super::stream::{MAX_REQUESTS, RECEIVE_BYTES, SEND_BYTES, Shared};
use super::{HttpLimits, Routes};
use crate::api::admission::clients::{Client, Clients, HEAD_TIMEOUT, PIECE_BYTES, closed};
use crate::api::admission::{ConnectionInfo, ConnectionSecurity};
use crate::api::native;

/// The maximum size of a request head.
const HEAD_BYTES: usize = 64 << 10;
/// First byte of what a TLS client sends.
const TLS_HANDSHAKE: u8 = 0x16;
/// How long requests in progress may take once the node shuts down.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after the listener failed, e.g. for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves until `shutdown` ends, then lets requests in progress finish for a few seconds.
/// Dropping the future cuts every connection.
pub async fn serve(
    listener: TcpListener,
    router: Routes,
    limits: HttpLimits,
    https: Https,
    shutdown: impl Future<Output = ()>,
) {
    let places = Arc::new(Semaphore::new(limits.connections()));
    let clients = Arc::new(Clients::default());
    let (closing, _) = watch::channel(false);
    let mut tasks = JoinSet::new();
    let mut shutdown = pin!(shutdown);
    loop {
        // Finished connections are taken out here, or the set would only grow.
        while tasks.try_join_next().is_some() {}
        let accepted = async {
            let accepted = listener.accept().await;
            clients.wait_for_capacity(&places).await;
            (Arc::clone(&places).acquire_owned().await, accepted)
        };
        let (permit, accepted) = tokio::select! {
            () = &mut shutdown => break,
            accepted = accepted => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                if let Err(error) = prepare(&stream) {
                    tracing::debug!(%error, "cannot set socket options; using the defaults");
                }
                let client = Arc::new(clients.add());
                let (router, https) = (router.clone(), https.clone());
                let mut closing = closing.subscribe();
                tasks.spawn(async move {
                    let _place = permit;
                    let entered = tokio::select! {
                        entered = timeout(HEAD_TIMEOUT, negotiate(stream, from, &https)) => entered,
                        () = client.evicted_or_idle() => return,
                        () = closed(&mut closing) => return,
                    };
                    let with = |security, shown| Connection {
                        router,
                        conn: ConnectionInfo {
                            security,
                            from,
                            shown,
                            client,
                        },
                    };
                    match entered {
                        Ok(Ok(Negotiated::Plain(stream, security, protocol))) => {
                            with(security, None)
                                .serve_protocol(protocol, stream, closing)
                                .await;
                        }
                        Ok(Ok(Negotiated::Encrypted(session))) => {
                            with(ConnectionSecurity::Encrypted, session.client)
                                .serve_protocol(session.protocol, session.stream, closing)
                                .await;
                        }
                        Ok(Err(error)) => tracing::debug!(%error, %from, "no TLS connection"),
                        Err(_) => {}
                    }
                });
            }
            Err(error) => pause_after(&error).await,
        }
    }
    drop(listener);
    closing.send_replace(true);
    let drained = timeout(DRAIN_TIMEOUT, async {
        while tasks.join_next().await.is_some() {}
    });
    if drained.await.is_err() {
        tracing::warn!(
            left = tasks.len(),
            "closing connections with requests in progress"
        );
    }
}

enum Negotiated {
    Plain(TcpStream, ConnectionSecurity, Protocol),
    Encrypted(Box<Encrypted<TcpStream>>),
}

/// Detects the protocol, and performs the TLS handshake if needed.
async fn negotiate(stream: TcpStream, from: SocketAddr, https: &Https) -> io::Result<Negotiated> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(match (first, from.ip().to_canonical().is_loopback()) {
        ([TLS_HANDSHAKE], _) => Negotiated::Encrypted(Box::new(https.accept(stream).await?)),
        ([first], true) if first == PREFACE[0] => {
            Negotiated::Plain(stream, ConnectionSecurity::Local, Protocol::Native)
        }
        (_, true) => Negotiated::Plain(stream, ConnectionSecurity::Local, Protocol::Http1),
        (_, false) => Negotiated::Plain(stream, ConnectionSecurity::Exposed, Protocol::Http1),
    })
}

fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    // Limit the unsent bytes queued for a client that does not read. A small send buffer would also limit bytes in
    // flight.
    coracle_os::limit_unsent(stream, PIECE_BYTES as u32)
}

async fn pause_after(error: &io::Error) {
    // Do not pause if the error only means that one client has already disconnected.
    if !matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
    ) {
        tracing::warn!(%error, "cannot accept a connection");
        sleep(ACCEPT_PAUSE).await;
    }
}

/// The context of a connection, without its stream.
pub(super) struct Connection {
    pub(super) router: Routes,
    pub(super) conn: ConnectionInfo,
}

impl Connection {
    pub(super) async fn serve_protocol(
        self,
        protocol: Protocol,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        closing: watch::Receiver<bool>,
    ) {
        match protocol {
            Protocol::Http1 => self.http1(stream, closing).await,
            Protocol::Http2 => self.http2(stream, closing).await,
            Protocol::Native => {
                native::serve(&self.router.api.admission, &self.conn, stream, closing).await
            }
        }
    }

    async fn http1(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        closing: watch::Receiver<bool>,
    ) {
        let mut builder = http1::Builder::new();
        // `evicted_or_idle` enforces the header timeout, without a timer per request.
        builder
            .header_read_timeout(None)
            .writev(false)
            .max_buf_size(HEAD_BYTES);
        let client = Arc::clone(&self.conn.client);
        let abort = AbortOnClose::default();
        let stream = HalfClosed::new(stream, Arc::clone(&client), abort.clone());
        let service = service_fn(|request: Request<Incoming>| {
            abort.begin_request(request.headers());
            let client = Arc::clone(&self.conn.client);
            self.answer(request, client)
        });
        let connection = builder.serve_connection(TokioIo::new(stream), service);
        finish(connection, &client, closing).await;
    }

    async fn http2(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        closing: watch::Receiver<bool>,
    ) {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_REQUESTS)
            .max_header_list_size(HEAD_BYTES as u32)
            .max_send_buf_size(SEND_BYTES)
            .initial_connection_window_size(RECEIVE_BYTES)
            .initial_stream_window_size(RECEIVE_BYTES);
        let client = Arc::clone(&self.conn.client);
        let stream = Shared::new(stream, Arc::clone(&client));
        let service = service_fn(|request| {
            let client = Arc::new(self.conn.client.request());
            self.answer(request, client)
        });
        let connection = builder.serve_connection(TokioIo::new(stream), service);
        finish(connection, &client, closing).await;
    }

    fn answer(
        &self,
        request: Request<Incoming>,
        client: Arc<Client>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + use<> {
        let conn = ConnectionInfo {
            client: Arc::clone(&client),
            ..self.conn.clone()
        };
        client.begin_request();
        let mut request = request.map(|body| Body::new(RequestBody::new(body, &client)));
        let answer = match Route::of(&request) {
            Some(route) => route
                .serve(self.router.api.clone(), conn, request)
                .map(Ok)
                .boxed(),
            None => {
                request.extensions_mut().insert(conn);
                TowerToHyperService::new(self.router.router.clone())
                    .call(request)
                    .boxed()
            }
        };
        async move { Ok(answer.await?.map(|body| ResponseBody::new(body, &client))) }
    }
}

/// Drives a connection until it ends or is evicted. After `closing`, only in-flight requests are completed.
async fn finish<C: GracefulConnection>(
    connection: C,
    client: &Client,
    mut closing: watch::Receiver<bool>,
) where
    C::Error: std::fmt::Display,
{
    let mut connection = pin!(connection);
    let evicted_or_idle = async {
        tokio::select! {
            () = client.evicted_or_idle() => true,
            () = closed(&mut closing) => false,
        }
    };
    // `FuturesUnordered` polls this future only on its own wakeups, rather than on every request.
    let mut evicted_or_idle = FuturesUnordered::from_iter([evicted_or_idle]);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        evicted_or_idle = evicted_or_idle.next() => {
            if evicted_or_idle == Some(true) {
                return tracing::debug!("closing an idle connection");
            }
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "connection ended");
    }
}
