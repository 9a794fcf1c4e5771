//! What tenants use by the second, and who has to wait.
//!
//! Nobody knows what a command costs before it has run. So a tenant may begin the next one as long as it owes no more than
//! ten seconds' worth of its quota, and it pays a second's worth back in each second. With a quota of 100 commands a
//! second, a tenant that was idle may send 1000 at once, and then 100 a second.
//!
//! Processors and log are shared by weight when they are busy. Whoever has used more than his share of one of them begins
//! a command when it has room again, and one in each second all the same. So the node is never idle, and nobody is shut out.
//!
//! Each node counts what its own replicas apply and what it answers: that is what the node pays for.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use coracle_driver::directory::{
    DEFAULT_TENANT, DirectoryState, Quota, Quotas, Refusal, tenant_of,
};
use coracle_proto::GroupId;

use super::calls::failure::Why;

/// Seconds. So much of a quota may be owed, and so far back goes the average that people see.
const MEMORY: f64 = 10.0;

/// Seconds after which it is forgotten who has used more than his share: others did not want it then.
const SHARE_MEMORY: f64 = 1.0;

/// So often a tenant begins a command that has used more than its share.
const PROGRESS: Duration = Duration::from_secs(1);

/// So much more than its share is still its share.
const SLACK: f64 = 1.1;

/// The longest time for which somebody is told to wait: an admin may have raised the quota by then.
const LONGEST_WAIT: f64 = 60.0;

/// What tenants share by weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shared {
    /// Measured in fuel.
    Processors,
    /// Measured in bytes of commands.
    Log,
}

impl Shared {
    /// A tenant that uses less by the second has no part in the others' shares.
    fn least(self) -> f64 {
        match self {
            Self::Processors => 1e6,
            Self::Log => 64e3,
        }
    }
}

/// What all tenants use.
#[derive(Debug, Default)]
pub(super) struct Usage(Mutex<Books>);

#[derive(Debug, Default)]
struct Books {
    /// Whose fsm each group is; a name never changes.
    owners: BTreeMap<GroupId, Arc<str>>,
    accounts: BTreeMap<Arc<str>, Account>,
    /// Of each tenant that has any.
    connections: BTreeMap<String, u64>,
}

/// What a tenant has used since this process started.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TenantTotals {
    pub(crate) commands: u64,
    pub(crate) fuel: u64,
    /// Commands and queries that had to wait.
    pub(crate) throttled: u64,
}

/// What one tenant uses.
#[derive(Debug, Clone, Copy)]
struct Account {
    at: Instant,
    commands: Used,
    fuel: Used,
    /// By the second, of the last moments only: processors and log.
    recent: [f64; 2],
    /// When it last began a command though it had used more than its share.
    favoured: Option<Instant>,
    totals: TenantTotals,
}

/// Of one kind.
#[derive(Debug, Clone, Copy, Default)]
struct Used {
    /// By the second, on an average that forgets.
    average: f64,
    /// Of the quota, if there is one.
    owed: f64,
    /// What was let in and is not done. It counts as owed, or a client that pipelines would get anything in at once.
    begun: f64,
}

impl Used {
    /// The same some seconds later.
    fn after(self, seconds: f64, most: Option<&u64>) -> Self {
        let left =
            |amount: f64| most.map_or(0.0, |most| (amount - seconds * *most as f64).max(0.0));
        Self {
            average: self.average * (-seconds / MEMORY).exp(),
            owed: left(self.owed),
            begun: left(self.owed + self.begun) - left(self.owed),
        }
    }

    fn add(&mut self, amount: u64) {
        self.average += amount as f64 / MEMORY;
        self.owed += amount as f64;
        self.begun = (self.begun - amount as f64).max(0.0);
    }
}

impl Account {
    fn new(now: Instant) -> Self {
        Self {
            at: now,
            commands: Used::default(),
            fuel: Used::default(),
            recent: [0.0; 2],
            favoured: None,
            totals: TenantTotals::default(),
        }
    }

    fn bring_to(&mut self, now: Instant, quotas: Option<&Quotas>) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        let most = |quota| quotas.and_then(|quotas| quotas.get(&quota));
        self.at = now.max(self.at);
        self.commands = self.commands.after(passed, most(Quota::CommandsPerSecond));
        self.fuel = self.fuel.after(passed, most(Quota::FuelPerSecond));
        let kept = (-passed / SHARE_MEMORY).exp();
        self.recent = self.recent.map(|used| used * kept);
    }

    fn add(&mut self, (commands, fuel): (u64, u64)) {
        self.commands.add(commands);
        self.fuel.add(fuel);
        self.share(Shared::Processors, fuel);
        self.totals.commands += commands;
        self.totals.fuel = self.totals.fuel.saturating_add(fuel);
    }

    fn share(&mut self, what: Shared, amount: u64) {
        self.recent[what as usize] += amount as f64 / SHARE_MEMORY;
    }

    /// Why the tenant has to wait, if it has to.
    fn excess(&self, tenant: &str, quotas: &Quotas) -> Option<Why> {
        let kinds = [
            (Quota::CommandsPerSecond, self.commands),
            (Quota::FuelPerSecond, self.fuel),
        ];
        kinds.into_iter().find_map(|(quota, used)| {
            let most = *quotas.get(&quota)?;
            let too_much = used.owed + used.begun - most as f64 * MEMORY;
            let wait = match most {
                0 => LONGEST_WAIT,
                _ => too_much / most as f64,
            };
            (too_much >= 0.0).then(|| Why::Throttled {
                tenant: tenant.to_owned(),
                quota,
                used: used.average.round() as u64,
                most,
                wait: wait.clamp(1.0, LONGEST_WAIT).ceil() as u64,
            })
        })
    }

    /// Whether nobody would miss it.
    fn is_forgotten(&self) -> bool {
        let is_over = |used: Used| used.owed < 1.0 && used.average < 0.1;
        is_over(self.commands) && is_over(self.fuel)
    }
}

impl Usage {
    /// A group's tenant has used so many commands, and so much fuel.
    pub(super) fn add(&self, directory: &DirectoryState, group: GroupId, used: (u64, u64)) {
        let mut books = self.books();
        if let Some(tenant) = books.owner(directory, group) {
            books.account(directory, &tenant).add(used);
        }
    }

    /// Whether a group's tenant may go on.
    pub(super) fn check(&self, directory: &DirectoryState, group: GroupId) -> Result<(), Why> {
        let owner = self.books().owner(directory, group);
        owner.map_or(Ok(()), |tenant| self.check_tenant(directory, &tenant))
    }

    /// The same for work that nobody waits for, so that nobody counts as throttled.
    pub(super) fn has_room(&self, directory: &DirectoryState, group: GroupId) -> bool {
        let mut books = self.books();
        books.owner(directory, group).is_none_or(|tenant| {
            let (quotas, account) = (
                directory.tenants.get(&*tenant),
                books.account(directory, &tenant),
            );
            quotas.is_none_or(|quotas| account.excess(&tenant, quotas).is_none())
        })
    }

    /// Whether a tenant may go on.
    pub(super) fn check_tenant(&self, directory: &DirectoryState, tenant: &str) -> Result<(), Why> {
        let Some(quotas) = directory.tenants.get(tenant) else {
            return Ok(());
        };
        let mut books = self.books();
        let account = books.account(directory, tenant);
        match account.excess(tenant, quotas) {
            None => Ok(()),
            Some(excess) => {
                account.totals.throttled += 1;
                Err(excess)
            }
        }
    }

    /// A group's tenant begins so many commands or queries.
    pub(super) fn begin(&self, directory: &DirectoryState, group: GroupId, count: usize) {
        let mut books = self.books();
        if let Some(tenant) = books.owner(directory, group) {
            books.account(directory, &tenant).commands.begun += count as f64;
        }
    }

    /// A group's tenant has so many bytes written to its log.
    pub(super) fn write(&self, directory: &DirectoryState, group: GroupId, bytes: usize) {
        let mut books = self.books();
        if let Some(tenant) = books.owner(directory, group) {
            let account = books.account(directory, &tenant);
            account.share(Shared::Log, bytes as u64);
        }
    }

    /// Whether a group's tenant may begin a command though this is busy.
    pub(super) fn may_begin(
        &self,
        directory: &DirectoryState,
        group: GroupId,
        busy: &[Shared],
    ) -> bool {
        let (mut books, now) = (self.books(), Instant::now());
        let Some(tenant) = books.owner(directory, group) else {
            return true;
        };
        let mut ahead = busy.iter().copied();
        if !ahead.any(|what| books.is_ahead(directory, &tenant, what, now)) {
            return true;
        }
        let account = books.account(directory, &tenant);
        let waits = |since| now.saturating_duration_since(since) < PROGRESS;
        if account.favoured.is_some_and(waits) {
            return false;
        }
        account.favoured = Some(now);
        true
    }

    /// What a tenant uses by the second, and how many connections it has.
    pub(super) fn of(&self, directory: &DirectoryState, tenant: &str) -> [(Quota, u64); 3] {
        let mut books = self.books();
        let account = *books.account(directory, tenant);
        let connections = books.connections.get(tenant);
        [
            (
                Quota::CommandsPerSecond,
                account.commands.average.round() as u64,
            ),
            (Quota::FuelPerSecond, account.fuel.average.round() as u64),
            (Quota::Connections, connections.copied().unwrap_or_default()),
        ]
    }

    /// A tenant has one more connection, if it may.
    pub(super) fn connect(&self, directory: &DirectoryState, tenant: &str) -> Result<(), Why> {
        let quotas = directory.tenants.get(tenant);
        let most = quotas.and_then(|quotas| quotas.get(&Quota::Connections));
        let mut books = self.books();
        let used = books.connections.get(tenant).copied().unwrap_or_default();
        match most {
            Some(&most) if used >= most => Err(Why::Directory(Refusal::OverQuota {
                tenant: tenant.to_owned(),
                quota: Quota::Connections,
                used,
                more: 1,
                most,
            })),
            _ => {
                books.connections.insert(tenant.to_owned(), used + 1);
                Ok(())
            }
        }
    }

    /// And one less.
    pub(super) fn disconnect(&self, tenant: &str) {
        let mut books = self.books();
        if let Some(count) = books.connections.get_mut(tenant) {
            *count -= 1;
            if *count == 0 {
                books.connections.remove(tenant);
            }
        }
    }

    /// A group is gone from this node. Its tenant still owes what it has used.
    pub(super) fn forget(&self, group: GroupId) {
        let mut books = self.books();
        books.owners.remove(&group);
        let Books {
            owners, accounts, ..
        } = &mut *books;
        let has_fsm = |tenant: &Arc<str>| owners.values().any(|owner| owner == tenant);
        accounts.retain(|tenant, account| !account.is_forgotten() || has_fsm(tenant));
    }

    /// What the first tenants by name have used.
    pub(super) fn totals(&self, most: usize) -> Vec<(String, TenantTotals)> {
        let books = self.books();
        let first = books.accounts.iter().take(most);
        first
            .map(|(tenant, account)| (tenant.to_string(), account.totals))
            .collect()
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Books {
    fn owner(&mut self, directory: &DirectoryState, group: GroupId) -> Option<Arc<str>> {
        if let Some(owner) = self.owners.get(&group) {
            return Some(Arc::clone(owner));
        }
        let (name, _) = directory.fsm_of(group)?;
        let owner: Arc<str> = tenant_of(name).into();
        self.owners.insert(group, Arc::clone(&owner));
        Some(owner)
    }

    /// Whether a tenant has used more of this lately than its weight gives it beside the others.
    fn is_ahead(
        &mut self,
        directory: &DirectoryState,
        tenant: &str,
        what: Shared,
        now: Instant,
    ) -> bool {
        let (mut own, mut all, mut weights) = (0.0, 0.0, 0.0);
        for (name, account) in &mut self.accounts {
            account.bring_to(now, directory.tenants.get(&**name));
            let used = account.recent[what as usize];
            if used >= what.least() {
                let weight = weight(directory, name) as f64;
                all += used;
                weights += weight;
                if **name == *tenant {
                    own = used / weight;
                }
            }
        }
        own > SLACK * all / weights
    }

    /// A tenant's account as of now.
    fn account(&mut self, directory: &DirectoryState, tenant: &str) -> &mut Account {
        let now = Instant::now();
        let account = self.accounts.entry(tenant.into());
        let account = account.or_insert_with(|| Account::new(now));
        account.bring_to(now, directory.tenants.get(tenant));
        account
    }
}

/// The part of a busy node that a tenant gets.
pub(super) fn weight(directory: &DirectoryState, tenant: &str) -> u64 {
    let quotas = directory.tenants.get(tenant);
    let weight = quotas.and_then(|quotas| quotas.get(&Quota::Weight));
    weight.copied().unwrap_or(1)
}

/// Whether there is such a tenant; the default one is always there.
pub(super) fn is_known(directory: &DirectoryState, tenant: &str) -> bool {
    tenant == DEFAULT_TENANT || directory.tenants.contains_key(tenant)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quotas(quota: Quota, most: u64) -> Quotas {
        Quotas::from([(quota, most)])
    }

    /// How many commands with so much fuel a tenant gets through that tries a thousand times a second.
    fn gets(quotas: &Quotas, seconds: u32, fuel: u64) -> u64 {
        let start = Instant::now();
        let mut account = Account::new(start);
        for tick in 0..seconds * 1000 {
            let now = start + Duration::from_millis(1) * tick;
            account.bring_to(now, Some(quotas));
            if account.excess("shop", quotas).is_none() {
                account.add((1, fuel));
            }
        }
        account.totals.commands
    }

    #[test]
    fn who_was_idle_may_begin_with_more_and_gets_no_more_than_the_quota_in_the_end() {
        let quotas = quotas(Quota::CommandsPerSecond, 100);
        assert_eq!(gets(&quotas, 1, 0), 1000);
        assert!((11_990..=12_010).contains(&gets(&quotas, 110, 0)));
    }

    #[test]
    fn what_is_used_at_once_is_paid_back_however_much_it_is() {
        let quotas = quotas(Quota::FuelPerSecond, 1_000_000);
        let start = Instant::now();
        let mut account = Account::new(start);
        for _ in 0..18 {
            // All of them began before the first was counted.
            account.add((1, 100_000_000));
        }
        let after = |seconds| {
            let mut later = account;
            later.bring_to(start + Duration::from_secs(seconds), Some(&quotas));
            later.excess("shop", &quotas)
        };
        assert!(matches!(after(0), Some(Why::Throttled { wait: 60, .. })));
        assert!(matches!(after(1780), Some(Why::Throttled { wait: 10, .. })));
        assert!(after(1791).is_none());
    }

    #[test]
    fn a_busy_node_is_shared_by_weight() {
        let mut directory = DirectoryState::default();
        for (tenant, weight) in [("large", 3), ("small", 1), ("idle", 9)] {
            let quotas = quotas(Quota::Weight, weight);
            directory.tenants.insert(tenant.into(), quotas);
        }
        let mut books = Books::default();
        let start = Instant::now();
        for tenant in ["large", "small"] {
            assert!(
                !books.is_ahead(&directory, tenant, Shared::Log, start),
                "{tenant}"
            );
        }
        // Both want all they can get, and whoever is not ahead gets the next millisecond.
        for tick in 0..100_000 {
            let now = start + Duration::from_millis(1) * tick;
            let mut wants = ["small", "large"];
            wants.rotate_left(tick as usize % 2);
            let next = wants
                .into_iter()
                .find(|it| !books.is_ahead(&directory, it, Shared::Processors, now));
            let next = next.expect("not both are ahead");
            let account = books.accounts.entry(next.into());
            account
                .or_insert_with(|| Account::new(now))
                .add((1, 1_000_000));
        }
        let fuel = |tenant| books.accounts[tenant].totals.fuel as f64;
        let share = fuel("large") / fuel("small");
        assert!((2.5..=3.5).contains(&share), "{share}");
    }

    #[test]
    fn commands_that_cost_more_fuel_are_fewer() {
        let quotas = quotas(Quota::FuelPerSecond, 1_000_000);
        let (cheap, dear) = (gets(&quotas, 190, 10_000), gets(&quotas, 190, 1_000_000));
        assert!((19_990..=20_010).contains(&cheap), "{cheap}");
        assert!((199..=201).contains(&dear), "{dear}");
    }

    #[test]
    fn a_quota_of_nothing_lets_nobody_begin() {
        let nothing = quotas(Quota::CommandsPerSecond, 0);
        let excess = Account::new(Instant::now()).excess("shop", &nothing);
        let waits = matches!(excess, Some(Why::Throttled { wait: 60, .. }));
        assert!(waits, "{excess:?}");
    }

    #[test]
    fn nobody_is_rid_of_what_he_owes_by_removing_his_fsms() {
        let mut directory = DirectoryState::default();
        let quotas = quotas(Quota::CommandsPerSecond, 1);
        directory.tenants.insert("shop".into(), quotas);
        let (usage, group) = (Usage::default(), GroupId(7));
        usage.books().owners.insert(group, "shop".into());
        usage.add(&directory, group, (1000, 0));
        usage.forget(group);
        assert!(usage.check_tenant(&directory, "shop").is_err());
    }

    #[test]
    fn what_was_let_in_counts_before_it_is_done_and_only_once() {
        let quotas: Quotas = [(Quota::CommandsPerSecond, 100)].into();
        let mut account = Account::new(Instant::now());
        account.commands.begun = 900.0;
        account.add((900, 0));
        assert_eq!(account.excess("shop", &quotas), None);
        account.commands.begun = 150.0;
        assert!(account.excess("shop", &quotas).is_some());
        account.bring_to(account.at + Duration::from_secs(1), Some(&quotas));
        assert_eq!(account.excess("shop", &quotas), None);
    }
}
