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
use coracle_contract::{Digest, MAX_TOPIC_BYTES};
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

/// The maximum number of topics per stream.
const MAX_TOPICS: usize = 32;

/// The query parameters of a watch.
#[derive(Debug, Default, JsonSchema)]
#[schemars(default)]
pub(super) struct WatchParams {
    /// Return only events whose topic starts with this prefix. May be repeated.
    topic: Vec<String>,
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
            match &*name {
                "topic" if value.len() <= MAX_TOPIC_BYTES && watched.topic.len() < MAX_TOPICS => {
                    watched.topic.push(value)
                }
                "topic" => {
                    return Err(bad_request(format!(
                        "invalid query string: expected at most {MAX_TOPICS} topics of at most {MAX_TOPIC_BYTES} \
                         bytes"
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
                        "unknown query parameter {name:.80?}: expected topic, after or index"
                    )));
                }
            }
        }
        Ok(watched)
    }
}

/// A watch stream, which lasts as long as its token is valid.
struct Watcher {
    api: Api,
    fsm: String,
    topics: Arc<[String]>,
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
        topics: watched.topic.into(),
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
    async fn page(&mut self) -> Result<Page, ApiError> {
        let wanted = Wanted {
            start: Start::After(self.next),
            topics: Arc::clone(&self.topics),
            until: Instant::now() + HEARTBEAT,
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
