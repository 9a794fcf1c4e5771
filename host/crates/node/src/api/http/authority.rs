//! `/v1/authority`: the cluster's certificate authority.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use bytes::Bytes;
use coracle_client::{AuthorityInfo, FinishAuthority};

use super::operation::{ANY_TOKEN, CLUSTER_ADMIN, Operation, get, post};
use super::{Api, ApiError, request};

/// The default timeout for reissuing all node certificates.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            ANY_TOKEN,
            "/v1/authority",
            show,
            "getAuthority",
            "Returns the CA certificates with which clients authenticate nodes.",
        )
        .json_response::<AuthorityInfo>(),
        post(
            CLUSTER_ADMIN,
            "/v1/authority/replace",
            replace,
            "replaceAuthority",
            "Reissues all node certificates from a new certificate authority. The old authority stays trusted.",
        )
        .json_response::<AuthorityInfo>(),
        post(
            CLUSTER_ADMIN,
            "/v1/authority/finish",
            finish,
            "finishAuthority",
            "Stops trusting the old certificate authority. Call this once all nodes and clients have the new one.",
        )
        .optional_json_body::<FinishAuthority>()
        .json_response::<AuthorityInfo>(),
    ]
}

async fn show(State(api): State<Api>) -> Result<Json<AuthorityInfo>, ApiError> {
    api.service().authority().await.map(Json)
}

async fn replace(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<AuthorityInfo>, ApiError> {
    let time = api.time_or(&headers, REPLACEMENT_TIMEOUT)?;
    let replaced = api.service().replace_authority(time.deadline());
    time.act(replaced).await.map(Json)
}

async fn finish(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<AuthorityInfo>, ApiError> {
    let time = api.time_or(&headers, REPLACEMENT_TIMEOUT)?;
    let wanted = request::json_or_default(&body)?;
    let finished = api.service().finish_authority(wanted, time.deadline());
    time.act(finished).await.map(Json)
}
