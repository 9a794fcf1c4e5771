//! Per-tenant rate limits and weighted fair sharing for commands and queries on one node.
//!
//! A rate quota is a token bucket that holds ten seconds' worth. With 100 commands per second, an idle tenant may send
//! 1000 at once, and then 100 per second. A command's cost is known only afterwards, so work is admitted while any
//! token is left.
//!
//! Busy processors and a busy log are shared by weight. A tenant that exceeds its share waits until the resource is no
//! longer busy, but may start work once per second regardless. No capacity is wasted, and no tenant starves.
//!
//! Each node counts its own costs: the commands that its replicas apply, and the queries that it answers.
//!
//! *Fuel* is a deterministic measure of the instructions that a plugin executes.

mod account;
mod bucket;
#[cfg(test)]
mod tests;
mod write_window;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coracle_proto::{GroupId, Instant};

use self::account::Account;
pub use self::bucket::BURST_SECONDS;
use self::write_window::WritesInFlight;
pub use self::write_window::{LARGE_WRITE_BYTES, WriteTicket};
use crate::directory::{DirectoryState, Quota, Refusal, tenant_of};

/// The write backlog at which the log counts as busy. Writing it takes a few tens of milliseconds.
pub const BUSY_LOG_BYTES: usize = 2 << 20;

/// The maximum wait for a share. The client may have given up long before.
pub const MAX_WAIT: Duration = Duration::from_secs(10);

/// The interval at which waiting work is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The factor by which a tenant may exceed its share without having to wait.
const TOLERANCE: f64 = 1.1;

/// A resource that tenants share by weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resource {
    /// Measured in fuel.
    Processors,
    /// Measured in bytes of commands.
    Log,
}

impl Resource {
    /// Returns the usage per second below which a tenant is ignored when computing shares.
    fn threshold(self) -> f64 {
        match self {
            Self::Processors => 1e6,
            Self::Log => 64e3,
        }
    }
}

/// How busy the node is.
#[derive(Debug, Clone, Copy, Default)]
pub struct Load {
    /// Whether no processor is free for another guest.
    pub processors_busy: bool,
    /// Bytes that wait to be written to the log.
    pub log_backlog: usize,
}

/// A batch of commands or queries for one fsm, admitted together.
#[derive(Debug, Clone, Copy)]
pub struct Work {
    /// The group of the fsm.
    pub group: GroupId,
    /// The number of requests charged to the tenant's quota.
    pub count: usize,
    /// The bytes that the commands add to the log, or `None` for queries.
    pub log_bytes: Option<usize>,
}

/// Work that has passed its tenant's quotas, but may have to wait for its share.
#[derive(Debug)]
pub struct Claim {
    work: Work,
    deadline: Instant,
}

/// The result of polling a [`Claim`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The work begins.
    Begin,
    /// Ask again after this time.
    Wait(Duration),
    /// The claim has timed out, and the node is still busy.
    Busy,
}

/// The error returned when a tenant's token bucket is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Throttled {
    /// The tenant's name.
    pub tenant: String,
    /// The exhausted quota.
    pub quota: Quota,
    /// The tenant's recent usage per second.
    pub average: u64,
    /// The allowed usage per second.
    pub rate: u64,
    /// The suggested delay before a retry.
    pub retry_seconds: u64,
}

/// What a tenant has used since this process started.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    /// The number of commands and queries.
    pub commands: u64,
    /// The fuel consumed.
    pub fuel: u64,
    /// Requests that were refused because a bucket was empty.
    pub throttled: u64,
}

/// Tracks and limits the tenants' usage of one node.
///
/// Work is first [claimed](Self::claim), then [polled](Self::poll) until it begins, and [charged](Self::charge) when it
/// is done.
#[derive(Debug, Default)]
pub struct Shares {
    /// The cached tenant of each group, which never changes.
    owners: BTreeMap<GroupId, Arc<str>>,
    accounts: BTreeMap<Arc<str>, Account>,
    /// The number of open connections of each connected tenant.
    connections: BTreeMap<String, u64>,
    in_flight: WritesInFlight,
}

impl Shares {
    /// Returns true if work for `group` needs a claim. Group 0 and clusters without tenants are exempt.
    pub fn apply_to(directory: &DirectoryState, group: GroupId) -> bool {
        group != GroupId::SYSTEM && !directory.tenants.is_empty()
    }

    /// Admits work that may wait up to `timeout` for its share.
    ///
    /// # Errors
    /// Fails if one of the tenant's buckets is empty.
    pub fn claim(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        work: Work,
        timeout: Duration,
    ) -> Result<Claim, Throttled> {
        if let Some(tenant) = self.owner(directory, work.group) {
            self.check(now, directory, &tenant)?;
            let account = self.account(now, directory, &tenant);
            account.reserve(work.count as u64);
        }
        let deadline = now + timeout.min(MAX_WAIT);
        Ok(Claim { work, deadline })
    }

    /// Decides whether the claimed work may begin now.
    pub fn poll(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        claim: &Claim,
        load: Load,
    ) -> Verdict {
        let Some(tenant) = self.owner(directory, claim.work.group) else {
            return Verdict::Begin;
        };
        let log_bytes = claim.work.log_bytes;
        let log_busy = log_bytes.is_some() && load.log_backlog >= BUSY_LOG_BYTES;
        // Write windows keep the backlog short, so competing bulk writers also make the log count as busy.
        let is_large = log_bytes >= Some(LARGE_WRITE_BYTES);
        let log_busy = log_busy || (is_large && self.in_flight.has_others(now, &tenant));
        let mut exceeds_share = |resource| self.exceeds_share(now, directory, &tenant, resource);
        let must_yield = (load.processors_busy && exceeds_share(Resource::Processors))
            || (log_busy && exceeds_share(Resource::Log));
        let account = self.account(now, directory, &tenant);
        if must_yield && !account.take_turn(now) {
            return match now + POLL_INTERVAL >= claim.deadline {
                true => Verdict::Busy,
                false => Verdict::Wait(POLL_INTERVAL),
            };
        }
        account.record_use(Resource::Log, log_bytes.unwrap_or(0) as u64);
        Verdict::Begin
    }

    /// Charges completed commands or queries, and their fuel, to a group's tenant.
    pub fn charge(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        group: GroupId,
        (commands, fuel): (u64, u64),
    ) {
        if let Some(tenant) = self.owner(directory, group) {
            self.account(now, directory, &tenant).charge(commands, fuel);
        }
    }

    /// Checks a tenant's rate quotas without consuming tokens.
    ///
    /// # Errors
    /// Fails if one of the tenant's buckets is empty.
    pub fn check(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        tenant: &str,
    ) -> Result<(), Throttled> {
        match directory.tenants.get(tenant) {
            Some(quotas) => self.account(now, directory, tenant).check(tenant, quotas),
            None => Ok(()),
        }
    }

    /// Returns true if a group's tenant has tokens left. Meant for background work, so it counts no refusal.
    pub fn has_tokens(&mut self, now: Instant, directory: &DirectoryState, group: GroupId) -> bool {
        self.owner(directory, group).is_none_or(|tenant| {
            let account = self.account(now, directory, &tenant);
            let quotas = directory.tenants.get(&*tenant);
            quotas.is_none_or(|quotas| account.excess(&tenant, quotas).is_none())
        })
    }

    /// Returns a tenant's usage per second, and its number of connections.
    pub fn usage(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        tenant: &str,
    ) -> [(Quota, u64); 3] {
        let [commands, fuel] = self.account(now, directory, tenant).averages();
        let connections = self.connections.get(tenant).copied().unwrap_or_default();
        [commands, fuel, (Quota::Connections, connections)]
    }

    /// Counts a new connection of a tenant.
    ///
    /// # Errors
    /// Fails if the tenant has reached its connection quota.
    pub fn connect(&mut self, directory: &DirectoryState, tenant: &str) -> Result<(), Refusal> {
        let used = self.connections.get(tenant).copied().unwrap_or_default();
        match quota(directory, tenant, Quota::Connections) {
            Some(most) if used >= most => Err(Refusal::OverQuota {
                tenant: tenant.to_owned(),
                quota: Quota::Connections,
                used,
                more: 1,
                most,
            }),
            _ => {
                self.connections.insert(tenant.to_owned(), used + 1);
                Ok(())
            }
        }
    }

    /// Records that a tenant's connection has closed.
    pub fn disconnect(&mut self, tenant: &str) {
        if let Some(count) = self.connections.get_mut(tenant) {
            *count -= 1;
            if *count == 0 {
                self.connections.remove(tenant);
            }
        }
    }

    /// Forgets a group that was removed from this node. Its tenant's buckets are not refilled.
    pub fn forget(&mut self, group: GroupId) {
        self.owners.remove(&group);
        let has_fsm = |tenant: &Arc<str>| self.owners.values().any(|owner| owner == tenant);
        self.accounts
            .retain(|tenant, account| !account.is_idle() || has_fsm(tenant));
    }

    /// Forgets a removed tenant, so that a later tenant of the same name starts afresh.
    pub fn forget_tenant(&mut self, tenant: &str) {
        self.accounts.remove(tenant);
        // A replica of the tenant's last fsm may still be running here.
        self.owners.retain(|_, owner| **owner != *tenant);
    }

    /// What the tenants have used, in the order of their names.
    pub fn totals(&self) -> impl Iterator<Item = (&str, Totals)> {
        let accounts = self.accounts.iter();
        accounts.map(|(tenant, account)| (&**tenant, account.totals()))
    }

    fn owner(&mut self, directory: &DirectoryState, group: GroupId) -> Option<Arc<str>> {
        if let Some(owner) = self.owners.get(&group) {
            return Some(Arc::clone(owner));
        }
        let (name, _) = directory.fsm_of(group)?;
        let owner: Arc<str> = tenant_of(name).into();
        self.owners.insert(group, Arc::clone(&owner));
        Some(owner)
    }

    /// Returns true if a tenant's recent usage of `resource` exceeds its weighted share.
    fn exceeds_share(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        tenant: &str,
        resource: Resource,
    ) -> bool {
        let (mut own, mut all, mut weights) = (0.0, 0.0, 0.0);
        for (name, account) in &mut self.accounts {
            account.advance(now, directory.tenants.get(&**name));
            let used = account.recent(resource);
            if used >= resource.threshold() {
                let weight = weight(directory, name) as f64;
                all += used;
                weights += weight;
                if **name == *tenant {
                    own = used / weight;
                }
            }
        }
        own > TOLERANCE * all / weights
    }

    /// A tenant's account as of now.
    fn account(&mut self, now: Instant, directory: &DirectoryState, tenant: &str) -> &mut Account {
        if !self.accounts.contains_key(tenant) {
            self.accounts.insert(tenant.into(), Account::default());
        }
        let account = self.accounts.get_mut(tenant);
        let account = account.expect("invariant: the account was inserted above");
        account.advance(now, directory.tenants.get(tenant));
        account
    }
}

/// Returns a tenant's weight, which determines its relative share of a busy node.
pub fn weight(directory: &DirectoryState, tenant: &str) -> u64 {
    quota(directory, tenant, Quota::Weight).unwrap_or(1)
}

/// Returns the maximum number of a tenant's commands or queries to admit together.
pub fn batch_limit(directory: &DirectoryState, tenant: &str) -> u64 {
    /// The minimum number of batches per second of quota. Larger batches would cause deep debt and long waits.
    const BATCHES_PER_SECOND: u64 = 4;
    /// The batch limit under a fuel quota, since fuel is known only afterwards.
    const METERED_BATCH: u64 = 16;

    let commands = quota(directory, tenant, Quota::CommandsPerSecond);
    let limit = commands.map_or(u64::MAX, |rate| (rate / BATCHES_PER_SECOND).max(1));
    quota(directory, tenant, Quota::FuelPerSecond).map_or(limit, |_| limit.min(METERED_BATCH))
}

fn quota(directory: &DirectoryState, tenant: &str, quota: Quota) -> Option<u64> {
    directory.tenants.get(tenant)?.get(&quota).copied()
}
