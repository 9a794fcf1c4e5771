//! Decides from the reports of all nodes whether a group accepts commands.
//!
//! Health, status, the fsm listings, the metrics and the console all use this computation, so they cannot disagree.
//!
//! A *survey* is the set of health reports from all nodes that respond.

use std::collections::BTreeMap;

use coracle_client::{Availability, AvailabilityList, FsmAvailability};
use coracle_driver::directory::{DirectoryState, Fsm};
use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, NodeId};

use super::{ReplicaProblem, Report, Survey, paused};

/// Returns the availability of `fsms`, which must be sorted by name.
pub(crate) fn list<'a>(
    fsms: impl Iterator<Item = (&'a String, &'a Fsm)>,
    survey: &Survey,
) -> AvailabilityList {
    let mut list = AvailabilityList::default();
    for (name, fsm) in fsms.filter(|(_, fsm)| !fsm.retiring) {
        let wanted = fsm.replica_set().map(|set| usize::from(set.count));
        list.fsms
            .push(Voters::of(fsm).availability(name, wanted, survey));
    }
    list
}

/// Why a group accepts no commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OutageCause {
    Majority,
    Room,
    Restore,
    Replica,
    Zones,
    Leader,
    Directory,
    Progress,
}

impl OutageCause {
    pub(super) fn problem(self) -> &'static str {
        match self {
            Self::Majority => "no majority of the voters is reachable",
            Self::Room => "too few voters have enough free disk space",
            Self::Restore => "waiting for a restore to provide the initial state",
            Self::Replica => "no replica can serve requests",
            Self::Zones => "the reachable voters span fewer zones than commits wait for",
            Self::Leader => "there is no leader",
            Self::Directory => {
                "no node accepts requests, because none has a current copy of the cluster directory"
            }
            Self::Progress => "commands make no progress",
        }
    }

    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Majority => {
                "start the nodes that are down; only if they are permanently lost, see `coracle recover --help`"
            }
            Self::Room => {
                "free disk space, start the nodes that are down, or take a snapshot so that the log shrinks"
            }
            Self::Restore => {
                "if no restore is in progress, run `coracle restore LOCATION --fsm FSM`. If you have no backup, \
                 remove the fsm, which is empty, and create it again"
            }
            Self::Replica => "see the findings for each node",
            Self::Zones => {
                "restart the nodes of the unavailable zone, or run `coracle config set raft.commit_zones 0 \
                 --all-nodes`"
            }
            Self::Leader => {
                "wait a few seconds; if the problem persists, check that the nodes can reach each other over UDP"
            }
            Self::Directory => {
                "start the nodes that are down, and check that the nodes reach each other over UDP"
            }
            Self::Progress => {
                "wait if an upgrade, a snapshot or a restore is in progress. Otherwise check the log, disk and network \
                 of the leader, which `coracle status` names"
            }
        }
    }
}

/// The voters of a group.
pub(super) struct Voters {
    pub(super) group: GroupId,
    pub(super) all: Vec<NodeId>,
    pub(super) witnesses: Vec<NodeId>,
    /// The nodes to which a replica moves.
    pub(super) coming: Vec<NodeId>,
}

impl Voters {
    pub(super) fn of(fsm: &Fsm) -> Self {
        let present = fsm.present();
        Self {
            group: fsm.group,
            all: present.voters.union(&present.witnesses).copied().collect(),
            witnesses: present.witnesses.into_iter().collect(),
            coming: fsm.coming(),
        }
    }

    /// Returns the voters of the cluster directory among `nodes`.
    pub(super) fn of_directory(directory: &DirectoryState, nodes: &[NodeId]) -> Self {
        let votes = |node: &NodeId| {
            let member = directory.members.nodes.get(node);
            member.is_none_or(|member| member.role.votes())
        };
        Self {
            group: GroupId::SYSTEM,
            all: nodes.iter().copied().filter(votes).collect(),
            witnesses: Vec::new(),
            coming: Vec::new(),
        }
    }

    /// The voters that keep the state.
    fn replicas(&self) -> impl Iterator<Item = &NodeId> {
        self.all
            .iter()
            .filter(|node| !self.witnesses.contains(node))
    }

    /// Computes an fsm's availability. `wanted` is the configured number of replicas, if the fsm has one.
    fn availability(&self, name: &str, wanted: Option<usize>, survey: &Survey) -> FsmAvailability {
        let reports = self.replicas().filter_map(|node| survey.get(node));
        let working = Vec::from_iter(
            reports
                .filter(|report| !report.is_full && !report.troubles.contains_key(&self.group.0)),
        );
        let wanted = wanted.unwrap_or_else(|| self.replicas().count());
        let spare = self.spare(survey);
        let mut fsm = FsmAvailability::default();
        (fsm.availability, fsm.reason) = match spare {
            Err(lack) => (Availability::Unavailable, Some(lack.problem().to_owned())),
            Ok(_) if working.iter().all(|report| report.is_incomplete) => (
                Availability::Unknown,
                Some(
                    "the fsm's nodes are catching up, or run a release that does not report health"
                        .to_owned(),
                ),
            ),
            Ok(_) if working.len() < wanted => (
                Availability::UnderReplicated,
                Some(format!("{} of {wanted} replicas work", working.len())),
            ),
            Ok(_) => (Availability::Available, None),
        };
        name.clone_into(&mut fsm.name);
        fsm.paused = paused::is_paused(survey, self.group);
        fsm.nodes = self.replicas().map(|node| node.0).collect();
        fsm.replicas = working.len() as u64;
        fsm.wanted_replicas = wanted as u64;
        fsm.survives = spare.unwrap_or(0) as u64;
        fsm
    }

    /// Returns how many more voters may fail, or why the group already accepts no commands.
    pub(super) fn spare(&self, survey: &Survey) -> Result<usize, OutageCause> {
        let (group, quorum) = (&self.group.0, majority(self.all.len()));
        let voters = || self.all.iter().filter_map(|node| survey.get(node));
        let replicas = || self.replicas().filter_map(|node| survey.get(node));
        if voters().count() < quorum {
            return Err(OutageCause::Majority);
        }
        // The directory accepts the commands that free space, however full the disks are.
        let is_fsm = self.group != GroupId::SYSTEM;
        let with_room = || voters().filter(|report| !(is_fsm && report.is_full));
        if with_room().count() < quorum || is_fsm && replicas().all(|report| report.is_short) {
            return Err(OutageCause::Room);
        }
        if survey
            .values()
            .any(|report| report.unfilled.contains(group))
        {
            return Err(OutageCause::Restore);
        }
        let serving = replicas().filter(|report| !report.troubles.contains_key(group));
        let able = serving
            .filter(|report| !(is_fsm && report.is_short))
            .count();
        let others = able.checked_sub(1).ok_or(OutageCause::Replica)?;
        let in_zones = spare_in_zones(&Vec::from_iter(replicas()))?;
        if replicas().all(|report| report.leaderless.contains(group)) {
            return Err(OutageCause::Leader);
        }
        if is_fsm && survey.values().all(|report| report.is_isolated) {
            return Err(OutageCause::Directory);
        }
        if survey
            .values()
            .any(|report| report.work.commands.contains(group))
        {
            return Err(OutageCause::Progress);
        }
        // A halted replica still stores entries, whereas a replica that is behind cannot store the next entry.
        let storing = with_room()
            .filter(|report| report.troubles.get(group) != Some(&ReplicaProblem::Behind));
        Ok(others
            .min(storing.count().saturating_sub(quorum))
            .min(in_zones))
    }
}

/// Returns how many voters may fail before too few zones remain. The strictest setting counts, because any voter may
/// become leader.
fn spare_in_zones(voters: &[&Report]) -> Result<usize, OutageCause> {
    let mut zones = BTreeMap::<&str, usize>::new();
    for zone in voters.iter().filter_map(|report| report.zone.as_deref()) {
        *zones.entry(zone).or_default() += 1;
    }
    if voters
        .iter()
        .all(|report| report.commit_zones > zones.len().max(1))
    {
        return Err(OutageCause::Zones);
    }
    let needed = voters
        .iter()
        .map(|report| report.commit_zones)
        .max()
        .unwrap_or(0);
    if needed < 2 {
        return Ok(usize::MAX);
    }
    let mut sizes = Vec::from_iter(zones.into_values());
    sizes.sort_unstable();
    let smallest = sizes.iter().rev().skip(needed - 1);
    Ok(smallest.sum::<usize>().saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use coracle_client::Availability::{Available, Unavailable, UnderReplicated, Unknown};
    use serde_json::{Value, json};

    use super::*;

    /// Assesses group 9 on the first three of five nodes. A null report stands for a node that is down.
    fn assess(wanted: usize, reports: [&Value; 5]) -> (Availability, u64, u64) {
        let answers = (1..)
            .map(NodeId)
            .zip(reports)
            .filter(|(_, report)| !report.is_null());
        let survey: Survey = answers
            .map(|(node, report)| (node, serde_json::from_value(report.clone()).unwrap()))
            .collect();
        let voters = Voters {
            group: GroupId(9),
            all: (1..=3).map(NodeId).collect(),
            witnesses: Vec::new(),
            coming: Vec::new(),
        };
        let fsm = voters.availability("kv", Some(wanted), &survey);
        assert_eq!(fsm.reason.is_none(), fsm.availability == Available);
        (fsm.availability, fsm.replicas, fsm.survives)
    }

    #[test]
    fn only_the_working_replicas_of_the_fsm_count() {
        let (up, down) = (&json!({}), &Value::Null);
        let full = &json!({"is_short": true, "is_full": true});
        let halted = &json!({"troubles": {"9": "stuck"}});
        assert_eq!(assess(3, [up, up, up, down, full]), (Available, 3, 1));
        assert_eq!(assess(5, [up; 5]), (UnderReplicated, 3, 1));
        assert_eq!(assess(3, [down, up, up, up, up]), (UnderReplicated, 2, 0));
        assert_eq!(assess(3, [full, up, up, up, up]), (UnderReplicated, 2, 0));
        assert_eq!(assess(3, [halted, up, up, up, up]), (UnderReplicated, 2, 1));
        assert_eq!(assess(3, [down, down, up, up, up]), (Unavailable, 1, 0));
    }

    #[test]
    fn running_replicas_do_not_imply_that_commands_succeed() {
        let (up, stalled) = (&json!({}), &json!({"work": {"commands": [9]}}));
        let (isolated, incomplete) = (
            &json!({"is_isolated": true}),
            &json!({"is_incomplete": true}),
        );
        assert_eq!(assess(3, [stalled, up, up, up, up]).0, Unavailable);
        assert_eq!(assess(3, [isolated; 5]).0, Unavailable);
        assert_eq!(assess(3, [isolated, incomplete, up, up, up]).0, Available);
        assert_eq!(
            assess(3, [incomplete, incomplete, incomplete, up, up]).0,
            Unknown
        );
    }
}
