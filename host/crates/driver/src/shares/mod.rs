//! Which tenant may begin a command or a query on this node, and which has to wait.
//!
//! A quota is a token bucket that holds ten seconds' worth. With 100 commands a second, a tenant that was idle may send 1000 at
//! once, and then 100 a second. Nobody knows what a command costs before it has run, so a tenant may begin while any token is left.
//!
//! Processors and log are shared by weight when they are busy. Whoever has used more than his share of one of them begins
//! when it has room again, and once in each second all the same. So the node is never idle, and nobody is shut out.
//!
//! Each node counts what its own replicas apply and what it answers: that is what the node pays for.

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

/// With so many bytes waiting the log is busy. It writes them within some hundredths of a second.
pub const BUSY_LOG_BYTES: usize = 2 << 20;

/// The longest wait for a share. The client may have gone long before.
pub const MAX_WAIT: Duration = Duration::from_secs(10);

/// Between two looks whether there is room.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// So much more than its share is still a tenant's share.
const TOLERANCE: f64 = 1.1;

/// What tenants share by weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resource {
    /// Measured in fuel.
    Processors,
    /// Measured in bytes of commands.
    Log,
}

impl Resource {
    /// A tenant that uses less by the second has no part in the others' shares.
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
    /// No processor is left for one more guest.
    pub processors_busy: bool,
    /// Bytes that wait to be written to the log.
    pub log_backlog: usize,
}

/// Commands or queries for one fsm that want to begin together.
#[derive(Debug, Clone, Copy)]
pub struct Work {
    /// The group of the fsm.
    pub group: GroupId,
    /// How many of them count against the tenant's quota.
    pub count: usize,
    /// The bytes that commands bring to the log; none for queries.
    pub log_bytes: Option<usize>,
}

/// Work that its tenant's quotas have let in, and that may have to wait for its share.
#[derive(Debug)]
pub struct Claim {
    work: Work,
    deadline: Instant,
}

/// What becomes of a [`Claim`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The work begins.
    Begin,
    /// Ask again after this time.
    Wait(Duration),
    /// Its time is over, and the node is still busy.
    Busy,
}

/// A tenant's bucket is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Throttled {
    /// Whose it is.
    pub tenant: String,
    /// The quota that it stands for.
    pub quota: Quota,
    /// What the tenant has used by the second lately.
    pub average: u64,
    /// What it may use by the second.
    pub rate: u64,
    /// When it is worth another try.
    pub retry_seconds: u64,
}

/// What a tenant has used since this process started.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    /// Commands and queries.
    pub commands: u64,
    /// Their fuel.
    pub fuel: u64,
    /// Requests that were refused because a bucket was empty.
    pub throttled: u64,
}

/// What all tenants use of one node.
///
/// Work is first [claimed](Self::claim), then [polled](Self::poll) until it begins, and [charged](Self::charge) when it is done.
#[derive(Debug, Default)]
pub struct Shares {
    /// Whose fsm each group is; a name never changes.
    owners: BTreeMap<GroupId, Arc<str>>,
    accounts: BTreeMap<Arc<str>, Account>,
    /// Of each tenant that has any.
    connections: BTreeMap<String, u64>,
    in_flight: WritesInFlight,
}

impl Shares {
    /// Whether work for a group needs a claim. Without tenants there is nobody to share with.
    pub fn apply_to(directory: &DirectoryState, group: GroupId) -> bool {
        group != GroupId::SYSTEM && !directory.tenants.is_empty()
    }

    /// Lets work in that can wait for so long.
    ///
    /// # Errors
    /// If a bucket of its tenant is empty.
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

    /// Says whether the work of a claim begins now.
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
        let mut is_ahead = |resource| self.is_ahead(now, directory, &tenant, resource);
        let must_yield = (load.processors_busy && is_ahead(Resource::Processors))
            || (log_busy && is_ahead(Resource::Log));
        let account = self.account(now, directory, &tenant);
        if must_yield && !account.take_turn(now) {
            return match now + POLL_INTERVAL >= claim.deadline {
                true => Verdict::Busy,
                false => Verdict::Wait(POLL_INTERVAL),
            };
        }
        account.note_use(Resource::Log, log_bytes.unwrap_or(0) as u64);
        Verdict::Begin
    }

    /// The fsm of a group has done so many commands or queries, with so much fuel.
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

    /// Lets a tenant do something that takes no tokens itself.
    ///
    /// # Errors
    /// If one of its buckets is empty.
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

    /// Whether a group's tenant has tokens left, for work that nobody waits for: a no does not count as a refusal.
    pub fn has_tokens(&mut self, now: Instant, directory: &DirectoryState, group: GroupId) -> bool {
        self.owner(directory, group).is_none_or(|tenant| {
            let account = self.account(now, directory, &tenant);
            let quotas = directory.tenants.get(&*tenant);
            quotas.is_none_or(|quotas| account.excess(&tenant, quotas).is_none())
        })
    }

    /// What a tenant uses by the second, and how many connections it has.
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

    /// Counts one more connection for a tenant.
    ///
    /// # Errors
    /// If it has as many as it may have.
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

    /// A connection of a tenant has ended.
    pub fn disconnect(&mut self, tenant: &str) {
        if let Some(count) = self.connections.get_mut(tenant) {
            *count -= 1;
            if *count == 0 {
                self.connections.remove(tenant);
            }
        }
    }

    /// A group is gone from this node. Its tenant's buckets stay as empty as they are.
    pub fn forget(&mut self, group: GroupId) {
        self.owners.remove(&group);
        let has_fsm = |tenant: &Arc<str>| self.owners.values().any(|owner| owner == tenant);
        self.accounts
            .retain(|tenant, account| !account.is_at_rest() || has_fsm(tenant));
    }

    /// A tenant is removed, and the next one of its name begins with nothing.
    pub fn forget_tenant(&mut self, tenant: &str) {
        self.accounts.remove(tenant);
        // A replica of its last fsm may still be at work here.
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

    /// Whether a tenant has used more of a resource lately than its weight gives it beside the others.
    fn is_ahead(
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
        let account = account.expect("invariant: it was put there");
        account.advance(now, directory.tenants.get(tenant));
        account
    }
}

/// The part of a busy node that a tenant gets, beside those of others.
pub fn weight(directory: &DirectoryState, tenant: &str) -> u64 {
    quota(directory, tenant, Quota::Weight).unwrap_or(1)
}

/// How many commands or queries of a tenant begin together at most.
pub fn batch_limit(directory: &DirectoryState, tenant: &str) -> u64 {
    /// A quota for one second makes at least so many batches. With larger ones a tenant would get far into debt, and wait long.
    const BATCHES_PER_SECOND: u64 = 4;
    /// The limit under a quota of fuel, which is known only afterwards.
    const METERED_BATCH: u64 = 16;

    let commands = quota(directory, tenant, Quota::CommandsPerSecond);
    let limit = commands.map_or(u64::MAX, |rate| (rate / BATCHES_PER_SECOND).max(1));
    quota(directory, tenant, Quota::FuelPerSecond).map_or(limit, |_| limit.min(METERED_BATCH))
}

fn quota(directory: &DirectoryState, tenant: &str, quota: Quota) -> Option<u64> {
    directory.tenants.get(tenant)?.get(&quota).copied()
}
