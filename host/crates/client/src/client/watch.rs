//! Streams the events of an fsm, with failover between nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http::uri::PathAndQuery;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::body::Body;
use super::events::{EventStream, opened};
use super::methods::{Fsm, percent_encode};
use super::retry::{BACKOFF, GRACE};
use super::send::{chain, set_time};
use super::{Client, fsm_path};
use crate::{AttemptError, ClientError, Endpoint, FsmEvent, Problem, header};

/// The idle time after which a stream is considered dead. Nodes send a heartbeat every five seconds.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(12);

/// How long an outage lasts before the first warning. An ordinary failover is shorter, and logs nothing.
const FIRST_WARNING: Duration = Duration::from_secs(5);

/// The time between two warnings about the same outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum line length. An event may be as large as a reply, plus the overhead of base64.
const MAX_LINE_BYTES: usize = 32 << 20;

/// The starting position of a watch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchFrom {
    /// Start with the next event.
    #[default]
    Now,
    /// Start after the events that a query with this [index](super::Called::index) already reflects.
    Index(u64),
    /// Start after the event with this [cursor](FsmEvent::cursor).
    Cursor(String),
}

/// A stream of an fsm's events. Events arrive in order, without gaps or duplicates, even if nodes fail.
#[derive(Debug)]
pub struct Watch {
    fsm: Fsm,
    /// The query parameters that select the topics.
    selectors: Vec<String>,
    from: WatchFrom,
    /// The index of the most recently used endpoint.
    endpoint_index: usize,
    /// The delay before the next connection attempt.
    reconnect_delay: Duration,
    /// The task that opens the next stream. A task makes progress even if calls to `next` are cancelled, and is aborted
    /// when the watch is dropped.
    opening: JoinSet<Result<EventStream, ClientError>>,
    max_outage: Duration,
    outage: Option<Outage>,
    _open_wait: Arc<()>,
    stream: Option<EventStream>,
    /// Whether the current stream has reported its position.
    has_position: bool,
    frame: Frame,
}

/// A period in which no node serves a watch.
#[derive(Debug)]
struct Outage {
    began: Instant,
    /// The length of the outage at which the next warning is due.
    warn_after: Duration,
}

/// The fields of a partially received server-sent event.
#[derive(Debug, Default)]
struct Frame {
    id: Option<String>,
    name: Bytes,
    data: Bytes,
}

impl Fsm {
    /// Watches the events on `topics`, or all events if `topics` is empty. The watch is established when this method
    /// returns.
    ///
    /// A topic also selects those that follow it after a `/`. A topic that does not end in a letter or digit, such as
    /// `key/`, is a prefix.
    ///
    /// # Errors
    ///
    /// As for [`Watch::next`]. Also fails if a topic is an empty string, or no node responds before the timeout.
    pub async fn watch(&self, topics: &[&str], from: WatchFrom) -> Result<Watch, ClientError> {
        self.watch_with_prefixes(topics, &[], from).await
    }

    /// Like [`watch`](Self::watch), and also selects every topic that starts with one of `prefixes`.
    ///
    /// # Errors
    ///
    /// As for [`watch`](Self::watch).
    pub async fn watch_with_prefixes(
        &self,
        topics: &[&str],
        prefixes: &[&str],
        from: WatchFrom,
    ) -> Result<Watch, ClientError> {
        if topics.contains(&"") {
            return Err(ClientError::Request(
                "a topic is empty: name a topic, or omit the topics to watch all events".into(),
            ));
        }
        let topics = topics
            .iter()
            .map(|topic| format!("topic={}", percent_encode(topic)));
        let prefixes = prefixes
            .iter()
            .map(|prefix| format!("prefix={}", percent_encode(prefix)));
        let mut watch = Watch {
            fsm: self.clone(),
            selectors: topics.chain(prefixes).collect(),
            from,
            endpoint_index: 0,
            reconnect_delay: Duration::ZERO,
            opening: JoinSet::new(),
            max_outage: Duration::MAX,
            outage: None,
            _open_wait: Arc::clone(&self.client.inner.open_waits),
            stream: None,
            has_position: false,
            frame: Frame::default(),
        };
        let until = Instant::now() + self.client.inner.timeout;
        // The first frame is a heartbeat with the starting position.
        while !watch.has_position {
            let endpoint_index = self.client.inner.route(Some(&self.name));
            let timed_out = |_| {
                Err(ClientError::NoAnswer(vec![
                    self.client
                        .inner
                        .connections
                        .attempt(endpoint_index, "timed out waiting for a response"),
                ]))
            };
            if let Err(error) = timeout_at(until + GRACE, watch.read_frame())
                .await
                .unwrap_or_else(timed_out)
                && (!watch.try_fail_over(&error) || Instant::now() >= until)
            {
                return Err(error);
            }
        }
        Ok(watch)
    }
}

impl Watch {
    /// Waits for the next event. Cancelling the call loses no event.
    ///
    /// While no node responds, the watch keeps retrying and logs warnings through `tracing`.
    ///
    /// # Errors
    ///
    /// - [`RESET`](crate::exact_code::RESET) or [`COMPACTED`](crate::exact_code::COMPACTED): query the state again, and
    ///   start a new watch from the query's index.
    /// - The last node's error, if an outage exceeds the limit from [`Self::set_patience`]. Call this method again to
    ///   resume.
    /// - Any other error means that the fsm was removed, the token is no longer valid, or an event is malformed.
    pub async fn next(&mut self) -> Result<FsmEvent, ClientError> {
        loop {
            match self.read_frame().await {
                Ok(Some(event)) => return Ok(event),
                Err(error) if !self.try_fail_over(&error) => return Err(error),
                Ok(None) => {}
                Err(error) => self.record_failure(error)?,
            }
        }
    }

    /// Limits how long [`next`](Self::next) waits while no node serves the watch. By default there is no limit.
    pub fn set_patience(&mut self, max_outage: Duration) {
        self.max_outage = max_outage;
    }

    /// Returns the position from which a new watch can resume.
    pub fn position(&self) -> &WatchFrom {
        &self.from
    }

    /// Returns the error if the outage has exceeded the limit, and otherwise logs a warning when one is due.
    fn record_failure(&mut self, error: ClientError) -> Result<(), ClientError> {
        let outage = self.outage.get_or_insert_with(|| Outage {
            began: Instant::now(),
            warn_after: FIRST_WARNING,
        });
        let elapsed = outage.began.elapsed();
        if elapsed >= self.max_outage {
            self.outage = None;
            return Err(error);
        }
        if elapsed >= outage.warn_after {
            outage.warn_after = elapsed + WARNING_INTERVAL;
            tracing::warn!(
                "no node has served the watch of {} for {} s, still trying: {error}",
                self.fsm.name,
                elapsed.as_secs()
            );
        }
        Ok(())
    }

    /// Closes the stream. If `error` is transient, switches to the next endpoint and returns `true`.
    fn try_fail_over(&mut self, error: &ClientError) -> bool {
        let had_stream = self.stream.take().is_some();
        let is_final = match error {
            ClientError::Request(_) => true,
            ClientError::Problem(problem) => !problem.retryable,
            // A protocol error before the stream opens is a proxy's error page, and may be transient.
            ClientError::Protocol(_) => had_stream,
            _ => false,
        };
        if !is_final {
            self.fsm.client.inner.fail_over(self.endpoint_index);
            self.reconnect_delay = (2 * self.reconnect_delay).clamp(BACKOFF.0, BACKOFF.1);
        }
        !is_final
    }

    /// Reads one frame. Returns `None` if the frame is not an event.
    async fn read_frame(&mut self) -> Result<Option<FsmEvent>, ClientError> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let opened = self.next_stream().await?;
                (self.frame, self.has_position) = (Frame::default(), false);
                self.stream.insert(opened)
            }
        };
        loop {
            let line = stream.next_line(HEARTBEAT_TIMEOUT, MAX_LINE_BYTES).await?;
            let line = line.ok_or_else(|| stream.ended())?;
            let field = |name: &str| {
                line.strip_prefix(name.as_bytes())
                    .map(|value| line.slice_ref(value))
            };
            if let Some(id) = field("id: ") {
                self.frame.id = Some(String::from_utf8_lossy(&id).into_owned());
            } else if let Some(name) = field("event: ") {
                self.frame.name = name;
            } else if let Some(data) = field("data: ") {
                self.frame.data = data;
            } else if line.is_empty() {
                break;
            }
        }
        let Frame { id, name, data } = std::mem::take(&mut self.frame);
        let invalid = |error| stream.protocol_error(format!("invalid event: {error}"));
        let event = match &*name {
            b"" if !data.is_empty() => Some(super::decode::event(&data).map_err(invalid)?),
            b"problem" => {
                let problem: Problem = serde_json::from_slice(&data).map_err(invalid)?;
                return Err(ClientError::Problem(Box::new(problem)));
            }
            _ => None,
        };
        if let Some(id) = id {
            self.from = WatchFrom::Cursor(id);
            // Reset the backoff only from the second frame on, because a stream may always fail after its first.
            if std::mem::replace(&mut self.has_position, true) {
                (self.reconnect_delay, self.outage) = (Duration::ZERO, None);
            }
        }
        Ok(event)
    }

    async fn next_stream(&mut self) -> Result<EventStream, ClientError> {
        let (path, client) = (self.path()?, &self.fsm.client);
        if self.opening.is_empty() {
            self.endpoint_index = client.inner.route(Some(&self.fsm.name));
            let endpoint = client.inner.connections.endpoint(self.endpoint_index);
            self.opening.spawn(open_stream(
                client.clone(),
                endpoint,
                path,
                self.reconnect_delay,
            ));
        }
        let opened = self.opening.join_next().await.and_then(Result::ok);
        opened.unwrap_or_else(|| Err(ClientError::NoAnswer(client.inner.unanswered())))
    }

    fn path(&self) -> Result<PathAndQuery, ClientError> {
        let from = match &self.from {
            WatchFrom::Now => None,
            WatchFrom::Index(index) => Some(format!("index={index}")),
            WatchFrom::Cursor(cursor) => Some(format!("after={}", percent_encode(cursor))),
        };
        let query: Vec<_> = self.selectors.iter().cloned().chain(from).collect();
        let path = fsm_path(&self.fsm.name, &format!("/watch?{}", query.join("&")))?;
        path.parse()
            .map_err(|error| ClientError::Request(format!("{error}")))
    }
}

async fn open_stream(
    client: Client,
    endpoint: Endpoint,
    path: PathAndQuery,
    reconnect_delay: Duration,
) -> Result<EventStream, ClientError> {
    sleep(reconnect_delay).await;
    let limit = client.inner.start_timeout();
    let mut request = Request::new(Body::new(Bytes::new(), None));
    *request.uri_mut() = endpoint.uri(&path);
    set_time(&mut request, header::TIMEOUT, limit);
    client.authorize(&mut request);
    let failed = |reason| {
        let endpoint = endpoint.clone();
        vec![AttemptError { endpoint, reason }]
    };
    let exchange = async {
        let response = client.inner.http.request_unpooled(request).await;
        let response = response.map_err(|error| ClientError::Unreachable(failed(chain(&error))))?;
        opened(&endpoint, response).await
    };
    let answer = timeout(limit + GRACE, exchange).await;
    answer.map_err(|_| ClientError::NoAnswer(failed("timed out waiting for a response".into())))?
}
