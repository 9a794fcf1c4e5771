//! `/v1/backups` and the other routes used by `coracle backup` and `coracle restore`.
//!
//! The *inventory* is a backup's metadata. A *cut* is a set of states of fsms that exchange messages. It is
//! *consistent* if restoring the states together neither loses nor duplicates a message.

use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_backup::Inventory;
use coracle_client::{
    BackupOf, BackupSchedule, BackupStatus, DigestHex, PluginInfo, check_fsm_name, header,
};
use coracle_driver::directory::Scope;
use futures_util::StreamExt as _;

use super::operation::{CLUSTER_ADMIN, DEPLOY, OCTETS, Operation, UPLOAD, delete, get, post, put};
use super::{Api, UNBUFFERED, request};
use crate::api::{ApiError, Caller};

/// The default timeout for taking a snapshot or first contacting S3.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

type Status = Result<Json<BackupStatus>, ApiError>;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            CLUSTER_ADMIN,
            "/v1/backups",
            status,
            "getBackups",
            "Returns the backup schedule and its recent runs.",
        )
        .open()
        .json_response::<BackupStatus>(),
        put(
            CLUSTER_ADMIN,
            "/v1/backups/schedule",
            set,
            "setBackupSchedule",
            "Sets the schedule for automatic backups. The first backup starts immediately.",
        )
        .headers(&[header::EXPECTED])
        .json_body::<BackupSchedule>()
        .json_response::<BackupStatus>(),
        delete(
            CLUSTER_ADMIN,
            "/v1/backups/schedule",
            end,
            "endBackupSchedule",
            "Removes the backup schedule. Existing backups are kept.",
        )
        .headers(&[header::EXPECTED])
        .json_response::<BackupStatus>(),
        post(
            CLUSTER_ADMIN,
            "/v1/backups/run",
            run,
            "runBackupSchedule",
            "Starts a scheduled backup now, without waiting for it to complete.",
        )
        .json_response::<BackupStatus>(),
        post(
            UPLOAD,
            "/v1/backups/inventory",
            inventory,
            "takeInventory",
            "Returns the metadata for a backup: everything except fsm states and plugin files.",
        )
        .optional_json_body::<BackupOf>()
        .json_response::<Inventory>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/backup",
            pieces,
            "backUpFsm",
            "Streams the current state of an fsm in the backup format.",
        )
        .unaudited()
        .optional_json_body::<BackupCut>()
        .with_settings_limit()
        .binary_response(),
        put(
            CLUSTER_ADMIN,
            "/v1/plugins/{sha256}/signers/{signer}",
            restore_signer,
            "restoreSigner",
            "Restores a plugin's signer from a backup, without verifying a signature.",
        )
        .json_response::<PluginInfo>(),
    ]
}

async fn status(State(api): State<Api>) -> Status {
    api.service().backups().backup_status().await.map(Json)
}

/// A schedule that captures unknown fields. Replies may gain fields, but a request with a misspelt `key_file` must not
/// leave backups unencrypted.
#[derive(serde::Deserialize)]
struct StrictSchedule {
    #[serde(flatten)]
    schedule: BackupSchedule,
    #[serde(flatten)]
    unknown: serde_json::Map<String, serde_json::Value>,
}

async fn set(State(api): State<Api>, headers: HeaderMap, body: Bytes) -> Status {
    let time = api.time_or(&headers, LONG_TIMEOUT)?;
    let StrictSchedule { schedule, unknown } = request::json(&body)?;
    if let Some(name) = unknown.keys().next() {
        return Err(request::bad_request(format!(
            "invalid request body: unknown field {name:?}"
        )));
    }
    let backups = api.service().backups();
    let set = match request::expected(&headers)? {
        Some(expected) => backups.replace_schedule_if(Some(schedule), expected, time.deadline()),
        None => backups.set_schedule(schedule, time.deadline()),
    };
    time.act(set).await.map(Json)
}

async fn end(State(api): State<Api>, headers: HeaderMap) -> Status {
    let time = api.time(&headers)?;
    let backups = api.service().backups();
    let ended = match request::expected(&headers)? {
        Some(expected) => backups.replace_schedule_if(None, expected, time.deadline()),
        None => backups.end_schedule(time.deadline()),
    };
    time.act(ended).await.map(Json)
}

async fn run(State(api): State<Api>, headers: HeaderMap) -> Status {
    let time = api.time(&headers)?;
    let wanted = api.service().backups().run_schedule(time.deadline());
    time.act(wanted).await.map(Json)
}

async fn inventory(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Inventory>, ApiError> {
    let (time, of) = (api.time(&headers)?, request::json_or_default(&body)?);
    let taken = api
        .service()
        .backups()
        .inventory(caller, of, time.deadline());
    time.read(taken).await.map(Json)
}

/// Body of `POST /v1/fsms/{fsm}/backup`.
#[derive(Default, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
struct BackupCut {
    /// The linked fsms to save in the same consistent cut. Requires the role `deploy` on each.
    linked: Option<Vec<String>>,
}

async fn pieces(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, LONG_TIMEOUT)?;
    let slot = api.admission.download_slot(&name)?;
    let backups = api.service().backups();
    let pieces = match request::json_or_default::<BackupCut>(&body)?.linked {
        None => backups.pieces(name, time.deadline()),
        Some(mut fsms) => {
            for fsm in &fsms {
                check_fsm_name(fsm).map_err(|error| request::bad_request(error.to_string()))?;
                DEPLOY.check(&caller, &Scope::Fsm(fsm.clone()))?;
            }
            fsms.insert(0, name);
            backups.cut(fsms, time.deadline())
        }
    };
    // The service enforces the timeout itself, because it scales with the file sizes.
    let opened = pieces.await;
    let pieces = time
        .read(std::future::ready(opened))
        .await?
        .then(move |piece| {
            let (api, token, _held) = (api.clone(), caller.token, &slot);
            async move {
                let is_good = api.admission.is_still_valid(token).await;
                is_good
                    .then_some(piece)
                    .ok_or("the access token is no longer valid")
            }
        });
    Ok((
        [("content-type", OCTETS), UNBUFFERED],
        Body::from_stream(pieces),
    )
        .into_response())
}

async fn restore_signer(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(DigestHex, DigestHex)>, PathRejection>,
    headers: HeaderMap,
) -> Result<Json<PluginInfo>, ApiError> {
    let Path((plugin, signer)) = path.map_err(|error| request::bad_request(error.to_string()))?;
    let time = api.time(&headers)?;
    let noted = api
        .service()
        .backups()
        .restore_signer(caller, plugin, signer.0, time.deadline());
    time.act(noted).await.map(Json)
}
