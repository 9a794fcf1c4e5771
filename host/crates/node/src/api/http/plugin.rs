//! `/v1/plugins`: uploads by digest.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    Code, DigestHex, PluginInfo, PluginList, SNAPSHOT_PART_BYTES, SignPlugin, Staging,
    UploadReceived,
};
use coracle_contract::Digest;
use coracle_driver::directory::Scope;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::Instant;

use super::operation::{Operation, UPLOAD, get, post, put};
use super::{Api, request};
use crate::api::admission::GuardedBytes;
use crate::api::{ApiError, Caller};

/// The default upload timeout, which allows for replication and compilation.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            UPLOAD,
            "/v1/plugins",
            list,
            "listPlugins",
            "Lists the plugins that the caller may use.",
        )
        .json_response::<PluginList>(),
        get(
            UPLOAD,
            "/v1/plugins/{sha256}",
            show,
            "getPlugin",
            "Returns one plugin.",
        )
        .json_response::<PluginInfo>(),
        get(
            UPLOAD,
            "/v1/plugins/{sha256}/staging",
            staging,
            "getStaging",
            "Returns each node's progress in storing and compiling a plugin, even during the upload.",
        )
        .json_response::<Staging>(),
        get(
            UPLOAD,
            "/v1/plugins/{sha256}/file",
            fetch,
            "getPluginFile",
            "Downloads a plugin's WebAssembly component.",
        )
        .binary_response(),
        put(
            UPLOAD,
            "/v1/plugins/{sha256}",
            upload,
            "uploadPlugin",
            "Uploads a plugin and waits until a majority of the nodes has stored it.",
        )
        .query_params::<UploadParams>()
        .binary_body(|limits| limits.plugin_bytes)
        .json_response::<PluginInfo>(),
        put(
            UPLOAD,
            "/v1/plugins/{sha256}/parts/{offset}",
            add_part,
            "uploadPluginPart",
            "Uploads one part of a plugin that exceeds a proxy's body size limit.",
        )
        .unaudited()
        .binary_body(|_| SNAPSHOT_PART_BYTES)
        .json_response::<UploadReceived>(),
        post(
            UPLOAD,
            "/v1/plugins/{sha256}/signatures",
            sign,
            "signPlugin",
            "Adds a signature to a plugin.",
        )
        .json_body::<SignPlugin>()
        .json_response::<PluginInfo>(),
    ]
}

/// The query parameters of a plugin upload.
#[derive(Debug, Deserialize, JsonSchema)]
struct UploadParams {
    /// The plugin's total size in bytes, if it was uploaded in parts instead of in the body.
    in_parts: Option<usize>,
    /// Restricts the plugin to this tenant, even if the caller's token covers the whole cluster.
    tenant: Option<String>,
}

/// Restricts the caller's scope to `tenant`.
async fn as_tenant(
    api: &Api,
    mut caller: Caller,
    tenant: String,
    deadline: Instant,
) -> Result<Caller, ApiError> {
    match caller.access.scope.tenant() {
        Some(own) if own == tenant => {}
        Some(own) => {
            let detail = format!("a token of tenant {own} cannot upload for {tenant:?}");
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        None => {
            let found = api.service().get_tenant(tenant, deadline).await?;
            Arc::make_mut(&mut caller.access).scope = Scope::Tenant(found.name);
        }
    }
    Ok(caller)
}

async fn upload(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<String>, PathRejection>,
    sent: Result<Query<UploadParams>, QueryRejection>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<PluginInfo>, ApiError> {
    let wanted = digest(path)?;
    let sent = request::query_string(sent)?;
    let time = api.time_or(&headers, UPLOAD_TIMEOUT)?;
    let caller = match sent.tenant {
        Some(tenant) => as_tenant(&api, caller, tenant, time.deadline()).await?,
        None => caller,
    };
    let key = (caller.token, Digest(wanted.0));
    // Compilation can outlast the request, so the body holds the slot.
    let body = match sent.in_parts {
        Some(length) => api.parts.whole(key, length)?,
        None => Bytes::from_owner(GuardedBytes(body, api.admission.upload_slot(&caller)?)),
    };
    let stored = api
        .service()
        .put_plugin(caller, wanted, body, time.deadline());
    let stored = time.act(stored).await;
    if !stored
        .as_ref()
        .is_err_and(|error| error.problem().retryable)
    {
        api.parts.forget(key);
    }
    stored.map(Json)
}

async fn add_part(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(String, usize)>, PathRejection>,
    body: Bytes,
) -> Result<Json<UploadReceived>, ApiError> {
    let Path((plugin, offset)) = path.map_err(|e| request::bad_request(e.to_string()))?;
    let key = (caller.token, Digest(digest(Ok(Path(plugin)))?.0));
    let limit = api.limits().plugin_bytes;
    let slot = || api.admission.upload_slot(&caller);
    let received = api.parts.add(key, (offset, &body), limit, slot)? as u64;
    Ok(Json(UploadReceived { received }))
}

async fn staging(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Json<Staging>, ApiError> {
    let time = api.time(&headers)?;
    let staging = api.service().staging(caller, digest(path)?);
    time.read(staging).await.map(Json)
}

async fn sign(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<PluginInfo>, ApiError> {
    let plugin = digest(path)?;
    let time = api.time(&headers)?;
    let signature: SignPlugin = request::json(&body)?;
    let signed = api
        .service()
        .sign_plugin(caller, plugin, signature, time.deadline());
    time.act(signed).await.map(Json)
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<PluginList>, ApiError> {
    let time = api.time(&headers)?;
    let plugins = api.service().list_plugins(caller, time.deadline());
    let plugins = time.read(plugins).await?;
    Ok(Json(PluginList { plugins }))
}

async fn show(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Json<PluginInfo>, ApiError> {
    let wanted = digest(path)?;
    let Json(PluginList { plugins }) = list(State(api), Extension(caller), headers).await?;
    let found = plugins.into_iter().find(|p| p.digest == wanted).map(Json);
    found.ok_or_else(|| ApiError::new(Code::NotFound, format!("there is no plugin {wanted}")))
}

async fn fetch(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Bytes, ApiError> {
    let wanted = digest(path)?;
    let time = api.time(&headers)?;
    let file = api.service().plugin_file(caller, wanted, time.deadline());
    time.read(file).await
}

fn digest(path: Result<Path<String>, PathRejection>) -> Result<DigestHex, ApiError> {
    let bad = |detail: String| ApiError::new(Code::BadRequest, detail);
    let Path(text) = path.map_err(|e| bad(format!("invalid plugin digest: {e}")))?;
    text.parse()
        .map_err(|e: coracle_client::InvalidDigest| bad(e.to_string()))
}
