//! The stored form of tenant ids and measured storage, and the commands that change them.

use std::collections::BTreeMap;
use std::fmt;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::pages::Pages;
use super::state::{CommandResult, DirectoryState};
use super::storage_usage::{QueueUsage, StorageUsage};
use super::tenant_ids::TenantIdentity;

/// A command of the feature `operations`. Each may be repeated. New variants are added at the end only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnershipStep {
    /// Creates a tenant without quotas, unless the name is taken. Without `id`, the tenant gets a new id.
    RestoreTenant {
        name: String,
        id: Option<Digest>,
        /// See [`DirectoryState::tenant_created`].
        created: Option<u64>,
    },
    /// Reserves quota for the queues that a restore is about to install. A queue that does not fit gets no size.
    ReserveQueues {
        group: GroupId,
        queues: BTreeMap<String, QueueUsage>,
    },
    /// Records what an fsm stores. No quota refuses this, because the data exists already.
    Measure {
        group: GroupId,
        usage: StorageUsage,
        /// The directory's index before the measurement. A later record takes precedence.
        seen: Index,
    },
}

/// The directory is copied for every entry, so a copy shares all unchanged records with the original.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(super) struct Ownership {
    pub(super) identities: Pages<String, TenantIdentity>,
    /// Each usage has the index of the entry that recorded it.
    pub(super) storage: Pages<GroupId, (Index, StorageUsage)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    identities: Vec<(String, TenantIdentity)>,
    storage: Vec<(GroupId, (Index, StorageUsage))>,
}

impl Ownership {
    /// Whether an older format would lose anything.
    pub(super) fn is_used(&self) -> bool {
        self.identities.len() + self.storage.len() > 0
    }
}

impl DirectoryState {
    pub(super) fn step_ownership(
        &mut self,
        index: Index,
        time: u64,
        step: OwnershipStep,
    ) -> CommandResult {
        match step {
            OwnershipStep::RestoreTenant { name, id, created } => {
                self.restore_tenant((index, time), &name, id, created)
            }
            OwnershipStep::ReserveQueues { group, queues } => {
                self.reserve_queues(index, group, queues)
            }
            OwnershipStep::Measure { group, usage, seen } => {
                self.record_measurement((index, seen), group, usage);
                Ok(Vec::new())
            }
        }
    }
}

impl From<Ownership> for Stored {
    fn from(ownership: Ownership) -> Self {
        Self {
            identities: ownership.identities.iter().cloned().collect(),
            storage: ownership.storage.iter().cloned().collect(),
        }
    }
}

impl From<Stored> for Ownership {
    fn from(stored: Stored) -> Self {
        let mut ownership = Self::default();
        for (tenant, identity) in stored.identities {
            ownership.identities.insert(tenant, identity);
        }
        for (group, usage) in stored.storage {
            ownership.storage.insert(group, usage);
        }
        ownership
    }
}

impl PartialEq for Ownership {
    fn eq(&self, other: &Self) -> bool {
        self.identities.iter().eq(other.identities.iter())
            && self.storage.iter().eq(other.storage.iter())
    }
}

impl Eq for Ownership {}

impl fmt::Debug for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Stored::from(self.clone()).fmt(f)
    }
}
