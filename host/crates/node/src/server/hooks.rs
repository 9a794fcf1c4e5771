//! Makes one delivery attempt to a hook (docs/operators/hooks.md). Only the outbox relay retries, because it must know
//! what may have arrived.
//!
//! A *hook* is a webhook: an HTTP endpoint to which an fsm sends messages. An *outbox relay* runs on an fsm's leader
//! and delivers the messages that the fsm has queued.

mod connection;
mod early_response;
mod error;
mod guard;
mod network;
mod payload;
mod pool;
mod resolver;
mod slots;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use coracle_driver::directory::{DirectoryState, Hook};
use coracle_driver::links::{Attempt, Queued};
use coracle_proto::GroupId;
use rustix::process::{Resource, getrlimit};

use self::connection::Connector;
pub(crate) use self::connection::RESPONSE_TIMEOUT;
use self::error::DeliveryError;
use self::guard::AddressGuard;
use self::network::{Network, SystemNetwork};
use self::payload::Payload;
use self::pool::Pool;
use self::slots::KeyedSemaphore;

/// The maximum number of hook requests in flight per node.
const MAX_HOOK_REQUESTS: usize = 1024;

/// Limits requests to one per this many allowed file descriptors, so that unresponsive servers cannot starve the log.
const FILES_PER_REQUEST: u64 = 8;

/// A tenant's request limit is the node's limit divided by this.
const TENANT_SHARES: usize = 8;

/// A server's request limit is the tenant's limit divided by this.
const SERVER_SHARES: usize = 4;

/// The limit on idle connections is the node's request limit divided by this.
const REQUESTS_PER_IDLE: usize = 4;

/// Sends the requests of all hooks whose fsms this node leads.
#[derive(Debug)]
pub(crate) struct Hooks {
    guard: AddressGuard,
    connector: Connector,
    pool: Arc<Pool>,
    by_server: KeyedSemaphore,
    by_tenant: KeyedSemaphore,
    by_node: KeyedSemaphore,
}

impl Hooks {
    /// Creates the hook client. `listeners` are this node's bound addresses, which may differ from its advertised ones.
    pub(crate) fn new(listeners: Vec<SocketAddr>) -> Self {
        let files = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        let requests = (files / FILES_PER_REQUEST).min(MAX_HOOK_REQUESTS as u64);
        Self::with_network(Arc::new(SystemNetwork), listeners, requests as usize)
    }

    fn with_network(
        network: Arc<dyn Network>,
        listeners: Vec<SocketAddr>,
        requests: usize,
    ) -> Self {
        let of_tenant = requests.div_ceil(TENANT_SHARES);
        Self {
            guard: AddressGuard::new(Arc::clone(&network), listeners),
            connector: Connector::new(network),
            pool: Pool::new(requests / REQUESTS_PER_IDLE),
            by_server: KeyedSemaphore::new(
                of_tenant.div_ceil(SERVER_SHARES),
                "requests to this server",
            ),
            by_tenant: KeyedSemaphore::new(of_tenant, "requests of this tenant"),
            by_node: KeyedSemaphore::new(requests, "requests of this node"),
        }
    }

    /// Sends a message to a link's hook, at most once. Every step has a timeout.
    ///
    /// `latest` is called just before sending. It returns the current directory, because the earlier steps can take a
    /// minute.
    pub(crate) async fn request(
        &self,
        directory: &DirectoryState,
        sender: GroupId,
        link: &str,
        message: &Queued,
        latest: impl FnOnce() -> Arc<DirectoryState>,
    ) -> Attempt {
        let found = directory.link(sender, link);
        let Some((tenant, Some(hook))) = found.map(|link| (&link.tenant, &link.hook)) else {
            return Attempt::NotSent(format!("link {link} leads to no hook"));
        };
        let is_current = move || {
            let latest = latest();
            latest.link(sender, link) == found
                && latest.hook_hosts(tenant) == directory.hook_hosts(tenant)
        };
        let tried = self
            .send(directory, tenant, hook, message, is_current)
            .await;
        tried.unwrap_or_else(|error| error.attempt(&hook.url))
    }

    async fn send(
        &self,
        directory: &DirectoryState,
        tenant: &str,
        hook: &Hook,
        message: &Queued,
        is_current: impl FnOnce() -> bool,
    ) -> Result<Attempt, DeliveryError> {
        let payload = Payload::parse(message)?;
        let addresses = self.guard.addresses(directory, tenant, &hook.url).await?;
        let server = format!("{tenant} {}", hook.url);
        // Acquire the narrowest limit first, so that requests queued for a dead server hold no shared slot.
        let _slots = (
            self.by_server.take(&server).await?,
            self.by_tenant.take(tenant).await?,
            self.by_node.take("").await?,
        );
        let mut connection = match self.pool.take(&server, &addresses) {
            Some(connection) => connection,
            // Box the handshake, which would add kilobytes to the future of every waiting request.
            None => Box::pin(self.connector.connect(&hook.url, &addresses)).await?,
        };
        if !is_current() {
            return Err(DeliveryError::Changed);
        }
        let request = payload.request(hook, SystemTime::now())?;
        let response = connection.exchange(request).await?;
        if connection.becomes_ready().await {
            self.pool.put(server, connection);
        }
        Ok(response)
    }
}
