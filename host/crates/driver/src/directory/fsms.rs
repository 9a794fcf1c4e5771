//! All fsms of the directory, by name and by group.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::collections::BTreeMap;
use std::fmt;

use coracle_proto::{GroupId, NodeId};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::fsm::{Fsm, GroupMembers, Placement};
use super::pages::Pages;
use super::refusal::Refusal;
use super::state::CommandResult;
use super::tenant::{ResourceTotals, tenant_of};

/// The fsms, encoded as a map by name. Clones share unchanged data, because the directory is cloned for every entry of
/// group 0.
#[derive(Clone, Default)]
pub struct Fsms {
    by_name: Pages<String, Fsm>,
    names: Pages<GroupId, String>,
    /// The resource totals per tenant, so that quota checks need not scan all fsms.
    totals: Pages<String, ResourceTotals>,
}

impl Fsms {
    /// Returns the names and fsms, in order of name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Fsm)> + Clone {
        self.by_name.iter().map(|(name, fsm)| (name, fsm))
    }

    /// The names, ascending.
    pub fn keys(&self) -> impl Iterator<Item = &String> + Clone {
        self.iter().map(|(name, _)| name)
    }

    /// Returns the fsms, in order of name.
    pub fn values(&self) -> impl Iterator<Item = &Fsm> + Clone {
        self.iter().map(|(_, fsm)| fsm)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub fn get(&self, name: &str) -> Option<&Fsm> {
        self.by_name.get(name).map(|(_, fsm)| fsm)
    }

    /// Returns an fsm for modification. The caller must not change its group or initial limits.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Fsm> {
        self.by_name.get_mut(name)
    }

    /// Returns the groups added, removed or changed since `before`. May include duplicates and unchanged groups.
    pub fn changed<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = GroupId> + 'a {
        let (now, before) = (&self.by_name, &before.by_name);
        let differ = now.unshared(before).chain(before.unshared(now));
        differ.map(|(_, fsm)| fsm.group)
    }

    pub(crate) fn of(&self, group: GroupId) -> Option<(&str, &Fsm)> {
        let (_, name) = self.names.get(&group)?;
        Some((name, self.get(name)?))
    }

    pub(super) fn of_mut(&mut self, group: GroupId) -> Option<&mut Fsm> {
        let (_, name) = self.names.get(&group)?;
        self.by_name.get_mut(name)
    }

    /// Returns the total initial limits of a tenant's fsms, or `None` if it has no fsm.
    pub(super) fn totals_of(&self, tenant: &str) -> Option<ResourceTotals> {
        self.totals.get(tenant).map(|(_, totals)| *totals)
    }

    fn update_totals(&mut self, tenant: &str, change: impl FnOnce(&mut ResourceTotals)) {
        let mut totals = self.totals_of(tenant).unwrap_or_default();
        change(&mut totals);
        if totals == ResourceTotals::default() {
            self.totals.remove(tenant);
        } else {
            self.totals.insert(tenant.to_owned(), totals);
        }
    }

    pub(super) fn insert(&mut self, name: String, fsm: Fsm) {
        self.remove(&name);
        self.update_totals(tenant_of(&name), |totals| totals.add(&fsm.limits));
        self.names.insert(fsm.group, name.clone());
        self.by_name.insert(name, fsm);
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some(removed) = self.by_name.remove(name) {
            self.names.remove(&removed.1.group);
            self.update_totals(tenant_of(name), |totals| totals.subtract(&removed.1.limits));
        }
    }

    /// Applies `change` to the node list of each fsm that is placed on named nodes.
    pub(super) fn update_named_nodes(&mut self, change: impl Fn(&mut Vec<NodeId>)) {
        let before = self.clone();
        for (name, _) in before
            .iter()
            .filter(|(_, fsm)| matches!(fsm.placement, Placement::Nodes(_)))
        {
            if let Some(Placement::Nodes(nodes)) = self.get_mut(name).map(|fsm| &mut fsm.placement)
            {
                change(nodes);
            }
        }
    }

    pub(super) fn report_members(
        &mut self,
        group: GroupId,
        members: GroupMembers,
    ) -> CommandResult {
        let unknown = Refusal::UnknownGroup { group: group.0 };
        let fsm = self.of_mut(group).ok_or(unknown)?;
        // Ignore an outdated report, which a deposed leader may send late.
        if fsm
            .members
            .as_ref()
            .is_none_or(|old| old.index <= members.index)
        {
            fsm.members = Some(members);
        }
        Ok(Vec::new())
    }

    /// Refuses to drop a node while an fsm is placed on it.
    pub(super) fn check_vacated(&self, node: NodeId) -> Result<(), Refusal> {
        match self.iter().find(|(_, fsm)| fsm.is_placed_on(node)) {
            Some((name, _)) => Err(Refusal::NotVacated {
                name: name.clone(),
                node: node.0,
            }),
            None => Ok(()),
        }
    }

    /// Returns the name of a group's fsm. Fails if the fsm is unknown or retiring.
    pub(super) fn active_name(&self, group: GroupId) -> Result<&str, Refusal> {
        match self.of(group) {
            Some((name, fsm)) if !fsm.retiring => Ok(name),
            Some((name, _)) => Err(Refusal::Retiring {
                name: name.to_owned(),
                group: group.0,
            }),
            None => Err(Refusal::UnknownGroup { group: group.0 }),
        }
    }

    pub(super) fn copy_of(&self, group: GroupId) -> Result<(String, Fsm), Refusal> {
        let (name, fsm) = self
            .of(group)
            .ok_or(Refusal::UnknownGroup { group: group.0 })?;
        Ok((name.to_owned(), fsm.clone()))
    }
}

impl FromIterator<(String, Fsm)> for Fsms {
    fn from_iter<I: IntoIterator<Item = (String, Fsm)>>(all: I) -> Self {
        let mut fsms = Self::default();
        for (name, fsm) in all {
            fsms.insert(name, fsm);
        }
        fsms
    }
}

impl PartialEq for Fsms {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Fsms {}

impl fmt::Debug for Fsms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for Fsms {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.by_name.len()))?;
        for (name, fsm) in self.iter() {
            map.serialize_entry(name, fsm)?;
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for Fsms {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, Fsm>::deserialize(deserializer).map(Self::from_iter)
    }
}
