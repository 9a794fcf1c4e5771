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
    kept: Mutex<Client<Connector, Body>>,
}

impl Pool {
    pub(super) fn new(connector: Connector) -> Self {
        let kept = Mutex::new(keeping(&connector, MAX_IDLE_PER_ENDPOINT));
        Self { connector, kept }
    }

    pub(super) fn request(&self, request: Request<Body>) -> ResponseFuture {
        self.kept().request(request)
    }

    /// Sends a request on a new connection. Use this if the request cannot be retried after a pooled connection fails.
    pub(super) fn request_anew(&self, request: Request<Body>) -> ResponseFuture {
        keeping(&self.connector, 0).request(request)
    }

    /// Closes all idle connections. After one connection fails, the others may be dead too, and each would waste an
    /// attempt.
    pub(super) fn drop_idle(&self) {
        *self.kept() = keeping(&self.connector, MAX_IDLE_PER_ENDPOINT);
    }

    fn kept(&self) -> MutexGuard<'_, Client<Connector, Body>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn keeping(connector: &Connector, most: usize) -> Client<Connector, Body> {
    Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_max_idle_per_host(most)
        .build(connector.clone())
}
