//! Tenants, which own fsms and plugins, and their quotas.
//!
//! The fsm `shop/orders` belongs to the tenant `shop`. A name without a slash belongs to `default`, which always
//! exists.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use coracle_contract::{Digest, Limits};
use serde::{Deserialize, Serialize};

use super::access::Scope;
use super::fsm::NewFsm;
use super::plugins::{Plugin, PluginRegistry};
use super::refusal::Refusal;
use super::signatures::{MAX_SIGNERS, Signer};
use super::state::{CommandResult, DirectoryState, check_name};
use super::storage_usage::StorageChecker;

/// The tenant of every name without a tenant prefix.
pub const DEFAULT_TENANT: &str = "default";

/// The maximum number of tenants in a cluster.
pub const MAX_TENANTS: usize = 4096;

/// The maximum weight of a tenant.
pub const MAX_WEIGHT: u64 = 1000;

/// A resource that can be limited per tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Quota {
    Fsms,
    /// The number of plugins uploaded with the tenant's tokens.
    Plugins,
    /// The sum of the fsms' `memory_bytes` limits, plus any `timer_bytes` and `event_bytes` above the defaults.
    MemoryBytes,
    /// The sum of the fsms' `snapshot_bytes` limits, plus the data retained for rollbacks.
    SnapshotBytes,
    CommandsPerSecond,
    FuelPerSecond,
    /// The tenant's relative share of a busy node. The default is 1.
    Weight,
    /// The number of open connections per node that use the tenant's tokens.
    Connections,
    /// The sum of all fsms' `store_bytes` limits, since an upgrade may add tables to any. Requires the feature
    /// `store`.
    StoreBytes,
    /// The total capacity of the tenant's link queues. Requires the feature `messages`.
    MessageBytes,
}

impl Quota {
    /// The quotas that every release knows. Its length is part of its type, so [`all`](Self::all) has the later ones.
    pub const ALL: [Self; 8] = [
        Self::Fsms,
        Self::Plugins,
        Self::MemoryBytes,
        Self::SnapshotBytes,
        Self::CommandsPerSecond,
        Self::FuelPerSecond,
        Self::Weight,
        Self::Connections,
    ];

    /// Returns all quotas.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::ALL
            .into_iter()
            .chain([Self::StoreBytes, Self::MessageBytes])
    }

    /// Returns the name used in JSON and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Self::Fsms => "fsms",
            Self::Plugins => "plugins",
            Self::MemoryBytes => "memory_bytes",
            Self::SnapshotBytes => "snapshot_bytes",
            Self::CommandsPerSecond => "commands_per_second",
            Self::FuelPerSecond => "fuel_per_second",
            Self::Weight => "weight",
            Self::Connections => "connections",
            Self::StoreBytes => "store_bytes",
            Self::MessageBytes => "message_bytes",
        }
    }

    pub fn from_word(word: &str) -> Option<Self> {
        Self::all().find(|quota| quota.word() == word)
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// A tenant's quotas. A resource without an entry is unlimited.
pub type Quotas = BTreeMap<Quota, u64>;

/// The tenant of the fsm with this name.
pub fn tenant_of(fsm: &str) -> &str {
    fsm.split_once('/')
        .map_or(DEFAULT_TENANT, |(tenant, _)| tenant)
}

/// Returns the amount of each quota that an fsm with `limits` consumes.
pub(super) fn quota_usage(limits: &Limits) -> [(Quota, u64); 4] {
    // The defaults are free, so that fsms that predate these limits still fit their quotas.
    let usual = Limits::default();
    let timers = limits.timer_bytes.saturating_sub(usual.timer_bytes);
    let events = limits.event_bytes.saturating_sub(usual.event_bytes);
    let memory = limits
        .memory_bytes
        .saturating_add(timers)
        .saturating_add(events);
    [
        (Quota::Fsms, 1),
        (Quota::MemoryBytes, memory),
        (Quota::SnapshotBytes, limits.snapshot_bytes),
        (Quota::StoreBytes, limits.store_bytes),
    ]
}

/// The sums of [`quota_usage`] for some fsms. They never saturate, so they do not depend on the order of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ResourceTotals([u128; 4]);

impl ResourceTotals {
    pub(super) fn add(&mut self, limits: &Limits) {
        for (sum, (_, more)) in self.0.iter_mut().zip(quota_usage(limits)) {
            *sum += u128::from(more);
        }
    }

    pub(super) fn subtract(&mut self, limits: &Limits) {
        for (sum, (_, less)) in self.0.iter_mut().zip(quota_usage(limits)) {
            *sum = sum.saturating_sub(u128::from(less));
        }
    }

    fn by_quota(self) -> impl Iterator<Item = (Quota, u64)> {
        let quotas = quota_usage(&Limits::default()).map(|(quota, _)| quota);
        let sums = self.0.map(|sum| u64::try_from(sum).unwrap_or(u64::MAX));
        quotas.into_iter().zip(sums)
    }
}

/// Computes a tenant's usage, and checks requests against its quotas.
pub(super) struct QuotaChecker<'a> {
    state: &'a DirectoryState,
}

impl<'a> QuotaChecker<'a> {
    pub(super) fn new(state: &'a DirectoryState) -> Self {
        Self { state }
    }

    /// Returns a tenant's usage of the quotas that the directory tracks, which excludes rates.
    fn usage(&self, tenant: &str) -> Quotas {
        let mut used = self.reserved(tenant);
        for (quota, bytes) in StorageChecker::new(self.state)
            .measured_usage(tenant)
            .into_iter()
            .filter(|(_, bytes)| *bytes > 0)
        {
            let sum = used.entry(quota).or_default();
            *sum = sum.saturating_add(bytes);
        }
        if let Some(bytes) = used.get_mut(&Quota::SnapshotBytes) {
            let sizes = self
                .state
                .histories
                .kept_sizes(&self.state.fsms, tenant)
                .into_iter();
            *bytes = sizes
                .map(|(size, _)| size)
                .fold(*bytes, u64::saturating_add);
        }
        used
    }

    /// Returns a tenant's usage without measured storage, and without rollback data, which is released on demand.
    fn reserved(&self, tenant: &str) -> Quotas {
        let mut used =
            Quotas::from([(Quota::Plugins, self.state.plugins_of(tenant).count() as u64)]);
        let Some(mut sums) = self.state.fsms.totals_of(tenant) else {
            return used;
        };
        for (group, (limits, _)) in &self.state.limits {
            if let Some((name, fsm)) = self.state.fsm_of(*group)
                && tenant_of(name) == tenant
            {
                sums.subtract(&fsm.limits);
                sums.add(limits);
            }
        }
        used.extend(sums.by_quota());
        let queues = self.state.links.queue_bytes(tenant);
        used.extend((queues > 0).then_some((Quota::MessageBytes, queues)));
        used
    }

    /// Checks that a tenant's quotas allow the additional usage `more`.
    pub(super) fn check_quotas(
        &self,
        tenant: &str,
        more: impl IntoIterator<Item = (Quota, u64)>,
    ) -> Result<(), Refusal> {
        let Some(quotas) = self
            .state
            .tenants
            .get(tenant)
            .filter(|quotas| !quotas.is_empty())
        else {
            return Ok(());
        };
        let used = self.reserved(tenant);
        // Only increases are checked, so a tenant keeps what it had before a quota was lowered.
        for (quota, more) in more.into_iter().filter(|(_, more)| *more > 0) {
            let used = used.get(&quota).copied().unwrap_or_default();
            check_quota(tenant, quotas, quota, (used, more))?;
        }
        Ok(())
    }

    pub(super) fn used(&self, tenant: &str, quota: Quota) -> u64 {
        self.usage(tenant).remove(&quota).unwrap_or(0)
    }

    pub(super) fn check_usage(
        &self,
        tenant: &str,
        quota: Quota,
        (used, more): (u64, u64),
    ) -> Result<(), Refusal> {
        self.state.tenants.get(tenant).map_or(Ok(()), |quotas| {
            check_quota(tenant, quotas, quota, (used, more))
        })
    }
}

/// Creates, changes and removes tenants and the resources that they own.
pub(super) struct TenantRegistry<'a> {
    pub(super) state: &'a mut DirectoryState,
}

impl<'a> TenantRegistry<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self { state }
    }

    /// Replaces a tenant's quotas, creating the tenant if necessary.
    pub(super) fn set_quotas(&mut self, name: String, quotas: Quotas) -> CommandResult {
        check_name(&name)?;
        if let Some(&weight) = quotas.get(&Quota::Weight)
            && !(1..=MAX_WEIGHT).contains(&weight)
        {
            return Err(Refusal::BadWeight { weight });
        }
        if self.state.tenants.len() >= MAX_TENANTS && !self.state.tenants.contains_key(&name) {
            return Err(Refusal::TooManyTenants);
        }
        self.state.tenants.insert(name.clone(), quotas);
        self.release_over_quota(&name);
        Ok(Vec::new())
    }

    /// Deletes a tenant that has no fsm, along with its tokens. Idempotent.
    pub(super) fn remove(&mut self, name: &str) -> CommandResult {
        let fsms = self.state.fsms_of(name).count() as u64;
        if fsms > 0 {
            let name = name.to_owned();
            return Err(Refusal::TenantInUse { name, fsms });
        }
        self.state.tenants.remove(name);
        self.state.signers.remove(name);
        self.state.ownership.identities.remove(name);
        self.state.operations.forget_tenant(name);
        self.state.links.hosts.remove(name);
        self.state.placement.tenants.remove(name);
        let whole = Scope::Tenant(name.to_owned());
        self.state
            .access
            .retain(|_, token| !whole.covers(&token.scope));
        PluginRegistry::new(self.state).disown(name, |_| true);
        Ok(Vec::new())
    }

    /// Releases retained states, largest first, until the tenant is within its quota, so that they never block an fsm.
    pub(super) fn release_over_quota(&mut self, tenant: &str) {
        let quota = Quota::SnapshotBytes;
        let Some(limit) = self
            .state
            .tenants
            .get(tenant)
            .and_then(|quotas| quotas.get(&quota))
        else {
            return;
        };
        let excess = self
            .state
            .usage(tenant)
            .get(&quota)
            .map_or(0, |used| used.saturating_sub(*limit));
        self.state
            .histories
            .release_largest(&self.state.fsms, tenant, excess);
    }

    /// Restricts a tenant to plugins signed by one of `signers`. An empty set allows all plugins.
    pub(super) fn set_signers(
        &mut self,
        tenant: String,
        signers: BTreeSet<Signer>,
    ) -> CommandResult {
        check_name(&tenant)?;
        check_tenant(&self.state.tenants, &tenant)?;
        if signers.len() > MAX_SIGNERS {
            return Err(Refusal::TooManySigners);
        }
        match signers.is_empty() {
            true => self.state.signers.remove(&tenant),
            false => self.state.signers.insert(tenant, signers),
        };
        Ok(Vec::new())
    }

    /// Registers a plugin for `tenant`, in addition to the other tenants that have uploaded it.
    pub(super) fn upload_plugin(
        &mut self,
        digest: Digest,
        plugin: Plugin,
        tenant: String,
    ) -> CommandResult {
        if self.state.may_use(&tenant, &digest) {
            return PluginRegistry::new(self.state).insert(digest, plugin);
        }
        let evicted = self.state.room_for_plugin(&tenant, &digest)?;
        PluginRegistry::new(self.state).disown(&tenant, |digest| evicted.contains(digest));
        self.state.owners.entry(digest).or_default().insert(tenant);
        PluginRegistry::new(self.state).insert(digest, plugin)
    }
}

impl DirectoryState {
    /// Returns the names of a tenant's fsms.
    pub fn fsms_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = &'a str> + 'a {
        let names = self.fsms.keys().map(String::as_str);
        names.filter(move |name| tenant_of(name) == tenant)
    }

    /// Returns a tenant's usage of the quotas that the directory tracks, which excludes rates.
    pub fn usage(&self, tenant: &str) -> Quotas {
        QuotaChecker::new(self).usage(tenant)
    }

    /// Checks that the new fsm's tenant exists and has enough quota.
    pub fn check_room(&self, new: &NewFsm) -> Result<(), Refusal> {
        let tenant = tenant_of(&new.name);
        check_tenant(&self.tenants, tenant)?;
        QuotaChecker::new(self).check_quotas(tenant, quota_usage(&new.limits))
    }

    /// Returns the private plugins that a tenant has uploaded.
    pub(super) fn plugins_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = &'a Digest> {
        let owned = self.owners.iter();
        let owned = owned.filter(move |(_, owners)| owners.contains(tenant));
        owned.map(|(digest, _)| digest)
    }
}

/// Refuses a tenant that does not exist.
pub(super) fn check_tenant(
    tenants: &BTreeMap<String, Quotas>,
    tenant: &str,
) -> Result<(), Refusal> {
    if tenant != DEFAULT_TENANT && !tenants.contains_key(tenant) {
        let name = tenant.to_owned();
        return Err(Refusal::UnknownTenant { name });
    }
    Ok(())
}

/// Checks that `used + more` is within one quota.
fn check_quota(
    tenant: &str,
    quotas: &Quotas,
    quota: Quota,
    (used, more): (u64, u64),
) -> Result<(), Refusal> {
    match quotas.get(&quota) {
        Some(&most) if used.saturating_add(more) > most => Err(Refusal::OverQuota {
            tenant: tenant.to_owned(),
            quota,
            used,
            more,
            most,
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{PLUGIN, create, register};
    use super::super::{AccessToken, DirectoryCommand as C, Plugin, Role};
    use super::*;
    use coracle_proto::GroupId;

    fn after(commands: impl IntoIterator<Item = C>) -> DirectoryState {
        let mut state = DirectoryState::default();
        for (index, command) in (1..).zip(commands) {
            state.apply(index, 0, command).expect("is applied");
        }
        state
    }

    fn tenant(name: &str, quotas: &[(Quota, u64)]) -> C {
        C::SetTenant {
            name: name.into(),
            quotas: quotas.iter().copied().collect(),
        }
    }

    fn upload(number: u8, tenant: &str) -> C {
        C::UploadPlugin {
            digest: Digest([number; 32]),
            plugin: Plugin {
                name: "kv".into(),
                version: "1".into(),
                bytes: 1,
            },
            tenant: tenant.into(),
        }
    }

    #[test]
    fn an_fsm_belongs_to_the_tenant_before_the_slash() {
        assert_eq!(tenant_of("shop/orders"), "shop");
        assert_eq!(tenant_of("kv"), DEFAULT_TENANT);
        let mut state = after([register(PLUGIN), tenant("shop", &[])]);
        state
            .apply(9, 0, create("shop/orders"))
            .expect("is created");
        for name in ["shop/", "/orders", "shop/a/b", "default/kv", "Shop/a"] {
            let refused = state.apply(10, 0, create(name));
            assert!(matches!(refused, Err(Refusal::BadName { .. })), "{name}");
        }
        let name = "bank".to_owned();
        let refused = state.apply(10, 0, create("bank/accounts"));
        assert_eq!(refused, Err(Refusal::UnknownTenant { name }));
    }

    #[test]
    fn a_tenant_has_no_more_than_its_quotas_and_hinders_no_other() {
        let memory = Limits::default().memory_bytes;
        let rows = Limits::default().store_bytes;
        for (quota, most) in [
            (Quota::Fsms, 2),
            (Quota::MemoryBytes, 3 * memory - 1),
            (Quota::StoreBytes, 3 * rows - 1),
        ] {
            let mut state = after([
                register(PLUGIN),
                tenant("shop", &[(quota, most)]),
                tenant("bank", &[]),
                create("shop/a"),
                create("shop/b"),
            ]);
            let refused = state.apply(9, 0, create("shop/c"));
            assert!(matches!(refused, Err(Refusal::OverQuota { .. })), "{quota}");
            state.apply(9, 0, create("shop/a")).expect("it is there");
            state
                .apply(10, 0, create("bank/c"))
                .expect("another tenant");
            state.apply(11, 0, tenant("shop", &[])).expect("is changed");
            state.apply(12, 0, create("shop/c")).expect("there is room");
        }
    }

    #[test]
    fn more_room_for_timers_and_events_counts_as_memory() {
        let usual = Limits::default();
        let most = usual.memory_bytes + 30;
        let quotas = [(Quota::MemoryBytes, most)];
        let mut state = after([register(PLUGIN), tenant("shop", &quotas), create("shop/a")]);
        let raise = |timers, events| C::SetLimits {
            seen: 7,
            group: GroupId(3),
            limits: Limits {
                timer_bytes: usual.timer_bytes + timers,
                event_bytes: usual.event_bytes + events,
                ..usual
            },
        };
        let refused = state.apply(9, 0, raise(20, 11));
        assert!(matches!(refused, Err(Refusal::OverQuota { .. })));
        state.apply(10, 0, raise(20, 10)).expect("fits");
        assert_eq!(state.usage("shop")[&Quota::MemoryBytes], most);
    }

    #[test]
    fn limits_are_raised_within_the_quotas_and_make_room_when_they_are_lowered() {
        let limits = Limits::default();
        let memory = limits.memory_bytes;
        let mut state = after([
            register(PLUGIN),
            tenant("shop", &[(Quota::MemoryBytes, 3 * memory)]),
            create("shop/a"),
            create("shop/b"),
        ]);
        let set = |name: &str, memory_bytes| C::SetLimits {
            seen: 7,
            group: GroupId(if name == "shop/a" { 3 } else { 4 }),
            limits: Limits {
                memory_bytes,
                ..limits
            },
        };
        state.apply(9, 0, set("shop/a", 2 * memory)).expect("fits");
        let refused = state.apply(10, 0, set("shop/b", 2 * memory));
        assert!(matches!(refused, Err(Refusal::OverQuota { .. })));
        assert_eq!(state.usage("shop")[&Quota::MemoryBytes], 3 * memory);
        state.apply(11, 0, set("shop/a", memory)).expect("is less");
        state.apply(12, 0, set("shop/b", 2 * memory)).expect("fits");
        state.apply(13, 0, create("shop/a")).expect("it is there");
        let late = C::SetLimits {
            group: GroupId(4),
            limits,
            seen: 6,
        };
        state.apply(14, 0, late).expect("it has no effect");
        assert_eq!(state.usage("shop")[&Quota::MemoryBytes], 3 * memory);
        let back = DirectoryState::decode(&state.encode());
        assert_eq!(back, Ok(state));
    }

    #[test]
    fn usage_follows_the_fsms_of_its_tenant_and_is_the_same_after_a_snapshot() {
        let mut state = after([
            register(PLUGIN),
            tenant("shop", &[]),
            create("shop/a"),
            create("shop/b"),
            create("kv"),
            C::SetLimits {
                group: GroupId(3),
                limits: Limits {
                    memory_bytes: u64::MAX,
                    ..Limits::default()
                },
                seen: 1,
            },
        ]);
        let usual = Limits::default().memory_bytes;
        for (name, memory) in [("shop/a", u64::MAX), ("shop/b", usual)] {
            assert_eq!(state.usage("shop")[&Quota::MemoryBytes], memory);
            assert_eq!(state.usage(DEFAULT_TENANT)[&Quota::MemoryBytes], usual);
            let back = DirectoryState::decode(&state.encode()).expect("a state");
            assert_eq!(back.usage("shop"), state.usage("shop"));
            let group = state.fsm(name).expect("is there").group;
            let name = name.to_owned();
            state.apply(9, 0, C::RetireFsm { name }).expect("retires");
            state.apply(10, 0, C::DropFsm { group }).expect("is gone");
        }
        assert_eq!(state.usage("shop"), Quotas::from([(Quota::Plugins, 0)]));
    }

    #[test]
    fn the_default_tenant_has_quotas_if_it_is_given_some() {
        let mut state = after([
            register(PLUGIN),
            tenant(DEFAULT_TENANT, &[(Quota::Fsms, 0)]),
        ]);
        let refused = state.apply(9, 0, create("kv"));
        assert!(matches!(refused, Err(Refusal::OverQuota { .. })));
    }

    #[test]
    fn a_tenant_goes_with_its_tokens_once_it_has_no_fsm() {
        let first = Digest([1; 32]);
        let shop = |principal: &str, scope| C::CreateAccess {
            digest: Digest([principal.len() as u8; 32]),
            by: first,
            token: AccessToken {
                principal: principal.into(),
                role: Role::Admin,
                scope,
                expires: None,
                parent: None,
            },
        };
        let mut state = after([
            register(PLUGIN),
            C::FoundAccess { token: first },
            tenant("shop", &[]),
            shop("all", Scope::Tenant("shop".into())),
            shop("till", Scope::Fsm("shop/a".into())),
            shop("other", Scope::Fsm("shop".into())),
            create("shop/a"),
        ]);
        let remove = || C::RemoveTenant {
            name: "shop".into(),
        };
        let refused = state.apply(9, 0, remove());
        assert!(matches!(refused, Err(Refusal::TenantInUse { fsms: 1, .. })));
        let group = state.fsm("shop/a").expect("is there").group;
        let name = "shop/a".into();
        state.apply(10, 0, C::RetireFsm { name }).expect("retires");
        state.apply(11, 0, C::DropFsm { group }).expect("is gone");
        state.apply(12, 0, remove()).expect("is removed");
        state.apply(13, 0, remove()).expect("again");
        let left = state.access.values().map(|token| token.principal.as_str());
        assert_eq!(left.collect::<Vec<_>>(), ["admin", "other"]);
    }

    #[test]
    fn a_tenants_plugin_is_of_use_to_nobody_else_unless_an_admin_uploads_it_too() {
        let mut state = after([
            tenant("shop", &[]),
            tenant("bank", &[]),
            upload(PLUGIN.0[0], "shop"),
        ]);
        state.apply(9, 0, create("shop/a")).expect("its own plugin");
        let refused = state.apply(10, 0, create("bank/a"));
        assert_eq!(refused, Err(Refusal::UnknownPlugin { plugin: PLUGIN }));
        assert!(!state.may_use("bank", &PLUGIN));
        state.apply(11, 0, register(PLUGIN)).expect("is registered");
        state.apply(12, 0, create("bank/a")).expect("everybody's");
        state
            .apply(13, 0, upload(PLUGIN.0[0], "shop"))
            .expect("is known");
        assert!(state.may_use("bank", &PLUGIN), "it stays everybody's");
    }

    #[test]
    fn a_tenant_that_uploads_more_than_it_may_keeps_the_newest_and_those_it_uses() {
        let mut state = after([
            tenant("shop", &[(Quota::Plugins, 2)]),
            upload(PLUGIN.0[0], "shop"),
        ]);
        state.apply(8, 0, create("shop/a")).expect("is created");
        for number in [20, 21, 22] {
            state.apply(9, 0, upload(number, "shop")).expect("is kept");
        }
        let has = |state: &DirectoryState| -> Vec<u8> {
            state.plugins_of("shop").map(|digest| digest.0[0]).collect()
        };
        assert_eq!(has(&state), [PLUGIN.0[0], 22]);
        let group = state.fsm("shop/a").expect("is there").group;
        let plugin = Digest([22; 32]);
        let upgrade = C::PlanUpgrade { group, plugin };
        state.apply(10, 0, upgrade).expect("it has the plugin");
        let refused = state.apply(11, 0, upload(23, "shop"));
        assert!(matches!(refused, Err(Refusal::OverQuota { used: 2, .. })));
        assert_eq!(has(&state), [PLUGIN.0[0], 22]);
    }

    #[test]
    fn a_weight_is_neither_nothing_nor_everything() {
        for weight in [0, MAX_WEIGHT + 1] {
            let refused =
                DirectoryState::default().apply(1, 0, tenant("a", &[(Quota::Weight, weight)]));
            assert_eq!(refused, Err(Refusal::BadWeight { weight }));
        }
    }
}
