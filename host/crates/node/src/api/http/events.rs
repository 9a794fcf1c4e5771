//! `/v1/events`: server-sent events, resumed by the id of the last one seen.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use coracle_client::{Code, EventFilter, EventKind, FSM_NAME_PATTERN, check_fsm_name, header};
use coracle_contract::Digest;
use coracle_driver::directory::{Role, Scope};
use futures_util::stream;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::timeout;

use super::{Api, UNBUFFERED, request};
use crate::api::admission::{ConnectionInfo, LongLivedSlot};
use crate::api::{ApiError, Caller};
use crate::events::{PublishedEvent, Subscriber};

/// The idle time after which a keep-alive comment is sent. Only a write detects a disconnected client.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// The query parameters of an event subscription.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct EventParams {
    /// The event kinds to receive, separated by commas. The default is all kinds.
    kinds: Option<String>,
    #[schemars(regex(pattern = FSM_NAME_PATTERN))]
    fsm: Option<String>,
    /// Start after the event with this id. The `Last-Event-ID` header takes precedence.
    from: Option<u64>,
}

pub(super) async fn follow(
    State(api): State<Api>,
    Extension(conn): Extension<ConnectionInfo>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    wanted: Result<Query<EventParams>, axum::extract::rejection::QueryRejection>,
) -> Result<Response, ApiError> {
    let wanted = request::query_string(wanted)?;
    let from = request::last_event_id(&headers)?.or(wanted.from);
    let mut filter = filter(&wanted)?;
    if !caller.access.allows(Role::Admin, &Scope::Cluster) {
        without_audit(&mut filter)?;
    }
    let subscriber = api.service().follow(filter, from)?;
    let after = subscriber
        .position()
        .map(|id| [(header::EVENTS_AFTER, id.to_string())]);
    let follower = Subscription {
        _lasting: api.admission.long_lived(&conn, &caller)?,
        subscriber,
        api,
        token: caller.token,
    };
    let body = Body::from_stream(stream::unfold(Some(follower), next));
    let kind = [
        (CONTENT_TYPE, "text/event-stream"),
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((kind, [UNBUFFERED], after, body).into_response())
}

/// Excludes audit events, which only admins may see.
fn without_audit(filter: &mut EventFilter) -> Result<(), ApiError> {
    if filter.kinds.contains(&EventKind::Audit) {
        let detail = "reading the audit trail requires the role admin on the cluster";
        return Err(ApiError::new(Code::Forbidden, detail));
    }
    if filter.kinds.is_empty() {
        filter.kinds.extend(EventKind::ALL);
        filter.kinds.remove(&EventKind::Audit);
    }
    Ok(())
}

pub(super) fn filter(wanted: &EventParams) -> Result<EventFilter, ApiError> {
    let bad = |reason: String| ApiError::new(Code::BadRequest, reason);
    let words = wanted.kinds.iter().flat_map(|kinds| kinds.split(','));
    let kinds = words
        .filter(|word| !word.is_empty())
        .map(|word| word.parse::<EventKind>().map_err(|e| bad(e.to_string())))
        .collect::<Result<BTreeSet<_>, _>>()?;
    if let Some(fsm) = &wanted.fsm {
        check_fsm_name(fsm).map_err(|e| bad(e.to_string()))?;
    }
    Ok(EventFilter {
        kinds,
        fsm: wanted.fsm.clone(),
    })
}

/// An event subscription, which lasts as long as its token is valid.
struct Subscription {
    subscriber: Subscriber,
    api: Api,
    token: Digest,
    _lasting: Arc<LongLivedSlot>,
}

/// Produces the next chunk on demand. The stream ends after `goaway`.
async fn next(
    follower: Option<Subscription>,
) -> Option<(Result<String, Infallible>, Option<Subscription>)> {
    let mut follower = follower?;
    let text = match timeout(HEARTBEAT, follower.subscriber.next()).await {
        Ok(Some(event)) => Some(lines(&event)),
        Ok(None) => None,
        Err(_) => Some(": still here\n\n".into()),
    };
    if let Some(text) = text
        && follower.api.admission.is_still_valid(follower.token).await
    {
        return Some((Ok(text), Some(follower)));
    }
    Some((Ok("event: goaway\ndata: {}\n\n".into()), None))
}

fn lines(published: &PublishedEvent) -> String {
    let kind = published.kind().map_or("lagged", EventKind::word);
    let json = published.json();
    format!(
        "id: {}\nevent: {kind}\ndata: {json}\n\n",
        published.event.id
    )
}
