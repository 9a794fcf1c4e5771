//! The HTTP connection pool. Allows for firewalls that silently drop idle connections.

use std::sync::{Mutex, MutexGuard, PoisonError};

use http::Request;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::IDLE_TIMEOUT;
use super::body::Body;

/// Idle connections kept per endpoint; enough for the largest benchmark.
const MAX_IDLE_PER_ENDPOINT: usize = 1024;

type Connector = HttpsConnector<HttpConnector>;

#[derive(Debug)]
pub(super) struct Pool {
    connector: Connector,
    pooled: Mutex<Client<Connector, Body>>,
}

impl Pool {
    pub(super) fn new(connector: Connector) -> Self {
        let pooled = Mutex::new(build_client(&connector, MAX_IDLE_PER_ENDPOINT));
        Self { connector, pooled }
    }

    pub(super) fn request(&self, request: Request<Body>) -> ResponseFuture {
        self.pooled().request(request)
    }

    /// Sends a request on a new connection. Use this if the request cannot be retried after a pooled connection fails.
    pub(super) fn request_unpooled(&self, request: Request<Body>) -> ResponseFuture {
        build_client(&self.connector, 0).request(request)
    }

    /// Closes all idle connections. After one connection fails, the others may be dead too, and each would waste an
    /// attempt.
    pub(super) fn drop_idle(&self) {
        *self.pooled() = build_client(&self.connector, MAX_IDLE_PER_ENDPOINT);
    }

    fn pooled(&self) -> MutexGuard<'_, Client<Connector, Body>> {
        self.pooled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn build_client(connector: &Connector, max_idle: usize) -> Client<Connector, Body> {
    Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_max_idle_per_host(max_idle)
        .build(connector.clone())
}
