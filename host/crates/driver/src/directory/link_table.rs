//! All links of the directory, by either of their ends, and the hosts that hooks may reach.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation*
//! increases each time it is set up again, so that stale traffic can be ignored. The *directory* is the cluster's
//! replicated metadata, kept by Raft group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use coracle_proto::GroupId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::hook::{Hook, HookHosts};
use super::pages::Pages;
use crate::links::{Receiver, Route};

/// The maximum number of links that a cycle search follows. Beyond it, every link to an fsm counts as part of a cycle.
const MAX_CYCLE_SEARCH: usize = 4096;

/// A link as configured in the directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The tenant of both ends.
    pub tenant: String,
    pub route: Route,
    /// The address and secret, if the route leads to a hook. A restored hook has none until it is linked again.
    pub hook: Option<Hook>,
}

/// When the replaced secret of a hook ceases to sign, the hook's sender, and its name.
type Overlap = (u64, GroupId, String);

impl Link {
    fn overlap(&self, sender: GroupId, name: &str) -> Option<Overlap> {
        Some((self.hook.as_ref()?.overlap_end()?, sender, name.to_owned()))
    }
}

/// The links of one fsm.
#[derive(Clone, Default)]
pub(super) struct Ends {
    pub(super) outgoing: BTreeMap<String, Link>,
    /// Senders, and their names for the links.
    pub(super) incoming: BTreeSet<(GroupId, String)>,
}

/// The directory's links. Clones share unchanged data, because the directory is cloned for every entry of group 0.
#[derive(Clone, Default)]
pub(super) struct LinkTable {
    /// The highest generation that any link has had.
    pub(super) generation: u64,
    /// The hosts that hooks may reach, by tenant.
    pub(super) hosts: Pages<String, HookHosts>,
    /// The generation at which each fsm was last linked with another. The value outlives that link.
    pub(super) joined: Pages<GroupId, u64>,
    ends: Pages<GroupId, Ends>,
    /// The total queue size per tenant, so that quota checks need not scan all links.
    queue_bytes: Pages<String, u64>,
    /// The hooks that have a replaced secret, so that no command has to look at all links.
    overlaps: Pages<Overlap, ()>,
}

/// The serialized part of the table, from which the indexes are rebuilt.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Stored {
    generation: u64,
    links: Vec<(GroupId, String, Link)>,
    hosts: Vec<(String, HookHosts)>,
    joined: Vec<(GroupId, u64)>,
}

impl LinkTable {
    /// Returns true if an older format, without this table, would lose data.
    pub(super) fn is_used(&self) -> bool {
        self.generation > 0 || self.hosts.len() + self.ends.len() + self.joined.len() > 0
    }

    /// The links of an fsm, if it has any.
    pub(super) fn ends(&self, group: GroupId) -> Option<&Ends> {
        self.ends.get(&group).map(|(_, ends)| ends)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.ends.iter().map(|(group, _)| *group)
    }

    /// Returns the total capacity of a tenant's queues.
    pub(super) fn queue_bytes(&self, tenant: &str) -> u64 {
        self.queue_bytes.get(tenant).map_or(0, |(_, sum)| *sum)
    }

    pub(super) fn insert(&mut self, sender: GroupId, name: String, link: Link) {
        self.remove(sender, &name);
        self.change_bytes(&link.tenant, |total| {
            total.saturating_add(link.route.queue_bytes)
        });
        if let Receiver::Fsm(receiver) = link.route.receiver {
            self.change_ends(receiver, |ends| {
                ends.incoming.insert((sender, name.clone()))
            });
        }
        if let Some(overlap) = link.overlap(sender, &name) {
            self.overlaps.insert(overlap, ());
        }
        self.change_ends(sender, |ends| ends.outgoing.insert(name, link));
    }

    pub(super) fn remove(&mut self, sender: GroupId, name: &str) {
        let Some(link) = self.change_ends(sender, |ends| ends.outgoing.remove(name)) else {
            return;
        };
        self.change_bytes(&link.tenant, |total| {
            total.saturating_sub(link.route.queue_bytes)
        });
        if let Receiver::Fsm(receiver) = link.route.receiver {
            self.change_ends(receiver, |ends| {
                ends.incoming.remove(&(sender, name.into()))
            });
        }
        if let Some(overlap) = link.overlap(sender, name) {
            self.overlaps.remove(&overlap);
        }
    }

    /// Forgets the replaced secrets that have ceased to sign. No reply depends on them, so older releases may keep
    /// theirs.
    pub(super) fn forget_secrets(&mut self, time: u64) {
        let all = self.overlaps.iter().map(|entry| &entry.0);
        let ended = all.take_while(|(end, ..)| *end <= time).cloned().collect();
        self.bound_overlaps(ended, time);
    }

    /// Keeps a secret that was replaced while the clock was ahead from signing until that time comes.
    pub(super) fn rewind_secrets(&mut self, to: u64) {
        let all = self.overlaps.iter().map(|entry| entry.0.clone()).collect();
        self.bound_overlaps(all, to);
    }

    fn bound_overlaps(&mut self, overlaps: Vec<Overlap>, time: u64) {
        for (_, sender, name) in overlaps {
            let link = self.ends(sender).and_then(|ends| ends.outgoing.get(&name));
            let mut link = link
                .expect("invariant: every replaced secret belongs to an existing link")
                .clone();
            if let Some(hook) = &mut link.hook {
                hook.bound_overlap(time);
            }
            self.insert(sender, name, link);
        }
    }

    /// Removes the links from an fsm, and those to it.
    pub(super) fn remove_fsm(&mut self, group: GroupId) {
        self.joined.remove(&group);
        let Ends { outgoing, incoming } = self.ends(group).cloned().unwrap_or_default();
        for (sender, name) in outgoing
            .into_keys()
            .map(|name| (group, name))
            .chain(incoming)
        {
            self.remove(sender, &name);
        }
    }

    /// Moves the links from an fsm, and those to it, to another group. Their generations stay.
    pub(super) fn move_fsm(&mut self, old: GroupId, new: GroupId) {
        let Ends { outgoing, incoming } = self.ends(old).cloned().unwrap_or_default();
        for (sender, name) in outgoing.into_keys().map(|name| (old, name)).chain(incoming) {
            // A link from the fsm to itself is listed twice.
            let Some(mut link) = self
                .ends(sender)
                .and_then(|ends| ends.outgoing.get(&name))
                .cloned()
            else {
                continue;
            };
            self.remove(sender, &name);
            if link.route.receiver == Receiver::Fsm(old) {
                link.route.receiver = Receiver::Fsm(new);
            }
            self.insert(if sender == old { new } else { sender }, name, link);
        }
    }

    fn change_ends<T>(&mut self, group: GroupId, change: impl FnOnce(&mut Ends) -> T) -> T {
        let ends = self.ends.get_mut(&group).map(std::mem::take);
        let mut ends = ends.unwrap_or_default();
        let result = change(&mut ends);
        if ends.outgoing.is_empty() && ends.incoming.is_empty() {
            self.ends.remove(&group);
        } else {
            self.ends.insert(group, ends);
        }
        result
    }

    fn change_bytes(&mut self, tenant: &str, change: impl FnOnce(u64) -> u64) {
        match change(self.queue_bytes(tenant)) {
            0 => drop(self.queue_bytes.remove(tenant)),
            sum => self.queue_bytes.insert(tenant.to_owned(), sum),
        }
    }

    fn stored(&self) -> Stored {
        let links = self.ends.iter().flat_map(|(sender, ends)| {
            let outgoing = ends.outgoing.iter();
            outgoing.map(|(name, link)| (*sender, name.clone(), link.clone()))
        });
        Stored {
            generation: self.generation,
            links: links.collect(),
            hosts: self.hosts.iter().cloned().collect(),
            joined: self.joined.iter().copied().collect(),
        }
    }

    /// The links of a group for which incoming messages may wait. Waiting for a link on a cycle could deadlock.
    pub(super) fn deferring_links(&self, group: GroupId) -> BTreeSet<String> {
        if self.incoming(group).next().is_none() || self.outgoing(group).next().is_none() {
            return BTreeSet::new();
        }
        let upstream = self.upstream_of(group);
        let acyclic = self
            .outgoing(group)
            .filter(|(_, link)| match link.route.receiver {
                Receiver::Fsm(to) => upstream
                    .as_ref()
                    .is_some_and(|groups| !groups.contains(&to)),
                Receiver::Hook { .. } => true,
            });
        acyclic.map(|(name, _)| name.clone()).collect()
    }

    /// A group and all groups from which a chain of links leads to it. Returns `None` if there are too many links.
    fn upstream_of(&self, group: GroupId) -> Option<BTreeSet<GroupId>> {
        let (mut found, mut unvisited) = (BTreeSet::from([group]), vec![group]);
        let mut budget = MAX_CYCLE_SEARCH;
        while let Some(receiver) = unvisited.pop() {
            for (sender, _) in self.incoming(receiver) {
                budget = budget.checked_sub(1)?;
                if found.insert(sender) {
                    unvisited.push(sender);
                }
            }
        }
        Some(found)
    }

    pub(super) fn get(&self, sender: GroupId, link: &str) -> Option<&Link> {
        self.ends(sender)?.outgoing.get(link)
    }

    /// The links on which a group sends, by name.
    pub(super) fn outgoing(&self, sender: GroupId) -> impl Iterator<Item = (&String, &Link)> {
        let ends = self.ends(sender).into_iter();
        ends.flat_map(|ends| &ends.outgoing)
    }

    /// The senders and names of the links that lead to a group.
    pub(super) fn incoming(&self, receiver: GroupId) -> impl Iterator<Item = (GroupId, &str)> {
        let ends = self.ends(receiver).into_iter();
        ends.flat_map(|ends| &ends.incoming)
            .map(|(sender, link)| (*sender, link.as_str()))
    }
}

impl PartialEq for LinkTable {
    fn eq(&self, other: &Self) -> bool {
        self.stored() == other.stored()
    }
}

impl Eq for LinkTable {}

impl fmt::Debug for LinkTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stored().fmt(f)
    }
}

impl Serialize for LinkTable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.stored().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for LinkTable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Stored::deserialize(deserializer)?;
        let mut table = Self {
            generation: stored.generation,
            ..Self::default()
        };
        for (sender, name, link) in stored.links {
            table.insert(sender, name, link);
        }
        for (tenant, hosts) in stored.hosts {
            table.hosts.insert(tenant, hosts);
        }
        for (group, generation) in stored.joined {
            table.joined.insert(group, generation);
        }
        Ok(table)
    }
}
