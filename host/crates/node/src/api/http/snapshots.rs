//! `/v1/fsms/{fsm}/snapshots`, `/v1/fsms/{fsm}/restore` and `/v1/uploads`.
//!
//! Here, an *image* is a snapshot file that a user has uploaded for a restore.

use std::ops::Range;
use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    Code, DigestHex, Removed, Restore, Restored, SNAPSHOT_PART_BYTES, SnapshotList, UploadReceived,
    Verification, header,
};
use coracle_contract::Digest;
use futures_util::stream;
use schemars::JsonSchema;
use serde::Deserialize;

use super::conditional::{self, Selected};
use super::operation::{DEPLOY, Operation, READ, UPLOAD, delete, get, post, put};
use super::request::bad_request;
use super::{Api, request};
use crate::api::admission::Slot;
use crate::api::admission::clients::PIECE_BYTES;
use crate::api::{ApiError, Caller, OpenSnapshot};

/// The default timeout for verifying or copying a snapshot.
pub(super) const ADMIN_TIMEOUT: Duration = Duration::from_secs(600);

/// The default timeout for work that scales with a file's size.
const FILE_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);

type PathResult<T> = Result<Path<T>, PathRejection>;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        get(
            READ,
            "/v1/fsms/{fsm}/snapshots",
            list,
            "listSnapshots",
            "Lists an fsm's snapshots on the responding node.",
        )
        .json_response::<SnapshotList>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/snapshots/{index}",
            fetch,
            "getSnapshot",
            "Downloads a snapshot file.",
        )
        .tagged()
        .binary_response(),
        post(
            READ,
            "/v1/fsms/{fsm}/snapshots/{index}/verify",
            verify,
            "verifySnapshot",
            "Verifies a snapshot with a test restore, without affecting the running fsm.",
        )
        .json_response::<Verification>(),
        get(
            DEPLOY,
            "/v1/fsms/{fsm}/log/{index}",
            entries,
            "getEntries",
            "Downloads committed log entries.",
        )
        .binary_response(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/restore",
            restore,
            "restore",
            "Replaces an fsm's state with an uploaded snapshot.",
        )
        .json_body::<RestoreBody>()
        .json_response::<Restored>(),
        delete(
            DEPLOY,
            "/v1/fsms/{fsm}/restore",
            cancel_restore,
            "cancelRestore",
            "Removes an fsm that was created for a restore and has not been restored yet.",
        )
        .headers(&[header::TIMEOUT])
        .json_response::<Removed>(),
        post(
            UPLOAD,
            "/v1/uploads/{digest}",
            finish_upload,
            "finishUpload",
            "Completes the upload of a saved snapshot, and verifies it.",
        )
        .json_response::<UploadReceived>(),
        put(
            UPLOAD,
            "/v1/uploads/{digest}/{offset}",
            add_to_upload,
            "addToUpload",
            "Uploads one part of a snapshot file.",
        )
        .unaudited()
        .binary_body(|_| SNAPSHOT_PART_BYTES)
        .json_response::<UploadReceived>(),
    ]
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: PathResult<String>,
    headers: HeaderMap,
) -> Result<Json<SnapshotList>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time(&headers)?;
    let may_deploy = caller.may_deploy(&name);
    let list = api.service().snapshots(name, time.deadline());
    let mut list = time.read(list).await?;
    if !may_deploy {
        // Hide the digests: once the file has been uploaded, its digest identifies it in a restore request.
        for snapshot in &mut list.snapshots {
            snapshot.digest = DigestHex([0; 32]);
        }
    }
    Ok(Json(list))
}

async fn entries(
    State(api): State<Api>,
    path: PathResult<(String, String)>,
    headers: HeaderMap,
) -> Result<Bytes, ApiError> {
    let Path((name, index)) = path.map_err(|e| bad_request(e.to_string()))?;
    let name = request::fsm_name(Ok(Path(name)))?;
    let index = index.parse().map_err(|_| {
        bad_request(format!(
            "invalid entry {index:?}: expected a log index, or 0 for the oldest entry"
        ))
    })?;
    let time = api.time(&headers)?;
    let entries = api.service().entries(name, index, time.deadline());
    time.read(entries).await
}

/// Parses the fsm name and snapshot index. `None` selects the newest snapshot.
fn snapshot_of(path: PathResult<(String, String)>) -> Result<(String, Option<u64>), ApiError> {
    let Path((name, index)) = path.map_err(|e| bad_request(e.to_string()))?;
    let name = request::fsm_name(Ok(Path(name)))?;
    let index = match index.as_str() {
        "latest" => None,
        number => Some(number.parse().map_err(|_| {
            bad_request(format!(
                "invalid snapshot {number:?}: expected a log index or `latest`"
            ))
        })?),
    };
    Ok((name, index))
}

async fn verify(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: PathResult<(String, String)>,
    headers: HeaderMap,
) -> Result<Json<Verification>, ApiError> {
    let (name, index) = snapshot_of(path)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let may_deploy = caller.may_deploy(&name);
    let verified = api.service().verify_snapshot(name, index, time.deadline());
    time.read(verified)
        .await
        .map(Json)
        .map_err(|error| match error.problem().code {
            // The reason may quote the state.
            code @ (Code::RestoreFailed | Code::CheckpointFailed) if !may_deploy => ApiError::new(
                code,
                "the snapshot cannot be restored unchanged; viewing the reason requires the role deploy",
            ),
            _ => error,
        })
}

async fn fetch(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    method: Method,
    path: PathResult<(String, String)>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (name, index) = snapshot_of(path)?;
    let time = api.time_or(&headers, FILE_TIMEOUT)?;
    let slot = api.admission.download_slot(&name)?;
    let file = api.service().open_snapshot(name, index, time.deadline());
    let file = time.read(file).await?;
    let etag = format!("\"{}\"", file.info().digest);
    let whole = 0..file.info().bytes;
    let (status, part) = match conditional::select(&method, &headers, &etag, whole.end) {
        Selected::Whole => (StatusCode::OK, whole.clone()),
        Selected::Part(part) => (StatusCode::PARTIAL_CONTENT, part),
        Selected::NotModified => {
            return Ok((StatusCode::NOT_MODIFIED, [(ETAG, etag)]).into_response());
        }
        Selected::PreconditionFailed => {
            let detail = format!(
                "this node's snapshot at index {} does not match the If-Match header",
                file.info().index
            );
            let error = ApiError::new(Code::Conflict, detail);
            return Err(error.with_status(StatusCode::PRECONDITION_FAILED.as_u16()));
        }
        Selected::NotSatisfiable => {
            let error = bad_request(format!(
                "header Range cannot be satisfied: the snapshot has {} bytes",
                whole.end
            ))
            .with_status(StatusCode::RANGE_NOT_SATISFIABLE.as_u16());
            let length = [(CONTENT_RANGE, format!("bytes */{}", whole.end))];
            return Ok((length, error).into_response());
        }
    };
    let about = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (ACCEPT_RANGES, "bytes".to_owned()),
        (CONTENT_LENGTH, (part.end - part.start).to_string()),
        (ETAG, etag),
    ];
    let last = part.end.saturating_sub(1);
    let content_range = format!("bytes {}-{last}/{}", part.start, whole.end);
    let download = Download {
        file,
        part,
        _slot: slot,
        api,
        token: caller.token,
    };
    let body = Body::from_stream(stream::try_unfold(download, next_piece));
    let mut response = (status, about, body).into_response();
    if status == StatusCode::PARTIAL_CONTENT
        && let Ok(value) = content_range.parse()
    {
        response.headers_mut().insert(CONTENT_RANGE, value);
    }
    Ok(response)
}

/// A snapshot download, which continues only while its token is valid.
struct Download {
    file: Box<dyn OpenSnapshot>,
    /// The byte range that remains to be sent.
    part: Range<u64>,
    _slot: Slot,
    api: Api,
    token: Digest,
}

/// Reads the next chunk on demand, without occupying a thread between chunks.
async fn next_piece(mut download: Download) -> Result<Option<(Bytes, Download)>, String> {
    if download.part.is_empty() {
        return Ok(None);
    }
    if !download.api.admission.is_still_valid(download.token).await {
        return Err("the access token is no longer valid".into());
    }
    let Range { start, end } = download.part;
    let piece = start..end.min(start + PIECE_BYTES as u64);
    download.part.start = piece.end;
    let file = download.file;
    let read = tokio::task::spawn_blocking(move || read(file, piece));
    let (file, bytes) = read.await.map_err(|error| error.to_string())??;
    Ok(Some((bytes, Download { file, ..download })))
}

/// Reads one chunk. An error aborts the connection.
fn read(
    mut file: Box<dyn OpenSnapshot>,
    piece: Range<u64>,
) -> Result<(Box<dyn OpenSnapshot>, Bytes), String> {
    let mut bytes = vec![0; (piece.end - piece.start) as usize];
    file.read(piece.start, &mut bytes)?;
    Ok((file, bytes.into()))
}

async fn add_to_upload(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: PathResult<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<UploadReceived>, ApiError> {
    let Path((upload, offset)) = path.map_err(|e| bad_request(e.to_string()))?;
    let upload = digest(&upload)?;
    let offset = offset
        .parse()
        .map_err(|_| bad_request(format!("invalid offset {offset:?}: expected a number")))?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let added = api.service().add_to_image(caller, upload, offset, body);
    time.act(added).await.map(Json)
}

async fn finish_upload(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    path: PathResult<String>,
    headers: HeaderMap,
) -> Result<Json<UploadReceived>, ApiError> {
    let Path(upload) = path.map_err(|e| bad_request(e.to_string()))?;
    let upload = digest(&upload)?;
    let time = api.time_or(&headers, FILE_TIMEOUT)?;
    let finished = api.service().finish_image_by(caller, upload);
    time.act(finished).await.map(Json)
}

/// Body of `POST /v1/fsms/{fsm}/restore`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Restore")]
struct RestoreBody {
    /// The digest of the uploaded snapshot. Required unless `image` is given.
    upload: Option<DigestHex>,
    /// The former name of `upload`.
    #[schemars(extend("deprecated" = true))]
    image: Option<DigestHex>,
    /// Rejects the restore if the fsm has applied any command.
    #[serde(default)]
    fresh: bool,
    /// Rejects the restore if the fsm has another group id, which means that it was removed and created again.
    group: Option<u64>,
}

impl TryFrom<RestoreBody> for Restore {
    type Error = ApiError;

    fn try_from(body: RestoreBody) -> Result<Self, ApiError> {
        let fresh = body.fresh;
        let wrong = match (body.upload, body.image) {
            (Some(image), None) | (None, Some(image)) => return Ok(Self { image, fresh }),
            (None, None) => "missing field `upload`",
            (Some(_), Some(_)) => "`image` is the former name of `upload`: give only one of them",
        };
        Err(bad_request(format!("invalid request body: {wrong}")))
    }
}

async fn restore(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: PathResult<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Restored>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, FILE_TIMEOUT)?;
    let body = request::json::<RestoreBody>(&body)?;
    let (group, restore) = (body.group, body.try_into()?);
    let (service, deadline) = (api.service(), time.deadline());
    let restored = match group {
        Some(group) => service.restore_group(caller, name, group, restore, deadline),
        None => service.restore_by(caller, name, restore, deadline),
    };
    time.act(restored).await.map(Json)
}

async fn cancel_restore(
    State(api): State<Api>,
    name: PathResult<String>,
    headers: HeaderMap,
) -> Result<Json<Removed>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let removed = api.service().cancel_restore(name, time.deadline());
    time.act(removed).await.map(Json)
}

fn digest(text: &str) -> Result<DigestHex, ApiError> {
    text.parse()
        .map_err(|e| bad_request(format!("upload {text:?}: {e}")))
}
