//! Fsms placed by replica count, and the rules for that count (docs/operators/placement.md).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use coracle_proto::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::fsm::Placement;
use super::fsms::Fsms;
use super::members::ClusterMembers;
use super::node::NodeRole;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState};
use super::tenant::{Quotas, check_tenant, tenant_of};

/// The maximum number of replicas of an fsm. Each command waits for a majority of them.
pub const MAX_REPLICAS: u8 = 9;

/// The replicas of an fsm whose nodes the cluster chooses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSet {
    /// The requested number of replicas.
    pub count: u8,
    /// The desired nodes, sorted and never empty. The group's actual members may lag behind.
    pub nodes: Vec<NodeId>,
    /// Why `nodes` has last changed.
    pub reason: MoveReason,
}

/// Why a replica moves, the urgent reasons first. New variants are added at the end only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MoveReason {
    /// The replica's node is being removed, or has become a witness.
    Leaving,
    /// The replica's node has been unusable for too long.
    Down,
    /// The fsm has too many replicas, or too few.
    Count,
    Drained,
    /// The replica's zone has too many of the fsm's replicas.
    Zone,
    /// The replica's node has more load than another.
    Balance,
    /// The replica's node is out of disk space or memory. Requires the feature `progress`.
    Full,
}

impl MoveReason {
    /// Returns the name used in JSON and in the manual.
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

    /// Returns true if the move may sacrifice an fsm's zone spread or rollback option.
    pub fn is_urgent(self) -> bool {
        self <= Self::Count
    }
}

/// The default, minimum and maximum number of replicas for a tenant's fsms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReplicaRule {
    pub replicas: Option<u8>,
    pub min: Option<u8>,
    pub max: Option<u8>,
}

impl ReplicaRule {
    /// Returns the default number of replicas, or `None` if new fsms run on all nodes.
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

/// The placement rules set by the cluster's admin.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlacementRules {
    pub cluster: ReplicaRule,
    /// The per-tenant rules, which override the cluster's rule. No rule is empty.
    pub tenants: BTreeMap<String, ReplicaRule>,
    /// How long a node may be down before its replicas are replaced. `None` disables replacement.
    pub replace_after_seconds: Option<u64>,
}

impl PlacementRules {
    /// The rule that holds for a tenant.
    pub fn of(&self, tenant: &str) -> ReplicaRule {
        self.tenants.get(tenant).copied().unwrap_or(self.cluster)
    }
}

/// An idempotent change of placement. New variants are added at the end only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementStep {
    SetClusterRule {
        rule: ReplicaRule,
        replace_after_seconds: Option<u64>,
    },
    /// Sets a tenant's rule. An empty rule reverts to the cluster's.
    SetTenantRule { tenant: String, rule: ReplicaRule },
    /// Gives an fsm a number of replicas. It keeps its voters until they are moved.
    SetCount {
        group: GroupId,
        count: u8,
        /// Whether the caller is the cluster's admin, who alone may override a placement on named nodes.
        by_admin: bool,
    },
    /// Changes an fsm's nodes to `after`. Has no effect unless they still equal `before`.
    Move {
        group: GroupId,
        before: Vec<NodeId>,
        after: Vec<NodeId>,
        reason: MoveReason,
    },
}

/// Changes the placement rules, and the nodes on which fsms are placed.
pub(super) struct Placer<'a> {
    fsms: &'a mut Fsms,
    placement: &'a mut PlacementRules,
    members: &'a ClusterMembers,
    tenants: &'a BTreeMap<String, Quotas>,
}

impl<'a> Placer<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self {
            fsms: &mut state.fsms,
            placement: &mut state.placement,
            members: &state.members,
            tenants: &state.tenants,
        }
    }

    pub(super) fn apply(&mut self, step: PlacementStep) -> CommandResult {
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
                check_tenant(self.tenants, &tenant)?;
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
                let set = self.fsms.of(group).and_then(|(_, fsm)| fsm.replica_set());
                if let Some(count) = set.filter(|set| set.nodes == before).map(|set| set.count) {
                    self.members.check_hosts(&after, &before)?;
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
        let (name, fsm) = self.fsms.of(group).ok_or(unknown)?;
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
                // Fill up with learners, which already have the state.
                let wanted = self.members.wanted(fsm);
                let keep = wanted.voters.len().max(count.into());
                let all = wanted.voters.into_iter().chain(wanted.learners);
                let mut nodes = Vec::from_iter(all.take(keep));
                nodes.sort_unstable();
                self.members.check_hosts(&nodes, &[])?;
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

    pub(super) fn set_replicas(&mut self, group: GroupId, set: ReplicaSet) {
        let fsm = self.fsms.of_mut(group);
        fsm.expect("invariant: the fsm was found by an earlier lookup")
            .placement = Placement::Replicas(set);
    }

    pub(super) fn place(&mut self, name: String, placement: Placement) -> CommandResult {
        if matches!(placement, Placement::Replicas(_)) {
            return Err(Refusal::Malformed);
        }
        if let Placement::Nodes(nodes) = &placement {
            if nodes.is_empty() || !nodes.is_sorted_by(|a, b| a < b) {
                return Err(Refusal::BadNodes);
            }
            self.members.check_nodes(nodes)?;
            let voters = self.members.with_role(NodeRole::Voter);
            if !nodes.iter().any(|node| voters.contains(node)) {
                return Err(Refusal::NoVoterPlaced { name });
            }
        }
        match self.fsms.get_mut(&name) {
            Some(fsm) => fsm.placement = placement,
            None => return Err(Refusal::UnknownFsm { name }),
        }
        Ok(Vec::new())
    }

    /// Keeps the reconciler of the source from adding the removed nodes to the group again.
    pub(super) fn vacate_removed_nodes(&mut self, group: GroupId, source: NodeId) {
        if let Some(Placement::Replicas(set)) =
            self.fsms.of_mut(group).map(|fsm| &mut fsm.placement)
        {
            set.nodes.retain(|node| !self.members.is_removed(*node));
            if set.nodes.is_empty() {
                set.nodes.push(source);
            }
            set.reason = MoveReason::Leaving;
        }
    }
}
