//! The bounded list of records in the audit trail.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::audit::AuditRecord;
use super::pages::Pages;

/// The maximum number of audit records in the directory. The nodes keep more in files.
pub const MAX_AUDIT_RECORDS: usize = 1000;

/// The most recent audit records, encoded as a list. Clones share unchanged data, because the directory is cloned for
/// every entry of group 0.
#[derive(Clone, Default)]
pub struct AuditRecords {
    /// The records, in order of start.
    all: Pages<u64, AuditRecord>,
    next_key: u64,
    /// The number of records per tenant. `None` stands for the cluster.
    counts: Arc<BTreeMap<Option<String>, usize>>,
}

impl AuditRecords {
    /// Returns the records, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &AuditRecord> {
        self.all.iter().map(|(_, written)| written)
    }

    /// Adds a record. If the list is full, evicts the oldest record of the tenant that has the most, so that one tenant
    /// cannot flush out another's records.
    pub(super) fn add(&mut self, written: AuditRecord) {
        let counts = Arc::make_mut(&mut self.counts);
        let tenant = written.deed.place.tenant().map(str::to_owned);
        *counts.entry(tenant).or_default() += 1;
        self.all.insert(self.next_key, written);
        self.next_key += 1;
        let largest = counts.iter_mut().max_by_key(|(_, count)| **count);
        let Some((largest, count)) = largest.filter(|_| self.all.len() > MAX_AUDIT_RECORDS) else {
            return;
        };
        let is_of_tenant =
            |entry: &&(u64, AuditRecord)| entry.1.deed.place.tenant() == largest.as_deref();
        let oldest = self.all.iter().find(is_of_tenant).map(|(place, _)| *place);
        if let Some(place) = oldest {
            self.all.remove(&place);
            *count -= 1;
        }
        counts.retain(|_, count| *count > 0);
        debug_assert_eq!(
            self.all.len(),
            MAX_AUDIT_RECORDS,
            "one eviction restores the limit"
        );
    }

    /// Returns the newest record with this id.
    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut AuditRecord> {
        let (place, _) = self.all.iter().rfind(|(_, written)| written.id == id)?;
        self.all.get_mut(&{ *place })
    }
}

impl PartialEq for AuditRecords {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for AuditRecords {}

impl fmt::Debug for AuditRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for AuditRecords {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.iter()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AuditRecords {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut deeds = Self::default();
        for written in Vec::deserialize(deserializer)? {
            deeds.add(written);
        }
        Ok(deeds)
    }
}
