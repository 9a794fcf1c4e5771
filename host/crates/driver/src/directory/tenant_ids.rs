//! Distinguishes a tenant from earlier tenants with the same name, and from those of other clusters.

use coracle_contract::Digest;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use super::audit::{AuditedOperation, Trail};
use super::state::{CommandResult, DirectoryState};
use super::tenant::{DEFAULT_TENANT, Quotas, TenantRegistry};
use crate::Hasher;
use crate::features::Feature;

/// Once the feature `operations` is in use, every tenant except the default tenant has an identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TenantIdentity {
    id: Digest,
    /// See [`DirectoryState::tenant_created`].
    created: Option<u64>,
    /// Whether the tenant existed before the feature.
    predates_id: bool,
}

impl TenantRegistry<'_> {
    /// Sets a tenant's quotas. A tenant that this creates gets a new id.
    pub(super) fn create_or_update(
        &mut self,
        (index, time): (Index, u64),
        name: &str,
        quotas: Quotas,
    ) -> CommandResult {
        let is_new = !self.state.tenants.contains_key(name);
        let reply = self.set_quotas(name.to_owned(), quotas)?;
        if is_new && self.state.uses(Feature::Operations) {
            let identity = TenantIdentity {
                id: self.state.trail.new_tenant_id((index, time), name),
                created: Some(time / 1000),
                predates_id: false,
            };
            self.state.ownership.set_identity(name, identity);
        }
        Ok(reply)
    }

    /// Creates a tenant with the identity that a backup records. An existing tenant keeps its own identity.
    pub(super) fn restore(
        &mut self,
        entry: (Index, u64),
        name: &str,
        id: Option<Digest>,
        created: Option<u64>,
    ) -> CommandResult {
        if !self.state.tenants.contains_key(name) {
            self.set_quotas(name.to_owned(), Quotas::new())?;
            let id = id.unwrap_or_else(|| self.state.trail.new_tenant_id(entry, name));
            self.state.ownership.set_identity(
                name,
                TenantIdentity {
                    id,
                    created,
                    predates_id: false,
                },
            );
        }
        Ok(Vec::new())
    }

    /// Gives ids to the tenants that exist when the feature comes into use.
    pub(super) fn assign_ids(&mut self, entry: (Index, u64)) {
        for name in Vec::from_iter(self.state.tenants.keys().cloned()) {
            let identity = TenantIdentity {
                id: self.state.trail.new_tenant_id(entry, &name),
                created: self.state.tenant_created(&name),
                predates_id: true,
            };
            self.state.ownership.set_identity(&name, identity);
        }
    }
}

impl Trail {
    /// Another cluster, or this cluster after a recovery, can repeat an index. The entry's time in nanoseconds and the
    /// random number of the latest audited request make the id unique nevertheless.
    fn new_tenant_id(&self, (index, time): (Index, u64), name: &str) -> Digest {
        let request = self.deeds.iter().last().map_or(0, |written| written.id);
        let [index, time, request] = [index, time, request].map(u64::to_le_bytes);
        Hasher::digest(&[&index, &time, &request, name.as_bytes()])
    }
}

impl DirectoryState {
    /// The id of a tenant, which only a restore of the same tenant uses again.
    pub fn tenant_id(&self, tenant: &str) -> Option<Digest> {
        self.ownership.identity(tenant).map(|identity| identity.id)
    }

    /// A time before which the tenant did not exist, in microseconds since the Unix epoch.
    ///
    /// For a tenant that was created without an id, the only evidence is a removal of its name in the audit trail.
    pub fn tenant_created(&self, tenant: &str) -> Option<u64> {
        match self.ownership.identity(tenant) {
            Some(identity) => identity.created,
            None if tenant == DEFAULT_TENANT => None,
            None => {
                let deeds = self.trail.deeds.iter();
                let removals = deeds.filter(|written| written.deed.has_removed_tenant(tenant));
                removals.map(|written| written.time / 1000).max()
            }
        }
    }

    /// The key under which nodes store a tenant's uploads and compiled code. It is valid in a file name.
    ///
    /// The key does not change when an existing tenant gets an id, so enabling the feature loses no upload.
    pub fn tenant_key(&self, tenant: &str) -> String {
        match (self.ownership.identity(tenant), self.tenant_created(tenant)) {
            (Some(identity), _) if !identity.predates_id => format!("{tenant}@{}", identity.id),
            (_, Some(created)) => format!("{tenant}@{created}"),
            (_, None) => tenant.to_owned(),
        }
    }
}

impl AuditedOperation {
    /// Whether this request is known to have removed the tenant.
    pub fn has_removed_tenant(&self, tenant: &str) -> bool {
        self.outcome.as_deref() == Some("") && self.is_removal_of_tenant(tenant)
    }

    /// Whether this request was to remove the tenant, regardless of its outcome.
    pub fn is_removal_of_tenant(&self, tenant: &str) -> bool {
        self.operation == "removeTenant"
            && matches_percent_encoded(self.target.rsplit('/').next().unwrap_or_default(), tenant)
    }
}

/// Whether a part of a path is this name, with or without escapes.
fn matches_percent_encoded(part: &str, name: &str) -> bool {
    let rest = name.bytes().try_fold(part, |rest, byte| {
        rest.strip_prefix(char::from(byte)).or_else(|| {
            let (escape, rest) = rest.split_at_checked(3)?;
            escape
                .eq_ignore_ascii_case(&format!("%{byte:02x}"))
                .then_some(rest)
        })
    });
    rest == Some("")
}
