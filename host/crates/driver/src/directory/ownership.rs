//! The stored form of tenant ids and measured storage, and the commands that change them.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::fsms::Fsms;
use super::pages::Pages;
use super::state::{CommandResult, DirectoryState};
use super::storage_usage::{QueueUsage, StorageRecorder, StorageUsage};
use super::tenant::{DEFAULT_TENANT, TenantRegistry, tenant_of};
use super::tenant_ids::TenantIdentity;

/// An idempotent change to tenant ids or measured storage. Needs the feature `operations`. New variants are appended.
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

/// Tenant ids and measured storage. Clones share unchanged records, because the directory is cloned for every entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ownership {
    pub(super) identities: Pages<String, TenantIdentity>,
    /// Each usage has the index of the entry that recorded it.
    pub(super) storage: Pages<GroupId, (Index, StorageUsage)>,
}

impl Ownership {
    /// Returns true if an older format, without these records, would lose data.
    pub(super) fn is_used(&self) -> bool {
        self.identities.len() + self.storage.len() > 0
    }

    pub(super) fn identity(&self, tenant: &str) -> Option<&TenantIdentity> {
        self.identities.get(tenant).map(|(_, identity)| identity)
    }

    pub(super) fn set_identity(&mut self, tenant: &str, identity: TenantIdentity) {
        if tenant != DEFAULT_TENANT {
            self.identities.insert(tenant.to_owned(), identity);
        }
    }

    /// The recorded usage of an fsm.
    pub(super) fn storage_usage(&self, group: GroupId) -> &StorageUsage {
        static NONE: StorageUsage = StorageUsage {
            queues: BTreeMap::new(),
            table_bytes: 0,
        };
        self.storage
            .get(&group)
            .map_or(&NONE, |(_, (_, usage))| usage)
    }

    pub(super) fn set_storage_usage(&mut self, index: Index, group: GroupId, usage: StorageUsage) {
        if usage == StorageUsage::default() {
            self.storage.remove(&group);
        } else {
            self.storage.insert(group, (index, usage));
        }
    }

    pub(super) fn storage_of(
        &self,
        fsms: &Fsms,
        tenant: &str,
    ) -> impl Iterator<Item = (GroupId, &StorageUsage)> {
        self.storage.iter().filter_map(move |(group, (_, usage))| {
            (tenant_of(fsms.of(*group)?.0) == tenant).then_some((*group, usage))
        })
    }

    pub(super) fn queue_usage(&self, group: GroupId, link: &str) -> QueueUsage {
        self.storage_usage(group)
            .queues
            .get(link)
            .copied()
            .unwrap_or_default()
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
                TenantRegistry::new(self).restore((index, time), &name, id, created)
            }
            OwnershipStep::ReserveQueues { group, queues } => {
                StorageRecorder::new(self).reserve_queues(index, group, queues)
            }
            OwnershipStep::Measure { group, usage, seen } => {
                StorageRecorder::new(self).record_measurement((index, seen), group, usage);
                Ok(Vec::new())
            }
        }
    }
}
