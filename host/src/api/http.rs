//! HTTP over a [`Service`]: paths, headers, bodies, bounds.

mod access;
mod apply;
mod audit;
mod authority;
mod batch;
mod bodies;
mod caller;
mod clients;
mod conditional;
mod events;
mod fsm;
#[cfg(feature = "fuzzing")]
#[path = "../../../tests/fuzz/entries/http.rs"]
pub mod fuzzing;
mod gate;
mod leader;
mod members;
mod metrics;
mod native;
mod node;
mod openapi;
mod operation;
mod page;
mod parts;
mod plugin;
mod reply;
mod request;
mod serve;
mod snapshots;
mod stream;
mod tenants;
#[cfg(test)]
mod tests;
mod time;

use std::fmt;
use std::future::ready;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Uri};
use axum::middleware;
use axum::routing::get;
use bytes::Bytes;
use coracle_client::Code;
use tokio::sync::watch;

use super::{ApiError, Service};
use crate::metrics::Metrics;
pub(crate) use caller::unauthorized;
use gate::Places;
use operation::Operation;
use request::Time;
pub use serve::serve;

/// Bounds of the HTTP interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HttpLimits {
    /// Bytes of one command or query.
    pub command_bytes: usize,
    /// Bytes of one plugin.
    pub plugin_bytes: usize,
    /// Places for requests in progress, probes apart; without one, the answer is 503 `busy`.
    pub requests: usize,
    /// Open connections; for one more, that whose client is silent for longest ends.
    pub connections: usize,
    /// Time for an apply or a query that names none.
    pub timeout: Duration,
    /// The longest time a request may name.
    pub max_timeout: Duration,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            command_bytes: 1 << 20,
            plugin_bytes: 64 << 20,
            requests: 1024,
            connections: 2048,
            timeout: Duration::from_secs(5),
            max_timeout: Duration::from_secs(600),
        }
    }
}

impl HttpLimits {
    /// Requests that may be in progress. Half of the connections stay free for those whose clients can be
    /// told to go.
    fn places(&self) -> usize {
        self.requests.min(self.connections().div_ceil(2))
    }

    /// Connections that may be open. They take at most half of the files that the process may have open: the
    /// log, the snapshots and the other nodes need some, too.
    fn connections(&self) -> usize {
        static FILES: LazyLock<Option<u64>> = LazyLock::new(serve::allow_files);
        let files = FILES.and_then(|files| usize::try_from(files).ok());
        files.map_or(self.connections, |files| self.connections.min(files / 2))
    }
}

/// Bytes of a JSON body.
const JSON_BYTES: usize = 16 << 10;

/// Bytes of one with the settings of an fsm.
const SETTINGS_BYTES: usize = 64 << 10;

/// Has nginx pass an answer on as it comes.
const UNBUFFERED: (&str, &str) = ("x-accel-buffering", "no");

/// Places for plugins that are taken in; each is in memory. No tenant has them all.
const MAX_UPLOADS: usize = 4;

/// Places for snapshots that are fetched. The disk keeps the file of each until its last byte is taken, also when a newer
/// snapshot has replaced it.
const MAX_DOWNLOADS: usize = 64;

/// What every handler has.
type Api = Arc<Shared>;

struct Shared {
    service: Arc<dyn Service>,
    limits: watch::Receiver<HttpLimits>,
    metrics: Arc<Metrics>,
    places: Arc<Places>,
    uploads: Arc<Places>,
    parts: Arc<parts::Parts>,
    downloads: Arc<Places>,
    denials: audit::Denials,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api")
            .field("limits", &self.limits())
            .finish_non_exhaustive()
    }
}

impl Shared {
    fn limits(&self) -> HttpLimits {
        *self.limits.borrow()
    }

    fn service(&self) -> Arc<dyn Service> {
        Arc::clone(&self.service)
    }

    /// The time that a request gives, or the usual time for what changes and reads fsms.
    fn time(&self, headers: &HeaderMap) -> Result<Time, ApiError> {
        self.time_or(headers, self.limits().timeout)
    }

    /// The time that a request gives, or `default`.
    fn time_or(&self, headers: &HeaderMap, default: Duration) -> Result<Time, ApiError> {
        request::time_limit(headers, &self.limits(), default).map(Time)
    }
}

/// Where the description of all operations is.
const DESCRIPTION: &str = "/openapi.json";

fn operations() -> Vec<Operation> {
    let parts = [
        fsm::operations(),
        snapshots::operations(),
        plugin::operations(),
        members::operations(),
        access::operations(),
        authority::operations(),
        tenants::operations(),
        time::operations(),
        leader::operations(),
        node::operations(),
    ];
    parts.into_iter().flatten().collect()
}

/// Everything that a node serves on its port for clients.
#[derive(Debug, Clone)]
pub struct Routes {
    router: Router,
    api: Api,
}

/// All paths. The limits may change while it serves.
pub(crate) fn router(
    service: Arc<dyn Service>,
    limits: watch::Receiver<HttpLimits>,
    metrics: Arc<Metrics>,
) -> Routes {
    let api = Arc::new(Shared {
        service,
        limits,
        metrics: Arc::clone(&metrics),
        places: Arc::default(),
        uploads: Arc::default(),
        parts: Arc::default(),
        downloads: Arc::default(),
        denials: audit::Denials::default(),
    });
    let operations = operations();
    let described = Bytes::from(openapi::describe(&operations).to_string());
    let describe = move || ready(([(CONTENT_TYPE, "application/json")], described.clone()));
    let mut all = Router::new().route(DESCRIPTION, get(describe));
    let mut paths = vec![DESCRIPTION];
    for operation in operations {
        paths.push(operation.path);
        let state = (api.clone(), operation.entrance);
        let admit = middleware::from_fn_with_state(state, gate::admit);
        let handler = match operation.admits_itself {
            true => operation.handler,
            false => operation.handler.layer(admit),
        };
        all = all.route(operation.path, handler);
    }
    paths.dedup();
    let unknown = move |asked: Request| {
        let error = unknown_path(asked.uri(), &paths);
        request::refuse(asked, error)
    };
    let router = all
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown)
        .layer(middleware::from_fn(page::refuse))
        .layer(middleware::from_fn_with_state(metrics, metrics::measure))
        .layer(DefaultBodyLimit::disable())
        .with_state(api.clone());
    Routes { router, api }
}

/// Names the paths that begin like the one that was asked for, or all.
fn unknown_path(uri: &Uri, paths: &[&str]) -> ApiError {
    let near = |path: &&&str| {
        let mut parts = path.split('/').zip(uri.path().split('/'));
        parts.by_ref().take(3).all(|(there, asked)| there == asked)
    };
    let mut hint: Vec<&str> = paths.iter().filter(near).copied().collect();
    if hint.is_empty() {
        hint = paths.to_vec();
    }
    let detail = format!("there is no path {}", uri.path());
    ApiError::new(Code::NotFound, detail).with_hint(format!("paths: {}", hint.join(", ")))
}

async fn wrong_method(asked: Request) -> ApiError {
    let detail = format!("{} does not take {}", asked.uri().path(), asked.method());
    request::refuse(asked, ApiError::new(Code::MethodNotAllowed, detail)).await
}
