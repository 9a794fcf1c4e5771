//! The events of an fsm, from whichever node answers.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use tokio::time::{Instant, sleep, timeout};

use super::body::Body;
use super::events::{EventStream, opened};
use super::fsm_path;
use super::methods::{Fsm, escaped};
use super::send::chain;
use crate::{AttemptError, ClientError, FsmEvent, Problem};

/// A node that says nothing for so long is gone. It sends a heartbeat every five seconds.
const SILENCE: Duration = Duration::from_secs(12);

/// Between two tries to go on.
const PAUSE: Duration = Duration::from_millis(100);

/// An event may be as large as a reply, and larger in base64.
const MAX_LINE_BYTES: usize = 32 << 20;

/// Where a watch begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchFrom {
    /// With the next event.
    #[default]
    Now,
    /// Behind what a query with this [index](super::Called::index) has seen.
    Index(u64),
    /// Behind the event with this [cursor](FsmEvent::cursor).
    Cursor(String),
}

/// Events of an fsm in their order, without a gap or a repeat, also when nodes fail.
#[derive(Debug)]
pub struct Watch {
    fsm: Fsm,
    topics: Vec<String>,
    from: WatchFrom,
    /// With the place of its endpoint among all.
    stream: Option<(usize, EventStream)>,
    frame: Frame,
}

/// What has come of one server-sent event.
#[derive(Debug, Default)]
struct Frame {
    id: Option<String>,
    name: Bytes,
    data: Bytes,
}

impl Fsm {
    /// Watches the events whose topics begin with one of these texts; all if there is none. It has begun when this returns.
    ///
    /// # Errors
    /// As for [`Watch::next`], and if no node answers in time.
    pub async fn watch(&self, topics: &[&str], from: WatchFrom) -> Result<Watch, ClientError> {
        let mut watch = Watch {
            fsm: self.clone(),
            topics: topics.iter().map(|it| (*it).to_owned()).collect(),
            from,
            stream: None,
            frame: Frame::default(),
        };
        let until = Instant::now() + self.client.inner.timeout;
        // The first frame is a heartbeat, which says where it begins.
        while let Err(error) = watch.step().await {
            if is_final(&error) || Instant::now() >= until {
                return Err(error);
            }
            watch.move_on().await;
        }
        Ok(watch)
    }
}

impl Watch {
    /// The next event. It waits for as long as no node answers, and loses nothing if it is cancelled.
    ///
    /// # Errors
    /// [`RESET`](crate::exact_code::RESET) or [`COMPACTED`](crate::exact_code::COMPACTED): query again, and watch from
    /// the index of that. Otherwise the fsm is gone, or the token is no longer good.
    pub async fn next(&mut self) -> Result<FsmEvent, ClientError> {
        loop {
            match self.step().await {
                Ok(Some(event)) => return Ok(event),
                Ok(None) => {}
                Err(error) if is_final(&error) => return Err(error),
                Err(_) => self.move_on().await,
            }
        }
    }

    /// Where another watch would go on.
    pub fn position(&self) -> &WatchFrom {
        &self.from
    }

    async fn move_on(&mut self) {
        let inner = &self.fsm.client.inner;
        let failed = self
            .stream
            .take()
            .map_or_else(|| inner.current(), |(at, _)| at);
        inner.move_on(failed);
        sleep(PAUSE).await;
    }

    /// Reads one frame; none if that is no event.
    async fn step(&mut self) -> Result<Option<FsmEvent>, ClientError> {
        let (_, stream) = match &mut self.stream {
            Some(open) => open,
            None => {
                self.frame = Frame::default();
                let opened = self.open().await?;
                self.stream.insert(opened)
            }
        };
        loop {
            let line = stream.next_line(SILENCE, MAX_LINE_BYTES).await?;
            let line = line.ok_or_else(|| stream.ended())?;
            let field = |name: &str| {
                line.strip_prefix(name.as_bytes())
                    .map(|it| line.slice_ref(it))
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
        let wrong = |error| stream.nonsense(format!("an event: {error}"));
        let event = match &*name {
            b"" => Some(serde_json::from_slice(&data).map_err(wrong)?),
            b"problem" => {
                let problem: Problem = serde_json::from_slice(&data).map_err(wrong)?;
                return Err(ClientError::Problem(Box::new(problem)));
            }
            _ => None,
        };
        if let Some(id) = id {
            self.from = WatchFrom::Cursor(id);
        }
        Ok(event)
    }

    async fn open(&self) -> Result<(usize, EventStream), ClientError> {
        let (client, inner) = (&self.fsm.client, &self.fsm.client.inner);
        let at = inner.current();
        let endpoint = &inner.endpoints[at];
        let from = match &self.from {
            WatchFrom::Now => None,
            WatchFrom::Index(index) => Some(format!("index={index}")),
            WatchFrom::Cursor(cursor) => Some(format!("after={}", escaped(cursor))),
        };
        let topics = self
            .topics
            .iter()
            .map(|it| format!("topic={}", escaped(it)));
        let query: Vec<_> = topics.chain(from).collect();
        let path = fsm_path(&self.fsm.name, &format!("/watch?{}", query.join("&")))?;
        let path = path
            .parse()
            .map_err(|it| ClientError::Request(format!("{it}")))?;
        let mut request = Request::new(Body::new(Bytes::new(), None));
        *request.uri_mut() = endpoint.uri(&path);
        client.sign(&mut request);
        let failed = |reason| {
            let endpoint = endpoint.clone();
            vec![AttemptError { endpoint, reason }]
        };
        let asked = async {
            let response = inner.http.request(request).await;
            let response = response.map_err(|it| ClientError::Unreachable(failed(chain(&it))))?;
            opened(endpoint, response).await
        };
        let answer = timeout(SILENCE, asked).await;
        let stream =
            answer.map_err(|_| ClientError::NoAnswer(failed("no answer in time".into())))?;
        Ok((at, stream?))
    }
}

/// Whether no other node would say anything else.
fn is_final(error: &ClientError) -> bool {
    matches!(error, ClientError::Request(_)) || error.problem().is_some_and(|it| !it.retryable)
}
