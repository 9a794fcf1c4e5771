//! CORS for the origins in `allowed_origins`. For other origins, see [`page`](super::page).

use axum::extract::{Request, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN,
    VARY,
};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::Api;

/// The seconds for which a browser may cache a preflight response.
const PREFLIGHT_MAX_AGE: &str = "600";

/// Marks a request of a page whose origin is allowed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Allowed;

/// Answers preflights from allowed origins, and forwards their requests without the browser's origin headers.
pub(super) async fn allow(State(api): State<Api>, mut request: Request, next: Next) -> Response {
    let is_allowed = |value: &&HeaderValue| {
        value
            .to_str()
            .is_ok_and(|origin| api.service().methods().allows_origin(origin))
    };
    let Some(origin) = request.headers().get(ORIGIN).filter(is_allowed).cloned() else {
        return next.run(request).await;
    };
    let is_preflight = request
        .headers()
        .contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    let mut response = if request.method() == Method::OPTIONS && is_preflight {
        let allowed = [
            (
                ACCESS_CONTROL_ALLOW_METHODS,
                "GET, POST, PUT, PATCH, DELETE",
            ),
            // The wildcard does not cover `authorization`.
            (ACCESS_CONTROL_ALLOW_HEADERS, "authorization, *"),
            (ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE),
        ];
        (StatusCode::NO_CONTENT, allowed).into_response()
    } else {
        request.headers_mut().remove(ORIGIN);
        request.headers_mut().remove("sec-fetch-site");
        request.extensions_mut().insert(Allowed);
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
    headers.append(VARY, HeaderValue::from_static("origin"));
    response
}
