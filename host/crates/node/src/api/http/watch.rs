//! `GET /v1/fsms/{fsm}/watch`: the events of an fsm as server-sent events.
//!
//! The next page is read only when the client has taken the last one, and heartbeats come from the same reader as
//! events.

use std::convert::Infallible;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use coracle_client::header;
use coracle_contract::{Digest, MAX_TOPIC_BYTES, covers_topic};
use coracle_driver::events::{Cursor, Event, Page, Start};
use data_encoding::BASE64;
use futures_util::{StreamExt as _, stream};
use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::Instant;

use super::request::{self, bad_request};
use super::{Api, UNBUFFERED};
use crate::api::admission::{ConnectionInfo, RequestTimeout, TOKEN_CHECK_TTL, WatcherSlot};
use crate::api::{ApiError, Caller, Wanted};

/// The idle time after which a heartbeat reports the stream's position.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// The maximum number of topics and prefixes per stream.
const MAX_TOPICS: usize = 32;

/// The query parameters of a watch.
#[derive(Debug, Default, JsonSchema)]
#[schemars(default)]
pub(super) struct WatchParams {
    /// Return the events on this topic and on those that follow it after a `/`. A topic that does not end in a letter
    /// or digit, such as `key/`, is a prefix. May be repeated.
    topic: Vec<String>,
    /// Return the events whose topic starts with this text. May be repeated.
    prefix: Vec<String>,
    /// Resume after the event or heartbeat with this id. The `Last-Event-ID` header takes precedence.
    after: Option<String>,
    /// Start after the events that a query with this `Coracle-Index` already reflects.
    index: Option<u64>,
}

impl WatchParams {
    fn read(pairs: Vec<(String, String)>) -> Result<Self, ApiError> {
        let mut watched = Self::default();
        for (name, value) in pairs {
            let is_first = watched.after.is_none() && watched.index.is_none();
            let count = watched.topic.len() + watched.prefix.len();
            let fits = value.len() <= MAX_TOPIC_BYTES && count < MAX_TOPICS;
            match &*name {
                "topic" if fits => watched.topic.push(value),
                "prefix" if fits => watched.prefix.push(value),
                "topic" | "prefix" => {
                    return Err(bad_request(format!(
                        "invalid query string: expected at most {MAX_TOPICS} topics and prefixes of at most \
                         {MAX_TOPIC_BYTES} bytes"
                    )));
                }
                "after" if is_first => watched.after = Some(value),
                "index" if is_first => {
                    let wrong = |_| {
                        bad_request(format!(
                            "invalid query string: index {value:.80?} is not a log index"
                        ))
                    };
                    watched.index = Some(value.parse().map_err(wrong)?);
                }
                "after" | "index" => {
                    return Err(bad_request(
                        "invalid query string: specify at most one `after` or `index` parameter"
                            .into(),
                    ));
                }
                _ => {
                    return Err(bad_request(format!(
                        "unknown query parameter {name:.80?}: expected topic, prefix, after or index"
                    )));
                }
            }
        }
        Ok(watched)
    }

    fn selects(&self, topic: &str) -> bool {
        let covers = |selector: &String| covers_topic(selector.as_bytes(), topic.as_bytes());
        (self.topic.is_empty() && self.prefix.is_empty())
            || self.topic.iter().any(covers)
            || self.prefix.iter().any(|prefix| topic.starts_with(prefix))
    }
}

/// A watch stream, which lasts as long as its token is valid.
struct Watcher {
    api: Api,
    fsm: String,
    watched: WatchParams,
    /// The topics and prefixes. The feed, which may be on another node, treats all of them as prefixes.
    prefixes: Arc<[String]>,
    next: Cursor,
    time: RequestTimeout,
    token: Digest,
    /// When the token was last validated.
    checked: Instant,
    _place: WatcherSlot,
}

pub(super) async fn watch(
    State(api): State<Api>,
    Extension(conn): Extension<ConnectionInfo>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (fsm, time) = (request::fsm_name(name)?, api.time(&headers)?);
    let watched = WatchParams::read(request::query_string(query)?)?;
    let after = request::single(&headers, header::LAST_EVENT_ID)?.or(watched.after.as_deref());
    let start = match (after.map(str::parse::<Cursor>), watched.index) {
        (Some(cursor), _) => Start::After(cursor.map_err(|error| bad_request(error.to_string()))?),
        (None, Some(index)) => Start::Index(index),
        (None, None) => Start::Now,
    };
    let place = api.admission.watcher_slot((&conn, &caller), &fsm, 0)?;
    let page = api
        .service()
        .methods()
        .events(fsm.clone(), wanted(start), time.deadline());
    let next = time.read(page).await?.begin;
    let watcher = Watcher {
        api,
        fsm,
        prefixes: watched
            .topic
            .iter()
            .chain(&watched.prefix)
            .cloned()
            .collect(),
        watched,
        next,
        time,
        token: caller.token,
        checked: Instant::now(),
        _place: place,
    };
    let first = stream::iter([Ok(heartbeat(next))]);
    let body = Body::from_stream(first.chain(stream::unfold(Some(watcher), more)));
    let kind = [
        (CONTENT_TYPE, "text/event-stream"),
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((kind, [UNBUFFERED], body).into_response())
}

/// Builds a non-waiting read that resolves the stream's start position.
fn wanted(start: Start) -> Wanted {
    Wanted {
        start,
        topics: Arc::default(),
        until: Instant::now(),
    }
}

/// Produces the next chunk. The stream ends after an error.
async fn more(watcher: Option<Watcher>) -> Option<(Result<String, Infallible>, Option<Watcher>)> {
    let mut watcher = watcher?;
    Some(match watcher.page().await {
        Ok(page) if page.events.is_empty() => (Ok(heartbeat(page.next)), Some(watcher)),
        Ok(page) => (Ok(frames(&page)), Some(watcher)),
        Err(error) => {
            let problem = json!(error.problem());
            (Ok(format!("event: problem\ndata: {problem}\n\n")), None)
        }
    })
}

impl Watcher {
    /// Returns the next selected events, or an empty page when a heartbeat is due.
    async fn page(&mut self) -> Result<Page, ApiError> {
        let until = Instant::now() + HEARTBEAT;
        loop {
            let mut page = self.read(until).await?;
            let is_idle = page.events.is_empty();
            page.events
                .retain(|(_, event)| self.watched.selects(&event.topic));
            if is_idle || !page.events.is_empty() || Instant::now() >= until {
                return Ok(page);
            }
        }
    }

    async fn read(&mut self, until: Instant) -> Result<Page, ApiError> {
        let wanted = Wanted {
            start: Start::After(self.next),
            topics: Arc::clone(&self.prefixes),
            until,
        };
        let time = RequestTimeout(HEARTBEAT + self.time.0);
        let page = self
            .api
            .service()
            .methods()
            .events(self.fsm.clone(), wanted, time.deadline());
        let page = time.read(page).await?;
        if self.checked.elapsed() > TOKEN_CHECK_TTL {
            self.api.admission.revalidate(self.token).await?;
            self.checked = Instant::now();
        }
        self.next = page.next;
        Ok(page)
    }
}

fn heartbeat(cursor: Cursor) -> String {
    let index = cursor.index();
    format!(
        "id: {cursor}\nevent: heartbeat\ndata: {{\"index\":{index},\"cursor\":\"{cursor}\"}}\n\n"
    )
}

fn frames(page: &Page) -> String {
    let mut text = String::new();
    for (cursor, event) in &page.events {
        let (topic, cursor) = (json!(event.topic), cursor.to_string());
        let (index, time, data) = (event.index, event.time / 1_000_000, data(event));
        // Writing to a `String` cannot fail.
        let _ = write!(
            text,
            "id: {cursor}\ndata: {{\"topic\":{topic},{data},\"index\":{index},\"time_ms\":{time},\"cursor\":\"{cursor}\"}}\n\n"
        );
    }
    text
}

/// Formats the event's data as a single-line JSON member. Raw line breaks in JSON are always whitespace.
fn data(event: &Event) -> String {
    let text = str::from_utf8(&event.data).ok();
    match text.filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok()) {
        Some(json) => format!("\"data\":{}", json.replace(['\n', '\r'], " ")),
        None => format!("\"data_base64\":\"{}\"", BASE64.encode(&event.data)),
    }
}
