//! Entry points for `tests/fuzz`: whatever a client can put into a request, and on a connection.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Query};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

use super::batch::{Format, commands::Commands};

use super::{HttpLimits, conditional, events, request, serve};
use crate::api::Service;
use crate::api::admission::clients::Clients;
use crate::api::admission::{ConnectionInfo, ConnectionSecurity};
use crate::metrics::Metrics;

/// The capacity of the pipe in each direction.
const PIPE_BYTES: usize = 16 << 10;

/// The number of scheduler turns that a node gets to respond.
const TURNS: usize = 100;

/// Parses every supported header, and returns how many were rejected.
pub fn read_headers(pairs: &[(Vec<u8>, Vec<u8>)]) -> usize {
    let mut headers = HeaderMap::new();
    for (name, value) in pairs {
        let name = HeaderName::from_bytes(name);
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(value)) {
            headers.append(name, value);
        }
    }
    let limits = HttpLimits::default();
    let limit = request::time_limit(&headers, &limits, Duration::from_secs(5));
    if let Ok(limit) = &limit {
        assert!(*limit <= limits.max_timeout, "{limit:?}");
    }
    let range = conditional::select(&axum::http::Method::GET, &headers, "\"a\"", 1000);
    if let conditional::Selected::Part(range) = &range {
        assert!(range.start < range.end && range.end <= 1000, "{range:?}");
    }
    let refused = [
        request::key(&headers).is_err(),
        request::consistency(&headers).is_err(),
        request::max_staleness(&headers).is_err(),
        request::min_index(&headers).is_err(),
        request::last_event_id(&headers).is_err(),
        limit.is_err(),
        range == conditional::Selected::NotSatisfiable,
    ];
    refused.iter().filter(|refused| **refused).count()
}

/// Parses the fsm name and the query string of a URI.
pub async fn read_uri(uri: &str) -> Option<bool> {
    let request = Request::builder().uri(uri).body(()).ok()?;
    let (mut parts, ()) = request.into_parts();
    let wanted = Query::<events::EventParams>::from_request_parts(&mut parts, &()).await;
    let path = parts.uri.path().trim_start_matches('/').to_owned();
    let named = request::fsm_name(Ok(axum::extract::Path(path)));
    let filtered = wanted.map(|Query(wanted)| events::filter(&wanted).is_ok());
    Some(named.is_ok() || filtered.unwrap_or(false))
}

/// The commands of a batch whose body comes in these pieces, and whether it was good to its end.
pub async fn read_batch(
    pieces: Vec<Vec<u8>>,
    packed: bool,
    limit: usize,
) -> (Vec<bytes::Bytes>, bool) {
    let pieces = futures_util::stream::iter(pieces.into_iter().map(Ok::<_, std::io::Error>));
    let format = if packed {
        Format::Packed
    } else {
        Format::Lines
    };
    let client = Arc::new(Arc::new(Clients::default()).add());
    let mut commands = Commands::new(
        axum::body::Body::from_stream(pieces),
        format,
        limit,
        &client,
    );
    let mut all = Vec::new();
    loop {
        match commands.next().await {
            Ok(Some(part)) => all.extend(part.bodies),
            end => return (all, end.is_ok()),
        }
    }
}

/// Reads a JSON body.
pub fn read_json<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    request::json(body).ok()
}

/// Sends these chunks to a node's HTTP server, and returns its output until it closes the connection or reaches the
/// byte limit.
///
/// The router is built up front. A node builds it once, so it must not count toward the cost of a connection.
pub fn converse(
    service: Arc<dyn Service>,
    limits: HttpLimits,
    (pieces, protocol): (&[Vec<u8>], coracle_transport::Protocol),
    most: usize,
) -> impl Future<Output = Vec<u8>> {
    let bounds = watch::Sender::new(limits);
    let router = super::router(service, bounds.subscribe(), Arc::new(Metrics::new()));
    async move {
        let _bounds = bounds;
        connect(router, (pieces, protocol), most).await
    }
}

async fn connect(
    router: super::Routes,
    (pieces, protocol): (&[Vec<u8>], coracle_transport::Protocol),
    most: usize,
) -> Vec<u8> {
    let (client, node) = tokio::io::duplex(PIPE_BYTES);
    let (closing, closed) = watch::channel(false);
    let connection = serve::Connection {
        router,
        conn: ConnectionInfo {
            security: ConnectionSecurity::Local,
            from: ([127, 0, 0, 1], 1).into(),
            shown: None,
            client: Arc::new(Arc::new(Clients::default()).add()),
        },
    };
    let serve = connection.serve_protocol(protocol, node, closed);
    let (from, mut to) = tokio::io::split(client);
    let talk = async {
        for piece in pieces {
            // A node may hang up whenever it likes.
            if to.write_all(piece).await.is_err() {
                break;
            }
        }
        // A connection of HTTP/2 ends as a whole, with the answers that are still to come.
        for _ in 0..TURNS {
            tokio::task::yield_now().await;
        }
        let _ended = to.shutdown().await;
    };
    let listen = async {
        let mut said = Vec::new();
        let _ended = from.take(most as u64).read_to_end(&mut said).await;
        said
    };
    let mut listen = Box::pin(listen);
    let heard = tokio::select! {
        said = listen.as_mut() => Some(said),
        _ = async { tokio::join!(serve, talk) } => None,
    };
    drop(closing);
    match heard {
        Some(said) => said,
        // The node closed the connection. Read its remaining output.
        None => listen.await,
    }
}
