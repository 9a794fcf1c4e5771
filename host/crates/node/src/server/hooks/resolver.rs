//! Resolves names with bounded concurrency. Attempts share a lookup that is in flight or has just succeeded.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::error::DeliveryError;
use super::network::Network;
use super::slots::KeyedSemaphore;

/// The maximum number of concurrent lookups per node. Each occupies a thread of the blocking pool, which also reads
/// files.
const MAX_HOOK_LOOKUPS: usize = 64;

/// The maximum number of concurrent lookups per tenant.
pub(super) const MAX_TENANT_LOOKUPS: usize = 8;

/// The timeout of a lookup. It exceeds the five seconds after which the system tries its second name server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a result is reused. A lookup can take several queries, because the system tries each search domain.
const CACHE_TIME: Duration = Duration::from_secs(1);

/// The maximum number of cached results.
const MAX_CACHED: usize = 4096;

/// A tenant and a name.
type Key = (String, String);

/// The result of a lookup. The channel closes without one if the lookup has got no slot.
type Lookup = watch::Receiver<Option<Result<Vec<IpAddr>, String>>>;

#[derive(Debug)]
pub(super) struct Resolver {
    network: Arc<dyn Network>,
    running: Mutex<HashMap<Key, Lookup>>,
    by_tenant: KeyedSemaphore,
    by_node: KeyedSemaphore,
}

impl Resolver {
    pub(super) fn new(network: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self {
            network,
            running: Mutex::default(),
            by_tenant: KeyedSemaphore::new(MAX_TENANT_LOOKUPS, "lookups of this tenant"),
            by_node: KeyedSemaphore::new(MAX_HOOK_LOOKUPS, "lookups of this node"),
        })
    }

    pub(super) async fn resolve(
        self: &Arc<Self>,
        tenant: &str,
        name: &str,
    ) -> Result<Vec<IpAddr>, DeliveryError> {
        let name = name.to_owned();
        let mut lookup = self.lookup((tenant.to_owned(), name.clone()));
        let ended = timeout(LOOKUP_TIMEOUT, lookup.wait_for(Option::is_some)).await;
        match ended.ok().and_then(|result| result.ok()?.clone()) {
            Some(found) => found.map_err(|reason| DeliveryError::Unresolved { name, reason }),
            None => Err(DeliveryError::SlowLookup(name)),
        }
    }

    /// Starts or joins a lookup. A separate task holds the slots, because the thread stays busy even if the caller
    /// times out.
    fn lookup(self: &Arc<Self>, key: Key) -> Lookup {
        let mut running = self.running();
        let lookup = running.entry(key).or_insert_with_key(|key| {
            let (this, key) = (Arc::clone(self), key.clone());
            let (result, lookup) = watch::channel(None);
            tokio::spawn(async move {
                let found = this.run(&key).await;
                if matches!(found, Some(Ok(_))) && this.running().len() <= MAX_CACHED {
                    result.send_replace(found.clone());
                    sleep(CACHE_TIME).await;
                }
                this.running().remove(&key);
                result.send_replace(found);
            });
            lookup
        });
        lookup.clone()
    }

    async fn run(&self, (tenant, name): &Key) -> Option<Result<Vec<IpAddr>, String>> {
        let _of_tenant = self.by_tenant.take(tenant).await.ok()?;
        let _of_node = self.by_node.take("").await.ok()?;
        let found = self.network.resolve(name).await;
        Some(found.map_err(|error| error.to_string()))
    }

    #[cfg(test)]
    pub(super) fn clear(&self) {
        self.running().clear();
    }

    fn running(&self) -> MutexGuard<'_, HashMap<Key, Lookup>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
