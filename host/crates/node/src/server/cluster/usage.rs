//! Accounts for each tenant's usage of this node. The driver's `Shares` tracks each tenant's share of the node and
//! makes the throttling decisions.

use std::sync::{Arc, Mutex, PoisonError};

use coracle_driver::directory::{DirectoryHandle, DirectoryState, Refusal};
use coracle_driver::shares::{Shares, Throttled};
use coracle_proto::{GroupId, Instant};

use crate::server::clock::Clock;

#[derive(Debug)]
pub(crate) struct Usage {
    clock: Clock,
    directory: DirectoryHandle,
    accounts: Mutex<Accounts>,
}

/// A guard that counts toward a tenant's connections until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionGuard {
    usage: Arc<Usage>,
    tenant: String,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.usage
            .with(|shares, _, _| shares.disconnect(&self.tenant));
    }
}

impl Usage {
    pub(super) fn new(directory: DirectoryHandle) -> Self {
        Self {
            clock: Clock::start(),
            directory,
            accounts: Mutex::default(),
        }
    }

    /// Runs `poll` on the shares. The clock and the directory are read under the lock, so that neither appears to go
    /// backwards.
    pub(crate) fn with<T>(
        &self,
        poll: impl FnOnce(&mut Shares, Instant, &DirectoryState) -> T,
    ) -> T {
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        accounts.update_directory(self.directory.state());
        let Accounts { shares, directory } = &mut *accounts;
        poll(shares, self.clock.now(), directory)
    }

    /// Counts one more connection for a tenant. Fails if that would exceed the tenant's quota.
    pub(crate) fn connect(self: &Arc<Self>, tenant: &str) -> Result<ConnectionGuard, Refusal> {
        self.with(|shares, _, directory| shares.connect(directory, tenant))?;
        Ok(ConnectionGuard {
            usage: Arc::clone(self),
            tenant: tenant.to_owned(),
        })
    }

    /// Charges a group's tenant. `used` is the number of calls and their fuel.
    pub(crate) fn charge(&self, group: GroupId, used: (u64, u64)) {
        self.with(|shares, now, directory| shares.charge(now, directory, group, used));
    }

    /// Discards the usage of removed tenants without waiting for the next poll.
    pub(crate) fn forget_removed(&self) {
        self.with(|_, _, _| ());
    }

    /// Fails if the tenant has exhausted its quota.
    pub(crate) fn check(&self, tenant: &str) -> Result<(), Throttled> {
        self.with(|shares, now, directory| shares.check(now, directory, tenant))
    }
}

/// The shares, and the directory version that they refer to.
#[derive(Debug, Default)]
struct Accounts {
    shares: Shares,
    directory: Arc<DirectoryState>,
}

impl Accounts {
    /// Advances to a newer directory, and discards the tenants removed in between.
    fn update_directory(&mut self, directory: Arc<DirectoryState>) {
        if Arc::ptr_eq(&self.directory, &directory) {
            return;
        }
        // A tenant may have been removed and recreated under the same name since the last call, and must not inherit
        // the old usage. If the tenant has no id to compare, only the audit trail reveals the removal.
        let deeds = directory.trail.deeds.iter();
        let new_records =
            Vec::from_iter(deeds.filter(|record| record.number > self.directory.trail.last));
        for tenant in self.directory.tenants.keys() {
            let is_replaced = match self.directory.tenant_id(tenant) {
                Some(id) => directory.tenant_id(tenant) != Some(id),
                None => new_records
                    .iter()
                    .any(|written| written.deed.has_removed_tenant(tenant)),
            };
            if is_replaced || !directory.tenants.contains_key(tenant) {
                self.shares.forget_tenant(tenant);
            }
        }
        self.directory = directory;
    }
}

#[cfg(test)]
mod tests {
    use coracle_driver::directory::{
        AuditedOperation, DirectoryCommand as C, Quota, Quotas, Scope,
    };

    use super::*;

    fn create() -> C {
        C::SetTenant {
            name: "shop".into(),
            quotas: Quotas::from([(Quota::CommandsPerSecond, 0)]),
        }
    }

    fn remove() -> C {
        let name = "shop".into();
        C::RemoveTenant { name }
    }

    fn begin_removal(tenant: &str) -> C {
        let deed = AuditedOperation {
            token: 7,
            principal: "admin".into(),
            from: "127.0.0.1:1".into(),
            operation: "removeTenant".into(),
            place: Scope::Cluster,
            target: format!("/v1/tenants/{tenant}"),
            outcome: None,
        };
        C::BeginDeed { id: 1, deed }
    }

    fn end_removal(outcome: &str) -> C {
        let outcome = outcome.into();
        C::EndDeed { id: 1, outcome }
    }

    /// Returns the final rejection count of `shop`, which is throttled once after each group of commands.
    fn refusals(looks: Vec<Vec<C>>) -> u64 {
        let (mut accounts, mut directory) = (Accounts::default(), DirectoryState::default());
        for commands in std::iter::once(vec![create()]).chain(looks) {
            for command in commands {
                directory.apply(1, 0, command).expect("is applied");
            }
            accounts.update_directory(Arc::new(directory.clone()));
            let checked = accounts.shares.check(Instant(0), &directory, "shop");
            assert_eq!(checked.is_err(), directory.tenants.contains_key("shop"));
        }
        accounts
            .shares
            .totals()
            .map(|total| total.1.throttled)
            .sum()
    }

    #[test]
    fn a_new_tenant_begins_with_nothing_also_if_the_node_never_saw_the_name_free() {
        assert_eq!(refusals(vec![vec![remove()], vec![create()]]), 1);
        let unseen = vec![begin_removal("shop"), remove(), end_removal(""), create()];
        assert_eq!(refusals(vec![unseen.clone()]), 1);
        assert_eq!(refusals(vec![unseen, vec![]]), 2, "it is forgotten once");
    }

    #[test]
    fn ids_need_no_outcome_in_the_audit_trail() {
        let enable = C::UseFeature {
            name: "operations".into(),
            members: 0,
        };
        let replace = vec![begin_removal("shop"), remove(), create()];
        assert_eq!(
            refusals(vec![vec![enable], replace, vec![end_removal("")]]),
            2
        );
    }

    #[test]
    fn a_removal_that_fails_or_is_of_another_tenant_changes_nothing() {
        let failed = vec![vec![begin_removal("shop")], vec![end_removal("conflict")]];
        assert_eq!(refusals(failed), 3);
        let other = vec![vec![begin_removal("bank"), end_removal("")]];
        assert_eq!(refusals(other), 2);
    }
}
