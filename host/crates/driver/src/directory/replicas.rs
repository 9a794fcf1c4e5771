//! Fsms with a number of replicas, and the rules for that number (docs/placement.md).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use coracle_proto::{GroupId, Index, NodeId};
use serde::{Deserialize, Serialize};

use super::fsm::{NewFsm, Placement};
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};
use super::tenant::tenant_of;

/// Replicas that an fsm may ask for: each command waits for a majority of them.
pub const MAX_REPLICAS: u8 = 9;

/// The replicas of an fsm whose nodes the cluster chooses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSet {
    /// How many were asked for.
    pub count: u8,
    /// Where they are to be, ascending and never empty. The group follows, so its members may be others for a while.
    pub nodes: Vec<NodeId>,
    /// Why `nodes` has last changed.
    pub reason: MoveReason,
}

/// Why a replica moves, the urgent reasons first. New variants are added at the end only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MoveReason {
    /// Its node is being removed, or has become a witness.
    Leaving,
    /// Its node has been unusable for too long.
    Down,
    /// The fsm has too many replicas, or too few.
    Count,
    Drained,
    /// Its zone has too many of the fsm's replicas.
    Zone,
    /// Its node has more load than another.
    Balance,
    /// Its node is out of disk or memory. Only with the feature `progress`.
    Full,
}

impl MoveReason {
    /// Its word, in JSON and in the manual.
    pub fn word(self) -> &'static str {
        match self {
            Self::Leaving => "leaving",
            Self::Down => "down",
            Self::Count => "count",
            Self::Drained => "drained",
            Self::Zone => "zone",
            Self::Balance => "balance",
            Self::Full => "full",
        }
    }

    /// Whether the move is worth an fsm's zone or its way back from an upgrade.
    pub fn is_urgent(self) -> bool {
        self <= Self::Count
    }
}

/// How many replicas the fsms of a tenant get, and may ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReplicaRule {
    pub replicas: Option<u8>,
    pub min: Option<u8>,
    pub max: Option<u8>,
}

impl ReplicaRule {
    /// What a new fsm gets that names no number; none if it runs on all nodes.
    pub fn default_count(self) -> Option<u8> {
        self.replicas.or(self.max)
    }

    pub fn bounds(self) -> RangeInclusive<u8> {
        self.min.unwrap_or(1)..=self.max.unwrap_or(MAX_REPLICAS)
    }

    /// Refuses a number outside its bounds.
    pub fn check_count(self, count: u8) -> Result<(), Refusal> {
        let (min, max) = self.bounds().into_inner();
        match self.bounds().contains(&count) {
            true => Ok(()),
            false => Err(Refusal::BadReplicas { count, min, max }),
        }
    }

    /// Refuses a rule that contradicts itself.
    pub fn check(self) -> Result<(), Refusal> {
        let numbers = [
            Some(1),
            self.min,
            self.replicas,
            self.max,
            Some(MAX_REPLICAS),
        ];
        match numbers.iter().flatten().is_sorted() {
            true => Ok(()),
            false => Err(Refusal::BadReplicaRule {
                numbers: [self.min, self.replicas, self.max]
                    .into_iter()
                    .flatten()
                    .collect(),
            }),
        }
    }
}

/// What the cluster's admin has set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlacementRules {
    pub cluster: ReplicaRule,
    /// Each takes the place of the cluster's rule. None of them is empty.
    pub tenants: BTreeMap<String, ReplicaRule>,
    /// How long a node may be down before its replicas are replaced; for ever if this is not set.
    pub replace_after_seconds: Option<u64>,
}

impl PlacementRules {
    /// The rule that holds for a tenant.
    pub fn of(&self, tenant: &str) -> ReplicaRule {
        self.tenants.get(tenant).copied().unwrap_or(self.cluster)
    }
}

/// A change of placement. Repeating one is fine. New variants are added at the end only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementStep {
    SetClusterRule {
        rule: ReplicaRule,
        replace_after_seconds: Option<u64>,
    },
    /// With an empty rule, the tenant goes by the cluster's again.
    SetTenantRule { tenant: String, rule: ReplicaRule },
    /// Gives an fsm a number of replicas. It keeps its voters until they are moved.
    SetCount {
        group: GroupId,
        count: u8,
        /// Only the cluster's admin names the nodes of an fsm, so nobody else may undo that.
        by_admin: bool,
    },
    /// Gives an fsm other nodes. Without effect unless it still has those that this was decided on.
    Move {
        group: GroupId,
        before: Vec<NodeId>,
        after: Vec<NodeId>,
        reason: MoveReason,
    },
}

impl DirectoryState {
    /// Creates an fsm whose first voters are the nodes of its replicas.
    pub(super) fn create_placed(
        &mut self,
        index: Index,
        mut new: NewFsm,
        count: u8,
        (base, for_restore): (Index, bool),
    ) -> CommandResult {
        let name = new.name.clone();
        if let Some(old) = self.fsms.get(&name) {
            if !old.retiring && old.replica_set().is_none_or(|it| it.count != count) {
                let group = old.group.0;
                return Err(Refusal::NameTaken { name, group });
            }
            // A repeated request may have met other loads.
            new.nodes.clone_from(&old.nodes);
            return self.create(index, new, base);
        }
        self.placement.of(tenant_of(&name)).check_count(count)?;
        self.check_hosts(&new.nodes, &[])?;
        let (nodes, reason) = (new.nodes.clone(), MoveReason::Count);
        let reply = match for_restore {
            true => self.create_for_restore(index, new, base)?,
            false => self.create(index, new, base)?,
        };
        self.set_replicas(
            GroupId(index),
            ReplicaSet {
                count,
                nodes,
                reason,
            },
        );
        Ok(reply)
    }

    pub(super) fn step_placement(&mut self, step: PlacementStep) -> CommandResult {
        match step {
            PlacementStep::SetClusterRule {
                rule,
                replace_after_seconds,
            } => {
                rule.check()?;
                self.placement.cluster = rule;
                self.placement.replace_after_seconds = replace_after_seconds;
            }
            PlacementStep::SetTenantRule { tenant, rule } => {
                rule.check()?;
                self.check_tenant(&tenant)?;
                match rule == ReplicaRule::default() {
                    true => self.placement.tenants.remove(&tenant),
                    false => self.placement.tenants.insert(tenant, rule),
                };
            }
            PlacementStep::SetCount {
                group,
                count,
                by_admin,
            } => self.set_count(group, count, by_admin)?,
            PlacementStep::Move {
                group,
                before,
                after,
                reason,
            } => {
                let set = self.fsm_of(group).and_then(|(_, fsm)| fsm.replica_set());
                if let Some(count) = set.filter(|it| it.nodes == before).map(|it| it.count) {
                    self.check_hosts(&after, &before)?;
                    let nodes = after;
                    self.set_replicas(
                        group,
                        ReplicaSet {
                            count,
                            nodes,
                            reason,
                        },
                    );
                }
            }
        }
        Ok(Vec::new())
    }

    fn set_count(&mut self, group: GroupId, count: u8, by_admin: bool) -> Result<(), Refusal> {
        let unknown = Refusal::UnknownGroup { group: group.0 };
        let (name, fsm) = self.fsm_of(group).ok_or(unknown)?;
        self.placement.of(tenant_of(name)).check_count(count)?;
        let set = match &fsm.placement {
            Placement::Replicas(set) => ReplicaSet {
                count,
                ..set.clone()
            },
            Placement::Nodes(_) if !by_admin => {
                let name = name.to_owned();
                return Err(Refusal::NodesNamed { name });
            }
            Placement::Nodes(_) | Placement::All => {
                // Its learners have the state already.
                let wanted = self.wanted(fsm);
                let keep = wanted.voters.len().max(count.into());
                let all = wanted.voters.into_iter().chain(wanted.learners);
                let mut nodes = Vec::from_iter(all.take(keep));
                nodes.sort_unstable();
                self.check_hosts(&nodes, &[])?;
                let reason = MoveReason::Count;
                ReplicaSet {
                    count,
                    nodes,
                    reason,
                }
            }
        };
        self.set_replicas(group, set);
        Ok(())
    }

    fn set_replicas(&mut self, group: GroupId, set: ReplicaSet) {
        let fsm = self.fsms.of_mut(group);
        fsm.expect("invariant: the fsm was looked up").placement = Placement::Replicas(set);
    }

    /// Refuses nodes that can get no replica, unless they had one `before`.
    fn check_hosts(&self, nodes: &[NodeId], before: &[NodeId]) -> Result<(), Refusal> {
        if nodes.is_empty() || !nodes.is_sorted_by(|a, b| a < b) {
            return Err(Refusal::BadNodes);
        }
        let mut new = nodes.iter().filter(|node| !before.contains(node));
        match new.find(|node| !self.members.runs_fsms(**node)) {
            Some(node) => Err(Refusal::BadPlacement { node: node.0 }),
            None => Ok(()),
        }
    }

    /// Refuses to let a node go while an fsm is to have a replica there.
    pub(super) fn check_vacated(&self, node: NodeId) -> Result<(), Refusal> {
        match self.fsms.iter().find(|(_, fsm)| fsm.is_placed_on(node)) {
            Some((name, _)) => Err(Refusal::NotVacated {
                name: name.clone(),
                node: node.0,
            }),
            None => Ok(()),
        }
    }
}
