//! `/v1/fsms`: the lifecycle of an fsm.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    AWAITING_RESTORE, Barrier, Checked, CreateFsm, CreateOptions, DigestHex, FsmInfo, FsmList,
    FsmState, LimitsSet, Probation, Removed, SetLimits, Skip, Skipped, Snapshotted, TakeSnapshot,
    Trust, Trusted, Upgraded, header,
};
use coracle_contract::Limits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::operation::{DEPLOY, Operation, READ, READ_IN_ANY_SCOPE, delete, get, patch, post, put};
use super::{Api, request};
use crate::api::{ApiError, Caller, UpgradeMode};
use crate::backup::saved::MAX_BASE;

/// The default timeout for creation, upgrade, snapshot and removal. It allows for compiling a plugin.
pub(super) const ADMIN_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) type Name = Result<Path<String>, PathRejection>;

/// The query parameters of an upgrade or export. Older nodes ignore `force` in the query string, but would reject it in
/// the body.
#[derive(Debug, Deserialize, JsonSchema)]
struct ForceParams {
    /// Skip the check that the state can be saved and restored unchanged.
    #[serde(default)]
    force: bool,
}

fn is_forced(query: Result<Query<ForceParams>, QueryRejection>) -> Result<bool, ApiError> {
    Ok(request::query_string(query)?.force)
}

pub(super) fn operations() -> Vec<Operation> {
    const TIMEOUT: &[&str] = &[header::TIMEOUT];
    vec![
        get(
            READ_IN_ANY_SCOPE,
            "/v1/fsms",
            list,
            "listFsms",
            "Lists the fsms that the caller may read.",
        )
        .json_response::<FsmList>(),
        get(READ, "/v1/fsms/{fsm}", show, "getFsm", "Returns one fsm.").json_response::<FsmInfo>(),
        put(
            DEPLOY,
            "/v1/fsms/{fsm}",
            create,
            "createFsm",
            "Creates an fsm and waits until it is ready.",
        )
        .headers(TIMEOUT)
        .json_body::<NewFsm>()
        .with_settings_limit()
        .json_response::<FsmInfo>(),
        delete(
            DEPLOY,
            "/v1/fsms/{fsm}",
            remove,
            "removeFsm",
            "Removes an fsm and its state.",
        )
        .headers(TIMEOUT)
        .json_response::<Removed>(),
        super::apply::operation(),
        super::query::operation(),
        super::queries::operation(),
        post(
            READ,
            "/v1/fsms/{fsm}/barrier",
            barrier,
            "barrier",
            "Waits until the contacted node has applied all acknowledged commands.",
        )
        .headers(TIMEOUT)
        .json_response::<Barrier>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/upgrade",
            upgrade,
            "upgrade",
            "Replaces the plugin of a running fsm.",
        )
        .headers(TIMEOUT)
        .json_body::<Upgrade>()
        .query_params::<ForceParams>()
        .json_response::<Checked<Upgraded>>(),
        patch(
            DEPLOY,
            "/v1/fsms/{fsm}/limits",
            set_limits,
            "setLimits",
            "Changes limits of a running fsm.",
        )
        .headers(TIMEOUT)
        .json_body::<SetLimits>()
        .json_response::<LimitsSet>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/skip",
            skip,
            "skip",
            "Skips a log entry at which an fsm is stuck.",
        )
        .headers(TIMEOUT)
        .json_body::<Skip>()
        .json_response::<Skipped>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/trust",
            trust,
            "trust",
            "Resolves a divergence between replicas in favour of one node's state.",
        )
        .headers(TIMEOUT)
        .json_body::<Trust>()
        .json_response::<Trusted>(),
        post(
            DEPLOY,
            "/v1/fsms/{fsm}/snapshot",
            snapshot,
            "takeSnapshot",
            "Takes a snapshot now.",
        )
        .headers(TIMEOUT)
        .optional_json_body::<TakeSnapshot>()
        .query_params::<ForceParams>()
        .json_response::<Checked<Snapshotted>>(),
    ]
}

async fn barrier(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<Barrier>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time(&headers)?;
    let reached = api.service().barrier(name, time.deadline());
    time.read(reached).await.map(Json)
}

/// Body of `PUT /v1/fsms/{fsm}`: a new fsm.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CreateFsm")]
struct NewFsm {
    /// The plugin to run; it must have been uploaded.
    plugin: DigestHex,
    /// The plugin's settings.
    #[serde(default)]
    config: BTreeMap<String, String>,
    /// Limits that differ from the defaults, by name; `docs/reference/limits.md` lists them. `null` selects the
    /// default.
    #[serde(default)]
    limits: BTreeMap<String, Option<u64>>,
    /// Starts the fsm's log above this index. Use at least the index of the snapshot that will be restored.
    #[serde(default)]
    #[schemars(range(max = MAX_BASE))]
    index_above: u64,
    /// Makes the fsm serve no requests until it is restored. The response does not wait for the restore.
    #[serde(default)]
    for_restore: bool,
    /// The number of replicas, whose nodes the cluster chooses. The default comes from the placement rules.
    replicas: Option<u8>,
}

pub(super) fn check_base(base: u64) -> Result<(), ApiError> {
    if base > MAX_BASE {
        return Err(request::bad_request(format!(
            "index_above is {base}, which exceeds the maximum of {MAX_BASE}"
        )));
    }
    Ok(())
}

/// Builds the specification of a new fsm, omitting limits that are `null`.
pub(super) fn spec_of(
    plugin: DigestHex,
    config: BTreeMap<String, String>,
    limits: BTreeMap<String, Option<u64>>,
) -> Result<CreateFsm, ApiError> {
    let limits = with_stored_names(limits)?;
    let unset = limits.iter().filter(|(_, value)| value.is_none());
    let unset = unset.map(|(name, _)| (name.clone(), 0)).collect();
    let known = Limits::default().with(&unset);
    known.map_err(|unknown| request::bad_request(format!("limits: {unknown}")))?;
    let limits = limits
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect();
    Ok(CreateFsm {
        plugin,
        config,
        limits,
    })
}

/// Limits under the names that a leader of any release knows.
fn with_stored_names<T>(limits: BTreeMap<String, T>) -> Result<BTreeMap<String, T>, ApiError> {
    Limits::with_stored_names(limits)
        .map_err(|twice| request::bad_request(format!("limits: {twice}")))
}

async fn create(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<FsmInfo>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let new: NewFsm = request::json(&body)?;
    let base = new.index_above;
    check_base(base)?;
    let (service, deadline) = (api.service(), time.deadline());
    let spec = spec_of(new.plugin, new.config, new.limits)?;
    let created = match new.for_restore {
        for_restore if new.replicas.is_some() => {
            let mut options = CreateOptions::default();
            (options.replicas, options.index_above, options.for_restore) =
                (new.replicas, Some(base), for_restore);
            service
                .placement()
                .create_placed(name, spec, options, deadline)
        }
        true => service.create_fsm_for_restore(name, spec, base, deadline),
        false => service.create_fsm(name, spec, base, deadline),
    };
    time.act(created).await.map(Json)
}

async fn list(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<FsmList>, ApiError> {
    let time = api.time(&headers)?;
    let fsms = api.service().list_fsms(caller.clone(), time.deadline());
    let fsms = time.read(fsms).await?.into_iter();
    let fsms = fsms.map(|fsm| redact_config(&caller, fsm)).collect();
    Ok(Json(FsmList { fsms }))
}

/// Blanks the fsm's config values, which may be secret, unless the caller may deploy it.
fn redact_config(caller: &Caller, mut fsm: FsmInfo) -> FsmInfo {
    if !caller.may_deploy(&fsm.name) {
        fsm.config.values_mut().for_each(String::clear);
    }
    fsm
}

/// An fsm, with its exact state if [`FsmState`] cannot express that.
#[derive(Serialize)]
struct ExactFsm {
    #[serde(flatten)]
    fsm: FsmInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    exact_state: Option<&'static str>,
}

async fn show(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<ExactFsm>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time(&headers)?;
    let found = api.service().get_fsm(name.clone(), time.deadline());
    let fsm = redact_config(&caller, time.read(found).await?);
    let may_be_empty = matches!(
        fsm.state,
        FsmState::Waiting | FsmState::Starting | FsmState::Elsewhere
    );
    let awaits_restore = may_be_empty
        && api
            .service()
            .awaits_restore(name, time.deadline())
            .await
            .unwrap_or(false);
    let exact_state = awaits_restore.then_some(AWAITING_RESTORE);
    Ok(Json(ExactFsm { fsm, exact_state }))
}

async fn remove(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
) -> Result<Json<Removed>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let removed = api.service().remove_fsm(name, time.deadline());
    time.act(removed).await.map(Json)
}

/// Body of `POST /v1/fsms/{fsm}/upgrade`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Upgrade {
    /// The new plugin; it must have been uploaded.
    plugin: DigestHex,
    /// Rolls the upgrade back automatically if too many calls fail.
    #[serde(default)]
    probation: Option<Probation>,
    /// Drops the timers whose method the new plugin lacks. Otherwise such timers make the upgrade fail.
    #[serde(default)]
    drop_timers: bool,
}

async fn upgrade(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    name: Name,
    headers: HeaderMap,
    query: Result<Query<ForceParams>, QueryRejection>,
    body: Bytes,
) -> Result<Json<Checked<Upgraded>>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let Upgrade {
        plugin,
        probation,
        drop_timers,
    } = request::json(&body)?;
    let mode = match (is_forced(query)?, probation) {
        (is_forced, None) if drop_timers => UpgradeMode::DroppingTimers { is_forced },
        (_, Some(_)) if drop_timers => {
            return Err(request::bad_request(
                "a rollback cannot bring back dropped timers: omit `probation` or `drop_timers`"
                    .into(),
            ));
        }
        (true, None) => UpgradeMode::Forced,
        (false, None) => UpgradeMode::Rehearsed,
        (false, Some(probation)) => UpgradeMode::Probation(probation),
        (true, Some(_)) => {
            return Err(request::bad_request(
                "probation (automatic rollback after failures) requires a dry run of the upgrade: omit `force`".into(),
            ));
        }
    };
    let upgraded = api
        .service()
        .upgrade_by(caller, name, plugin, mode, time.deadline());
    time.act(upgraded).await.map(Json)
}

async fn set_limits(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<LimitsSet>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let SetLimits { limits } = request::json(&body)?;
    let limits = with_stored_names(limits)?;
    let set = api.service().set_limits(name, limits, time.deadline());
    time.act(set).await.map(Json)
}

async fn skip(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Skipped>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let skip: Skip = request::json(&body)?;
    let skipped = api.service().skip(name, skip, time.deadline());
    time.act(skipped).await.map(Json)
}

async fn trust(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Trusted>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let trusted = api
        .service()
        .trust(name, request::json(&body)?, time.deadline());
    time.act(trusted).await.map(Json)
}

async fn snapshot(
    State(api): State<Api>,
    name: Name,
    headers: HeaderMap,
    query: Result<Query<ForceParams>, QueryRejection>,
    body: Bytes,
) -> Result<Json<Checked<Snapshotted>>, ApiError> {
    let name = request::fsm_name(name)?;
    let time = api.time_or(&headers, ADMIN_TIMEOUT)?;
    let wanted = request::json_or_default::<TakeSnapshot>(&body)?;
    let force = is_forced(query)?;
    let taken = api.service().snapshot(name, wanted, force, time.deadline());
    time.act(taken).await.map(Json)
}
