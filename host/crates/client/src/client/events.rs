//! The stream of a node's events.

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use http::header::{ACCEPT, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout, timeout_at};

use super::Client;
use super::body::Body;
use super::collect::collect;
use crate::{
    AttemptError, ClientError, Endpoint, Event, EventFilter, EventKind, Exact, Problem, header,
};

/// The maximum length of a line in the stream.
const MAX_LINE_BYTES: usize = 1 << 20;
/// The maximum size of an error response.
const MAX_PROBLEM_BYTES: usize = 64 << 10;
/// The idle time after which the stream is considered dead. A live node sends heartbeats more often than this.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// A stream of events from one node.
#[derive(Debug)]
pub struct EventStream {
    endpoint: Endpoint,
    after: Option<u64>,
    body: Incoming,
    buffer: BytesMut,
    /// The number of leading bytes in `buffer` that are known to contain no newline.
    scanned: usize,
    /// Whether the current message has an unknown event name. Such a message is skipped if it cannot be parsed.
    is_unknown_kind: bool,
    /// When the current wait for data started. Stored here so that cancelling a read does not reset the timeout.
    idle_since: Option<Instant>,
}

impl Client {
    /// Subscribes to the events of the first endpoint, starting after the event with the id `from`, or else now.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn events(
        &self,
        filter: &EventFilter,
        from: Option<u64>,
    ) -> Result<EventStream, ClientError> {
        let endpoint = self.inner.endpoints[0].clone();
        let failed = |reason: String| AttemptError {
            endpoint: endpoint.clone(),
            reason,
        };
        let mut request = Request::new(Body::new(Bytes::new(), None));
        *request.method_mut() = Method::GET;
        let path = path(filter)
            .parse()
            .map_err(|e| ClientError::Request(format!("{e}")))?;
        *request.uri_mut() = endpoint.uri(&path);
        let accept = HeaderValue::from_static("text/event-stream");
        request.headers_mut().insert(ACCEPT, accept);
        self.authorize(&mut request);
        if let Some(from) = from {
            let name = http::header::HeaderName::from_static(header::LAST_EVENT_ID);
            request.headers_mut().insert(name, HeaderValue::from(from));
        }
        let exchange = async {
            let response = self.inner.http.request_unpooled(request).await;
            let unreachable = |e| ClientError::Unreachable(vec![failed(super::send::chain(&e))]);
            opened(&endpoint, response.map_err(unreachable)?).await
        };
        let answer = timeout(self.inner.timeout, exchange).await;
        answer.map_err(|_| {
            ClientError::NoAnswer(vec![failed("timed out waiting for a response".into())])
        })?
    }
}

pub(crate) async fn opened(
    endpoint: &Endpoint,
    response: Response<Incoming>,
) -> Result<EventStream, ClientError> {
    let (parts, body) = response.into_parts();
    if parts.status == StatusCode::OK {
        return Ok(EventStream {
            endpoint: endpoint.clone(),
            after: super::header_number(&parts.headers, header::EVENTS_AFTER),
            body,
            buffer: BytesMut::new(),
            scanned: 0,
            is_unknown_kind: false,
            idle_since: None,
        });
    }
    let failed = |reason: String| {
        ClientError::Protocol(AttemptError {
            endpoint: endpoint.clone(),
            reason,
        })
    };
    let body = collect(body, MAX_PROBLEM_BYTES).await;
    let body = body.map_err(|e| failed(e.to_string()))?;
    match serde_json::from_slice::<Problem>(&body) {
        Ok(problem) => Err(ClientError::Problem(Box::new(problem))),
        Err(_) => Err(failed(format!("status {}", parts.status))),
    }
}

fn path(filter: &EventFilter) -> String {
    let kinds: Vec<_> = filter.kinds.iter().map(|kind| kind.word()).collect();
    let mut query = Vec::new();
    if !kinds.is_empty() {
        query.push(format!("kinds={}", kinds.join(",")));
    }
    if let Some(fsm) = &filter.fsm {
        query.push(format!("fsm={fsm}"));
    }
    format!("/v1/events?{}", query.join("&"))
}

impl EventStream {
    /// Returns the event id after which the stream started. Resume from this id if the stream ends before its first
    /// event. Nodes of earlier releases do not report the id.
    pub fn began_after(&self) -> Option<u64> {
        self.after
    }

    /// Waits for the next event. Returns `None` when the node ends the stream or the connection fails.
    ///
    /// # Errors
    ///
    /// Fails if the stream is malformed.
    pub async fn next(&mut self) -> Result<Option<Event>, ClientError> {
        self.next_as(|data| serde_json::from_slice(data)).await
    }

    /// Waits for the next event and includes its original JSON, which preserves event types that
    /// [`Happening`](crate::Happening) lacks.
    ///
    /// # Errors
    ///
    /// Fails if the stream is malformed.
    pub async fn next_exact(&mut self) -> Result<Option<Exact<Event>>, ClientError> {
        // Parse the bytes twice, because a `Value` keeps only one occurrence of a duplicate field.
        self.next_as(|data| {
            Ok(Exact {
                known: serde_json::from_slice(data)?,
                json: serde_json::from_slice(data)?,
            })
        })
        .await
    }

    async fn next_as<T>(
        &mut self,
        read: fn(&[u8]) -> serde_json::Result<T>,
    ) -> Result<Option<T>, ClientError> {
        // A timeout ends this stream permanently, so the time between the caller's reads must not count.
        self.idle_since = None;
        while let Some(line) = self.next_line(IDLE_TIMEOUT, MAX_LINE_BYTES).await? {
            if line.as_ref() == b"event: goaway" {
                return Ok(None);
            }
            if let Some(name) = line.strip_prefix(b"event: ") {
                let is_named = |kind: &EventKind| kind.word().as_bytes() == name;
                self.is_unknown_kind = !EventKind::ALL.iter().any(is_named);
            } else if let Some(data) = line.strip_prefix(b"data:") {
                match read(data) {
                    Ok(event) => return Ok(Some(event)),
                    Err(_) if self.is_unknown_kind => {}
                    Err(e) => return Err(self.protocol_error(format!("invalid event: {e}"))),
                }
            } else if line.is_empty() {
                self.is_unknown_kind = false;
            }
        }
        Ok(None)
    }

    /// Reads the next line. Returns `None` if the stream ends or is idle for `silence`.
    pub(super) async fn next_line(
        &mut self,
        silence: Duration,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, ClientError> {
        loop {
            if let Some(line) = self.line(max_bytes)? {
                return Ok(Some(line));
            }
            let since = *self.idle_since.get_or_insert_with(Instant::now);
            match timeout_at(since + silence, self.body.frame()).await {
                Ok(Some(Ok(frame))) => {
                    self.idle_since = None;
                    if let Some(data) = frame.data_ref() {
                        self.buffer.extend_from_slice(data);
                    }
                }
                Ok(Some(Err(_)) | None) | Err(_) => return Ok(None),
            }
        }
    }

    fn line(&mut self, max_bytes: usize) -> Result<Option<Bytes>, ClientError> {
        let new = &self.buffer[self.scanned..];
        match new.iter().position(|&byte| byte == b'\n') {
            Some(end) => {
                let line = self.buffer.split_to(self.scanned + end).freeze();
                self.buffer.advance(1);
                self.scanned = 0;
                Ok(Some(line))
            }
            None if self.buffer.len() > max_bytes => Err(self.protocol_error(format!(
                "a line of the event stream has more than {max_bytes} bytes"
            ))),
            None => {
                self.scanned = self.buffer.len();
                Ok(None)
            }
        }
    }

    pub(super) fn ended(&self) -> ClientError {
        ClientError::NoAnswer(vec![AttemptError {
            endpoint: self.endpoint.clone(),
            reason: "the stream has ended".into(),
        }])
    }

    pub(super) fn protocol_error(&self, reason: String) -> ClientError {
        ClientError::Protocol(AttemptError {
            endpoint: self.endpoint.clone(),
            reason,
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_node_that_stops_in_the_middle_of_an_error_is_not_waited_for_for_ever() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("an address");
        let node = async {
            let (mut connection, _) = listener.accept().await.expect("a client");
            let exchange = connection.read(&mut [0; 1024]).await;
            assert!(exchange.expect("a request") > 0);
            let head = b"HTTP/1.1 503 no\r\ncontent-length: 9\r\n\r\n{";
            connection.write_all(head).await.expect("writes");
            std::future::pending::<()>().await;
        };
        let endpoint = format!("http://{address}").parse().expect("an endpoint");
        let client = Client::builder(vec![endpoint]).timeout(Duration::from_millis(50));
        let client = client.build().expect("a client");

        let filter = EventFilter::default();
        let ended = tokio::select! {
            ended = timeout(Duration::from_secs(10), client.events(&filter, None)) => ended,
            () = node => unreachable!("the node says nothing more"),
        };

        let error = ended.expect("it ends").expect_err("no events");
        assert!(matches!(error, ClientError::NoAnswer(_)), "{error}");
    }
}
