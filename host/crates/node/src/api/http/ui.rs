//! Console authentication: a single-use link starts a session.
//!
//! A request needs both the session's cookie and its secret header. Scripts cannot read the cookie, but the browser
//! sends it to every port of the host. The secret is confined to the page's origin, which includes the port.

pub mod demo;
pub(super) mod files;
pub(super) mod refusal;
pub(super) mod sessions;

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, COOKIE, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Version};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{Code, ConsoleLink, CreateConsoleLink, WhoAmI};
use coracle_driver::directory::Scope;
use futures_util::StreamExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::sessions::{Opened, Session, Sessions, ended};
use super::operation::{ANY_TOKEN, NO_TOKEN, Operation, delete, get, post};
use super::{Api, request};
use crate::access;
use crate::api::admission::{ConnectionInfo, ConnectionSecurity};
use crate::api::{ApiError, Caller};

/// In a request, this header has the secret of a session. In a response, it shows that a node accepted the secret.
pub(super) const SESSION_HEADER: HeaderName = HeaderName::from_static("coracle-console");

/// The header in which the console repeats its origin, see [`page`](super::page).
pub(super) const OWN_ORIGIN: &str = "coracle-origin";

const LINKS: &str = "/v1/console/links";
pub(super) const SESSION: &str = "/v1/console/session";

/// How soon a link must be opened.
const LINK_TIME: Duration = Duration::from_secs(5 * 60);

/// How long a session lasts, by default and at most.
const SESSION_TIME: Duration = Duration::from_secs(3600);
const MAX_SESSION_TIME: Duration = Duration::from_secs(12 * 3600);

/// Body of `POST /v1/console/session`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SignIn {
    /// The code that follows `#link=` in the sign-in link.
    link: String,
}

/// Response to `POST /v1/console/session`.
#[derive(Serialize, JsonSchema)]
struct SignedIn {
    /// The value for the `Coracle-Console` header. Valid only together with the cookie that this response sets.
    secret: String,
    /// The lifetime of the session, unless its access token expires first.
    ttl_seconds: u64,
    /// Whether the console belongs to `coracle demo`.
    demo: bool,
    /// Whether the browser received the node's own TLS certificate, rather than a proxy's.
    own_certificate: bool,
}

/// Response to `DELETE /v1/console/session`.
#[derive(Serialize, JsonSchema)]
struct SignedOut {}

pub(super) fn operations() -> Vec<Operation> {
    let enter = |State(api): State<Api>, head: Parts, body: Bytes| async move {
        sign_in(&api.sessions, &head, &body)
    };
    let leave = |State(api): State<Api>, session: Option<Extension<Session>>| async move {
        sign_out(&api.sessions, session.as_deref())
    };
    let all = [
        get(
            ANY_TOKEN,
            "/v1/whoami",
            whoami,
            "whoAmI",
            "Returns the principal and permissions of the caller's token.",
        )
        .json_response::<WhoAmI>(),
        // What is done in the session is recorded under its token.
        post(
            ANY_TOKEN,
            LINKS,
            link,
            "createConsoleLink",
            "Creates a single-use sign-in link for the responding node's console.",
        )
        .unaudited()
        .optional_json_body::<CreateConsoleLink>()
        .json_response::<ConsoleLink>(),
        post(
            NO_TOKEN,
            SESSION,
            enter,
            "signIn",
            "Exchanges a sign-in link for a console session.",
        )
        .json_body::<SignIn>()
        .json_response::<SignedIn>(),
        delete(
            NO_TOKEN,
            SESSION,
            leave,
            "signOut",
            "Ends the current console session.",
        )
        .json_response::<SignedOut>(),
    ];
    all.map(Operation::open).into()
}

/// Middleware that authenticates a console request with its session's token.
pub(super) async fn recognize(
    State(sessions): State<Arc<Sessions>>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if !request.headers().contains_key(SESSION_HEADER) {
        return Ok(next.run(request).await);
    }
    let session = match session_of(&sessions, &request) {
        Ok(session) => session,
        Err(error) => return Err(request::refuse(request, error).await),
    };
    for name in [SESSION_HEADER, COOKIE, AUTHORIZATION] {
        request.headers_mut().remove(name);
    }
    if let Some(conn) = request.extensions_mut().get_mut::<ConnectionInfo>() {
        conn.shown = Some(session.token.0);
    }
    request.extensions_mut().insert(session.clone());
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // The console tells a node's response from a proxy's page by this header.
    headers.insert(SESSION_HEADER, HeaderValue::from_static("accepted"));
    Ok(response.map(|body| match body.size_hint().exact() {
        Some(_) => body,
        // End the stream with the session, or it would last as long as the token.
        None => Body::from_stream(body.into_data_stream().take_until(session.ended())),
    }))
}

fn session_of(sessions: &Sessions, request: &Request) -> Result<Session, ApiError> {
    let headers = request.headers();
    // Other programs on the host may have set cookies that are not UTF-8.
    let cookies = headers.get_all(COOKIE).into_iter();
    let cookies = cookies.flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    let cookies = cookies.filter_map(|cookie| str::from_utf8(cookie.trim_ascii()).ok());
    let secret = headers
        .get(SESSION_HEADER)
        .and_then(|value| value.to_str().ok());
    let security = request
        .extensions()
        .get::<ConnectionInfo>()
        .map(|conn| conn.security);
    let session = secret.and_then(|secret| sessions.find(secret, cookies));
    // A cluster without tokens is open to its own machine only.
    let session = session.filter(|session| {
        session.token != Caller::LOCAL || security == Some(ConnectionSecurity::Local)
    });
    let session =
        session.ok_or_else(|| ended("the console session has ended, or its cookie is missing"))?;
    if request.uri().path() == LINKS {
        let error = ApiError::new(
            Code::Forbidden,
            "a console session cannot create sign-in links",
        );
        return Err(error.with_hint("get a new link from `coracle ui`"));
    }
    Ok(session)
}

async fn link(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    body: Bytes,
) -> Result<Json<ConsoleLink>, ApiError> {
    let wanted: CreateConsoleLink = request::json_or_default(&body)?;
    let ttl = wanted.ttl_seconds.map_or(SESSION_TIME, Duration::from_secs);
    if ttl.is_zero() || ttl > MAX_SESSION_TIME {
        let (ttl, max_ttl) = (ttl.as_secs(), MAX_SESSION_TIME.as_secs());
        return Err(request::bad_request(format!(
            "invalid session lifetime of {ttl} seconds: expected 1 to {max_ttl}"
        )));
    }
    api.sessions.link(&caller, LINK_TIME, ttl).map(Json)
}

fn sign_in(sessions: &Sessions, head: &Parts, body: &[u8]) -> Result<Response, ApiError> {
    let SignIn { link } = request::json(body)?;
    let Opened {
        secret,
        cookie,
        ttl,
    } = sessions.open(&link)?;
    // Requests to the demo console have no connection information.
    let security = head
        .extensions
        .get::<ConnectionInfo>()
        .map(|conn| conn.security);
    // A proxy may add TLS or take it away, so the page knows better than the connection.
    let is_encrypted = match head.headers.get(OWN_ORIGIN) {
        Some(origin) => origin.as_bytes().starts_with(b"https://"),
        None => security == Some(ConnectionSecurity::Encrypted),
    };
    let secure = if is_encrypted { "; Secure" } else { "" };
    // Browsers speak HTTP/2 with a node, and nginx does not.
    let own_certificate =
        security == Some(ConnectionSecurity::Encrypted) && head.version == Version::HTTP_2;
    let (ttl_seconds, demo) = (ttl.as_secs(), security.is_none());
    let cookie =
        format!("{cookie}; Max-Age={ttl_seconds}; Path=/; HttpOnly; SameSite=Strict{secure}");
    let headers = [(SET_COOKIE, cookie.as_str()), (CACHE_CONTROL, "no-store")];
    Ok((
        headers,
        Json(SignedIn {
            secret,
            ttl_seconds,
            demo,
            own_certificate,
        }),
    )
        .into_response())
}

fn sign_out(sessions: &Sessions, session: Option<&Session>) -> Response {
    let name = session.map(|session| sessions.close(session));
    let cookie = name.map(|name| [(SET_COOKIE, format!("{name}=; Max-Age=0; Path=/"))]);
    (cookie, Json(SignedOut {})).into_response()
}

async fn whoami(
    State(api): State<Api>,
    Extension(Caller { token, access }): Extension<Caller>,
    session: Option<Extension<Session>>,
    headers: HeaderMap,
) -> Result<Json<WhoAmI>, ApiError> {
    let mut who = WhoAmI::default();
    who.node = api
        .time(&headers)?
        .read(api.service().version())
        .await?
        .node;
    (who.principal, who.role) = (access.principal.clone(), access.role.word().into());
    match access.scope.clone() {
        Scope::Cluster => {}
        Scope::Tenant(name) => who.tenant = Some(name),
        Scope::Fsm(name) => who.fsm = Some(name),
    }
    who.token = (token != Caller::LOCAL).then(|| access::id(&token));
    who.expires_ms = access.expires.map(|nanos| nanos / 1_000_000);
    who.session_seconds = session.map(|session| (session.ends - Instant::now()).as_secs());
    Ok(Json(who))
}
