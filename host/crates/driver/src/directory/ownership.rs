//! The stored form of tenant ids and measured storage, and the commands that change them.

use std::collections::BTreeMap;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::pages::Pages;
use super::state::{CommandResult, DirectoryState};
use super::storage_usage::{QueueUsage, StorageUsage};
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
