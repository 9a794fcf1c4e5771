//! A node's status, probes, metrics, events and settings. These routes need no request slot, so they work under
//! overload.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::{
    Check, ClusterVersionInfo, ConfigChange, ConfigChanged, ConfigView, Health, Probe, Releases,
    StatusReport, Version, header,
};
use coracle_driver::directory::Role;

use super::operation::{
    ADMIN, CLUSTER_ADMIN, MONITOR, NO_TOKEN, Operation, READ, get, patch, post,
};
use super::{Api, events, metrics, request};
use crate::api::{ApiError, Caller};
use crate::metrics::MEDIA_TYPE;

pub(super) fn operations() -> Vec<Operation> {
    let all = [
        get(
            MONITOR,
            "/v1/status",
            status,
            "getStatus",
            "Returns the cluster's status, as seen by the responding node.",
        )
        .json_response::<StatusReport>(),
        get(
            MONITOR,
            "/v1/health",
            health,
            "getHealth",
            "Reports the cluster's problems, and how many more node failures it can tolerate.",
        )
        .json_response::<Health>(),
        get(
            MONITOR,
            "/v1/version",
            version,
            "getVersion",
            "Returns the version of the responding node.",
        )
        .json_response::<Version>(),
        get(
            MONITOR,
            "/v1/releases",
            releases,
            "getReleases",
            "Returns each node's release and the enabled features.",
        )
        .json_response::<Releases>(),
        get(
            READ,
            "/v1/config",
            config,
            "getConfig",
            "Returns the settings of the responding node.",
        )
        .json_response::<ConfigView>(),
        patch(
            ADMIN,
            "/v1/config",
            change_config,
            "changeConfig",
            "Changes settings at run time.",
        )
        .json_body::<ConfigChange>()
        .json_response::<ConfigChanged>(),
        get(
            READ,
            "/v1/events",
            events::follow,
            "followEvents",
            "Streams the operational events of the responding node.",
        )
        .query_params::<events::EventParams>()
        .headers(&[header::LAST_EVENT_ID])
        .text_response("text/event-stream"),
        get(
            MONITOR,
            "/metrics",
            metrics::scrape,
            "getMetrics",
            "Returns metrics for Prometheus.",
        )
        .text_response(MEDIA_TYPE),
        get(
            NO_TOKEN,
            "/livez",
            live,
            "isAlive",
            "Liveness probe: checks whether the process is working.",
        )
        .json_response::<Probe>(),
        get(
            NO_TOKEN,
            "/readyz",
            ready,
            "isReady",
            "Readiness probe: checks whether the node should receive requests.",
        )
        .json_response::<Probe>(),
    ];
    let use_feature = post(
        CLUSTER_ADMIN,
        "/v1/features/{feature}",
        use_feature,
        "useFeature",
        "Enables a cluster feature permanently.",
    );
    let all = all.map(Operation::open).into_iter();
    all.chain([use_feature.json_response::<Releases>()])
        .chain(cluster_version_operations())
        .collect()
}

fn cluster_version_operations() -> [Operation; 3] {
    let all = [
        get(
            MONITOR,
            "/v1/cluster-version",
            cluster_version,
            "getClusterVersion",
            "Returns the cluster version, and what the adoption of the newest one waits for.",
        ),
        post(
            CLUSTER_ADMIN,
            "/v1/cluster-version/adopt",
            adopt_version,
            "adoptClusterVersion",
            "Adopts the newest cluster version permanently.",
        ),
        post(
            CLUSTER_ADMIN,
            "/v1/cluster-version/delay",
            delay_version,
            "delayClusterVersion",
            "Keeps the cluster from adopting the newest version by itself.",
        ),
    ];
    all.map(Operation::json_response::<ClusterVersionInfo>)
}

async fn cluster_version(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<ClusterVersionInfo>, ApiError> {
    let time = api.time(&headers)?;
    time.read(api.service().cluster_version(time.deadline()))
        .await
        .map(Json)
}

async fn adopt_version(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<ClusterVersionInfo>, ApiError> {
    let time = api.time(&headers)?;
    time.act(api.service().adopt_version(time.deadline()))
        .await
        .map(Json)
}

async fn delay_version(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Json<ClusterVersionInfo>, ApiError> {
    let time = api.time(&headers)?;
    time.act(api.service().delay_version(time.deadline()))
        .await
        .map(Json)
}

async fn status(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<StatusReport>, ApiError> {
    let time = api.time(&headers)?;
    let mut status = time.read(api.service().status()).await?;
    if caller.access.role < Role::Read {
        // The reason may quote the fsm's state.
        for fsm in &mut status.unexportable {
            fsm.reason = "viewing the reason requires the role read".into();
        }
    }
    Ok(Json(status))
}

async fn health(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Health>, ApiError> {
    let time = api.time(&headers)?;
    time.read(api.service().health(time.deadline()))
        .await
        .map(Json)
}

async fn version(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Version>, ApiError> {
    let time = api.time(&headers)?;
    time.read(api.service().version()).await.map(Json)
}

async fn releases(State(api): State<Api>, headers: HeaderMap) -> Result<Json<Releases>, ApiError> {
    let time = api.time(&headers)?;
    time.read(api.service().releases()).await.map(Json)
}

async fn use_feature(
    State(api): State<Api>,
    name: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> Result<Json<Releases>, ApiError> {
    let Path(name) = name.map_err(|error| request::bad_request(error.to_string()))?;
    let time = api.time(&headers)?;
    let used = api.service().use_feature(name, time.deadline());
    time.act(used).await.map(Json)
}

async fn config(State(api): State<Api>, headers: HeaderMap) -> Result<Json<ConfigView>, ApiError> {
    let time = api.time(&headers)?;
    time.read(api.service().config()).await.map(Json)
}

async fn change_config(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<ConfigChanged>, ApiError> {
    let time = api.time(&headers)?;
    let change: ConfigChange = request::json(&body)?;
    let changed = api.service().set_config(change, time.deadline());
    time.act(changed).await.map(Json)
}

async fn live(State(api): State<Api>) -> (StatusCode, Json<Probe>) {
    probe(api.service().live())
}

async fn ready(State(api): State<Api>) -> (StatusCode, Json<Probe>) {
    probe(api.service().ready())
}

fn probe(checks: Vec<Check>) -> (StatusCode, Json<Probe>) {
    let ok = checks.iter().all(|check| check.ok);
    let status = match ok {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, Json(Probe { ok, checks }))
}
