//! The HTTP API: routes requests to a [`Service`], and enforces limits on their headers and bodies.

mod access;
mod apply;
mod audit;
mod authority;
mod backups;
mod batch;
mod bodies;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Uri};
use axum::routing::get;
use axum::{Router, middleware};
use bytes::Bytes;
use coracle_client::Code;
use tokio::sync::watch::Receiver;

use self::operation::Operation;
use crate::api::admission::{Admission, RequestTimeout};
use crate::api::{ApiError, Service};
use crate::metrics::Metrics;

mod call;
mod cluster_operations;
mod conditional;
mod cors;
mod direct;
mod events;
mod failed_work;
mod former;
mod fsm;
mod fsm_openapi;
#[cfg(feature = "fuzzing")]
#[path = "../../../../../tests/fuzz/entries/http.rs"]
pub mod fuzzing;
mod gate;
mod half_closed;
mod history;
mod inspection;
mod leader;
mod links;
mod members;
mod methods;
mod metrics;

mod node;
mod observe;
mod openapi;
mod operation;
mod page;
mod parts;
mod pause;
mod placement;
mod plugin;
mod queries;
mod query;
mod recovery;
mod reply;
mod request;
mod serve;
mod snapshots;
mod stream;
mod tenants;
#[cfg(test)]
mod tests;
mod time;
#[doc(hidden)]
pub mod ui;
mod waiting;
mod watch;

pub use super::admission::HttpLimits;
pub use serve::serve;

/// The size limit of a JSON body that contains an fsm's settings.
const SETTINGS_BYTES: usize = 64 << 10;

/// The header that disables response buffering in nginx.
const UNBUFFERED: (&str, &str) = ("x-accel-buffering", "no");

/// The state shared by all handlers.
type Api = Arc<Shared>;

#[derive(Debug)]
struct Shared {
    admission: Admission,
    parts: Arc<parts::Parts>,
    sessions: Arc<ui::sessions::Sessions>,
}

impl Shared {
    fn limits(&self) -> HttpLimits {
        self.admission.limits()
    }

    fn service(&self) -> Arc<dyn Service> {
        self.admission.service()
    }

    /// Returns the request's timeout, or the default for commands and queries.
    fn time(&self, headers: &HeaderMap) -> Result<RequestTimeout, ApiError> {
        self.time_or(headers, self.limits().timeout)
    }

    /// Returns the request's timeout, or `default`.
    fn time_or(&self, headers: &HeaderMap, default: Duration) -> Result<RequestTimeout, ApiError> {
        request::time_limit(headers, &self.limits(), default).map(RequestTimeout)
    }
}

/// The path of the OpenAPI document.
const DESCRIPTION: &str = "/openapi.json";

fn operations() -> Vec<Operation> {
    let parts = [
        fsm::operations(),
        pause::operations(),
        history::operations(),
        methods::operations(),
        inspection::operations(),
        failed_work::operations(),
        links::operations(),
        snapshots::operations(),
        cluster_operations::operations(),
        plugin::operations(),
        backups::operations(),
        members::operations(),
        placement::operations(),
        access::operations(),
        authority::operations(),
        tenants::operations(),
        time::operations(),
        recovery::operations(),
        leader::operations(),
        node::operations(),
        observe::operations(),
        ui::operations(),
    ];
    let today: Vec<_> = parts.into_iter().flatten().collect();
    let former: Vec<_> = today.iter().filter_map(former::operation).collect();
    today.into_iter().chain(former).collect()
}

/// Everything that a node serves on its port for clients.
#[derive(Debug, Clone)]
pub struct Routes {
    router: Router,
    api: Api,
}

/// Builds all routes. `limits` may change at run time.
pub(crate) fn router(
    service: Arc<dyn Service>,
    limits: Receiver<HttpLimits>,
    metrics: Arc<Metrics>,
) -> Routes {
    let api = Arc::new(Shared {
        admission: Admission::new(service, limits, Arc::clone(&metrics)),
        parts: Arc::default(),
        sessions: Arc::default(),
    });
    let operations = operations();
    let described = Bytes::from(openapi::describe(&operations).to_string());
    let describe = move || ready(([(CONTENT_TYPE, "application/json")], described.clone()));
    let mut all = ui::files::routes().route(DESCRIPTION, get(describe));
    let mut paths = vec![DESCRIPTION];
    for operation in operations {
        paths.extend(operation.successor.is_none().then_some(operation.path));
        let state = (api.clone(), operation.policy);
        let admit = middleware::from_fn_with_state(state, gate::admit);
        let handler = match operation.admits_itself {
            true => operation.handler,
            false => operation.handler.layer(admit),
        };
        all = all.route(operation.path, handler);
    }
    paths.dedup();
    let unknown = move |incoming: Request| {
        let error = unknown_path(incoming.uri(), &paths);
        request::refuse(incoming, error)
    };
    let router = all
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown)
        .layer(middleware::from_fn_with_state(
            Arc::clone(&api.sessions),
            ui::recognize,
        ))
        .layer(middleware::from_fn_with_state(api.clone(), page::refuse))
        .layer(middleware::from_fn_with_state(api.clone(), cors::allow))
        .layer(middleware::from_fn_with_state(metrics, metrics::measure))
        .layer(DefaultBodyLimit::disable())
        .with_state(api.clone());
    Routes { router, api }
}

/// Returns a 404 error that lists the paths with the same prefix, or else all paths.
fn unknown_path(uri: &Uri, paths: &[&str]) -> ApiError {
    let near = |path: &&&str| {
        let mut parts = path.split('/').zip(uri.path().split('/'));
        parts
            .by_ref()
            .take(3)
            .all(|(there, incoming)| there == incoming)
    };
    let mut hint: Vec<&str> = paths.iter().filter(near).copied().collect();
    if hint.is_empty() {
        hint = paths.to_vec();
    }
    let detail = format!("there is no path {}", uri.path());
    ApiError::new(Code::NotFound, detail).with_hint(format!("paths: {}", hint.join(", ")))
}

async fn wrong_method(incoming: Request) -> ApiError {
    let detail = format!(
        "{} does not support the method {}",
        incoming.uri().path(),
        incoming.method()
    );
    request::refuse(incoming, ApiError::new(Code::MethodNotAllowed, detail)).await
}
