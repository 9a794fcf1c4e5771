//! Checks that a committed entry is durable on a majority (thesis §3.5).
//!
//! The entry, or a later one, must have reached that majority in its own term. An entry from an older term can still be
//! overwritten even if a majority has it (thesis §3.6.2, figure 3.7).

use std::collections::{BTreeMap, BTreeSet};

use coracle_proto::{Configuration, Entry, GroupId, LogId, NodeId, ReplicaId};

use super::membership::{Membership, is_quorum};
use super::shadow::{Image, Shadow};
use super::{Check, Invariants, violated};
use crate::settings::zone_of;

const NAME: &str = "commit quorum";

/// Checks each entry when it is first reported as committed.
#[derive(Debug, Default)]
pub(super) struct CommitQuorum;

impl CommitQuorum {
    pub(super) fn committed(
        &self,
        last: LogId,
        membership: &Membership,
        shadows: &BTreeMap<NodeId, Shadow>,
    ) -> Check {
        let count = Count::new(last, membership, shadows);
        if count.is_quorum(|durable| durable.holds_since_its_term(last)) {
            return Ok(());
        }
        let holders = shadows
            .iter()
            .filter(|(_, shadow)| shadow.has_had(|log| log.holds(last)));
        let holders: Vec<_> = holders.map(|(node, _)| node.to_string()).collect();
        let holders = holders.join(", ");
        if !count.is_quorum(|durable| durable.holds(last)) {
            let now = membership.last();
            return violated(
                NAME,
                format!("{last} is committed, but durable only on [{holders}] of {now}"),
            );
        }
        let logs = shadows.values().map(|shadow| &shadow.asked);
        let logs = logs.filter(|log| log.holds(last));
        let mut later = logs.flat_map(|log| log.entries.iter().map(Entry::id));
        let committed = |id: LogId| {
            let count = Count::new(id, membership, shadows);
            count.is_quorum(|durable| durable.holds_since_its_term(id))
        };
        if later.any(|id| id.index > last.index && committed(id)) {
            return Ok(());
        }
        violated(
            NAME,
            format!(
                "{last} is committed on [{holders}], but neither it nor any later one in its term"
            ),
        )
    }
}

impl Invariants {
    /// Checks that a group's newly committed entry is durable, with its payload, on voters in two zones.
    pub fn committed_in_zones(&self, group: GroupId) -> Check {
        let Some(of) = self.groups.get(&group) else {
            return Ok(());
        };
        let committed = &of.state_machine_safety;
        let Some(last) = committed.entries(committed.last()).last().map(Entry::id) else {
            return Ok(());
        };
        match Count::new(last, &of.membership, &of.shadows).is_in_two_zones(last) {
            true => Ok(()),
            false => violated(
                "zones",
                format!("{last} of {group} is committed, but not durable in two zones"),
            ),
        }
    }
}

/// Counts the replicas that have an entry.
struct Count<'a> {
    configurations: Vec<Configuration>,
    shadows: &'a BTreeMap<NodeId, Shadow>,
}

impl<'a> Count<'a> {
    fn new(id: LogId, membership: &Membership, shadows: &'a BTreeMap<NodeId, Shadow>) -> Self {
        // A leader uses the last configuration in its log, which may not be committed yet.
        let later = shadows
            .values()
            .flat_map(|shadow| shadow.asked.configurations().chain(&shadow.fleeting));
        let later = later.filter(|later| later.index > id.index);
        let first = membership.at(id.index).cloned();
        Self {
            configurations: first.into_iter().chain(later.cloned()).collect(),
            shadows,
        }
    }

    fn is_quorum(&self, holds: impl Fn(&Image) -> bool) -> bool {
        let mut configurations = self.configurations.iter();
        configurations.any(|configuration| is_quorum(configuration, |id| self.has_had(id, &holds)))
    }

    fn is_in_two_zones(&self, entry: LogId) -> bool {
        self.configurations.iter().any(|configuration| {
            let spans = |half: &BTreeSet<ReplicaId>| {
                let full = half.difference(&configuration.witnesses);
                let holders = full.filter(|id| self.has_had(id, |log| log.holds(entry)));
                let zones: BTreeSet<_> = holders.filter_map(|id| zone_of(id.node)).collect();
                half.is_empty() || zones.len() > 1
            };
            spans(&configuration.voters) && spans(&configuration.outgoing)
        })
    }

    fn has_had(&self, id: &ReplicaId, holds: impl Fn(&Image) -> bool) -> bool {
        let shadow = self.shadows.get(&id.node);
        shadow.is_some_and(|shadow| shadow.has_had(|log| log.born == id.born && holds(log)))
    }
}
