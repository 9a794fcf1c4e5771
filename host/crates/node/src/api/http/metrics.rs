//! `/metrics`, and the measuring of requests.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::{MatchedPath, Request, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::Api;
use crate::api::ApiError;
use crate::api::admission::Inflight;
use crate::metrics::{MEDIA_TYPE, Metrics};

/// The route label for unknown paths.
const NO_ROUTE: &str = "none";

pub(super) async fn scrape(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let time = api.time(&headers)?;
    let text = time.read(api.service().scrape()).await?;
    Ok(([(CONTENT_TYPE, MEDIA_TYPE)], text).into_response())
}

/// Records request metrics by route pattern, never by the actual path.
pub(super) async fn measure(
    State(metrics): State<Arc<Metrics>>,
    request: Request,
    next: Next,
) -> Response {
    let began = Instant::now();
    let matched = request.extensions().get::<MatchedPath>();
    let route = matched.map_or(NO_ROUTE, MatchedPath::as_str).to_owned();
    let _inflight = Inflight::begin(&metrics);
    let response = next.run(request).await;
    metrics
        .api
        .answered(route, response.status().as_u16(), began);
    response
}
