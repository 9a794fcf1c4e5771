//! The bounded list of records in the audit trail.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::audit::Written;
use super::pages::Pages;

/// The maximum number of audit records in the directory. The nodes keep more in files.
pub const MAX_DEEDS: usize = 1000;

/// The most recent audit records, encoded as a list. Clones share unchanged data, because the directory is cloned for
/// every entry of group 0.
#[derive(Clone, Default)]
pub struct Deeds {
    /// The records, in order of start.
    all: Pages<u64, Written>,
    begun: u64,
    /// The number of records per tenant. `None` stands for the cluster.
    counts: Arc<BTreeMap<Option<String>, usize>>,
}

impl Deeds {
    /// Returns the records, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Written> {
        self.all.iter().map(|(_, written)| written)
    }

    /// Adds a record. If the list is full, evicts the oldest record of the tenant that has the most, so that one tenant
    /// cannot flush out another's records.
    pub(super) fn add(&mut self, written: Written) {
        let counts = Arc::make_mut(&mut self.counts);
        let tenant = written.deed.place.tenant().map(str::to_owned);
        *counts.entry(tenant).or_default() += 1;
        self.all.insert(self.begun, written);
        self.begun += 1;
        let most = counts.iter_mut().max_by_key(|(_, count)| **count);
        let Some((most, count)) = most.filter(|_| self.all.len() > MAX_DEEDS) else {
            return;
        };
        let is_its = |it: &&(u64, Written)| it.1.deed.place.tenant() == most.as_deref();
        let oldest = self.all.iter().find(is_its).map(|(place, _)| *place);
        if let Some(place) = oldest {
            self.all.remove(&place);
            *count -= 1;
        }
        counts.retain(|_, count| *count > 0);
    }

    /// Returns the newest record with this id.
    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Written> {
        let (place, _) = self.all.iter().rfind(|(_, written)| written.id == id)?;
        self.all.get_mut(&{ *place })
    }
}

impl PartialEq for Deeds {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Deeds {}

impl fmt::Debug for Deeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for Deeds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.iter()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Deeds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut deeds = Self::default();
        for written in Vec::deserialize(deserializer)? {
            deeds.add(written);
        }
        Ok(deeds)
    }
}
