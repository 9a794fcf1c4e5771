//! Selects the replica moves to start in one round: first repairs, then load balancing.
//!
//! Fsms with the same nodes and replica count form a *class*, and are considered together. Where a function takes an
//! optional group, `None` stands for a small replica of any fsm in the class.

pub(super) mod obstacles;
mod space;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use coracle_proto::quorum::majority;
use coracle_proto::{GroupId, Instant, NodeId};

use super::Placer;
use super::capacity::Capacities;
use super::hosts::{HostNodes, Observations};
use super::load_tracker::{ByWeight, LoadTracker, PlacementClass};
use super::progress::Progress;
use crate::directory::{
    DirectoryCommand, DirectoryState, Fsm, MoveReason, PlacementStep, ReplicaSet,
};

/// Two nodes are balanced if their loads differ by at most the higher load divided by this value.
const BALANCE_PARTS: u64 = 100;

/// The time without progress after which a move gets another destination. A move also stops blocking other moves on its
/// nodes after this time multiplied by the replica's load.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The removal of a replica, the addition of one, or both.
#[derive(Debug, Clone, Copy)]
struct Move {
    from: Option<NodeId>,
    to: Option<NodeId>,
    reason: MoveReason,
}

/// The result of a round.
pub(super) struct Decisions {
    pub(super) commands: Vec<DirectoryCommand>,
    pub(super) moved: BTreeSet<GroupId>,
    pub(super) failures: Vec<(GroupId, NodeId)>,
}

/// The inputs and decisions of one placement round.
pub(super) struct Round<'a> {
    directory: &'a DirectoryState,
    load_tracker: &'a LoadTracker,
    hosts: HostNodes,
    observations: &'a Observations,
    capacities: &'a Capacities,
    progress: &'a Progress,
    /// The replicas that this round abandons because their nodes could not run them.
    failures: Vec<(GroupId, NodeId)>,
    /// The nodes that take part in a move.
    busy: BTreeSet<NodeId>,
    /// The groups for which this round has started a move.
    moved: BTreeSet<GroupId>,
    commands: Vec<DirectoryCommand>,
    /// Whether a move for a reason other than balance is in progress. Such moves shift the loads, so balancing waits
    /// for them.
    is_repairing: bool,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        now: Instant,
        directory: &'a DirectoryState,
        placer: &'a Placer,
        hosts: HostNodes,
    ) -> Self {
        let load_tracker = &placer.load_tracker;
        let mut round = Self {
            directory,
            load_tracker,
            hosts,
            observations: &placer.observations,
            capacities: &placer.capacities,
            progress: &placer.progress,
            failures: Vec::new(),
            busy: BTreeSet::new(),
            moved: BTreeSet::new(),
            commands: Vec::new(),
            is_repairing: false,
        };
        for (group, since) in load_tracker.moving() {
            let (fsm, set) = round.fsm(*group);
            let weight = u32::try_from(load_tracker.weight(*group)).unwrap_or(u32::MAX);
            let is_advancing = now.since(*since) < STALL_TIMEOUT.saturating_mul(weight)
                && round.has_majority(&fsm.voters())
                && round.are_up(&fsm.coming());
            if is_advancing {
                round.is_repairing |= set.reason != MoveReason::Balance;
                round.mark_busy(fsm.going().into_iter().chain(fsm.coming()));
            }
        }
        round
    }

    pub(super) fn decide(mut self) -> Decisions {
        let load_tracker = self.load_tracker;
        for group in load_tracker.moving().keys() {
            self.redirect(*group);
        }
        // Start with the classes that can move to the emptiest node, so that little is left to balance.
        let mut classes = Vec::from_iter(load_tracker.settled());
        classes.sort_by_cached_key(|(class, groups)| {
            let to = self.repair(None, class)?.to?;
            Some((self.hosts.get(to).load, Reverse(groups.len())))
        });
        for (class, groups) in classes {
            self.try_move(groups, |round, group| round.repair(group, class));
        }
        self.relieve_full_nodes();
        for (class, groups) in load_tracker.settled() {
            self.try_move(groups, |round, group| round.improve(group, class));
        }
        if !self.is_repairing && self.commands.is_empty() {
            self.balance();
        }
        Decisions {
            commands: self.commands,
            moved: self.moved,
            failures: self.failures,
        }
    }

    /// Redirects a move that cannot reach its destination.
    fn redirect(&mut self, group: GroupId) {
        if let Some(step) = self
            .cancel_surplus(group)
            .or_else(|| self.abandon_stalled_replica(group))
        {
            self.begin(group, step);
            return;
        }
        let (fsm, set) = self.fsm(group);
        let (voters, coming) = (fsm.voters(), fsm.coming());
        let failed = coming.iter().find(|node| {
            self.hosts.get(**node).is_unusable_too_long || self.has_timed_out(group, **node)
        });
        let failed = failed.map(|node| (*node, MoveReason::Down));
        let Some((node, reason)) = self.first_to_replace(&set.nodes).or(failed) else {
            let better = coming
                .iter()
                .find_map(|node| self.better_zone(group, *node));
            if let Some(step) = better.or_else(|| self.regain_zone(group)) {
                self.begin(group, step);
            }
            return;
        };
        // Prefer to keep the departing voter, which needs no state transfer.
        let mut kept = voters
            .iter()
            .copied()
            .filter(|voter| !set.nodes.contains(voter));
        let step = match kept.find(|voter| self.first_to_replace(&[*voter]).is_none()) {
            Some(to) => Some(Move {
                from: Some(node),
                to: Some(to),
                reason,
            }),
            None if !self.has_majority(&voters) => None,
            None => self.replace(Some(group), &set.nodes, node, reason),
        };
        if let Some(step) = step {
            self.begin(group, step);
        }
    }

    /// Cancels the addition of a replica if the replica count has since been lowered, unless it adds a needed zone.
    fn cancel_surplus(&self, group: GroupId) -> Option<Move> {
        let (fsm, ReplicaSet { count, nodes, .. }) = self.fsm(group);
        let voters = fsm.present().voters;
        let only_grows = !voters.is_empty() && voters.iter().all(|voter| nodes.contains(voter));
        if !only_grows || nodes.len() <= usize::from(*count) {
            return None;
        }
        let peers_in_zone = |node: &NodeId| self.hosts.zone_peers(*node, nodes);
        let max_zone_peers = nodes.iter().map(peers_in_zone).max()?;
        let from = fsm
            .coming()
            .into_iter()
            .find(|node| peers_in_zone(node) == max_zone_peers)?;
        Some(Move {
            from: Some(from),
            to: None,
            reason: MoveReason::Count,
        })
    }

    /// Abandons an fsm's only desired replica if it votes but is stalled, while a departing replica is running.
    ///
    /// The reconciler never completes such a move, because that would delete the intact copy.
    fn abandon_stalled_replica(&self, group: GroupId) -> Option<Move> {
        let (fsm, set) = self.fsm(group);
        let [from] = set.nodes[..] else {
            return None;
        };
        let voters = fsm.voters();
        if !voters.contains(&from) || !self.observations.is_stuck_too_long(group, from) {
            return None;
        }
        let mut healthy_voters = fsm.present().voters;
        healthy_voters.retain(|node| {
            self.hosts.get(*node).is_up && !self.observations.is_stuck(group, *node)
        });
        let to = match healthy_voters
            .iter()
            .find(|node| self.first_to_replace(&[**node]).is_none())
        {
            Some(kept) => *kept,
            None if healthy_voters.is_empty() || !self.has_majority(&voters) => return None,
            None => self.target(Some(group), &voters, &[], MoveReason::Down)?,
        };
        Some(Move {
            from: Some(from),
            to: Some(to),
            reason: MoveReason::Down,
        })
    }

    /// Redirects a replica that does not vote yet to a better zone that has become available.
    ///
    /// Otherwise the move might never finish: a leader refuses a membership change that leaves fewer zones than
    /// `raft.commit_zones` requires.
    fn better_zone(&self, group: GroupId, from: NodeId) -> Option<Move> {
        let set = self.fsm(group).1;
        let rest = without(&set.nodes, from);
        let to = self
            .target(Some(group), &set.nodes, &rest, MoveReason::Zone)
            .filter(|_| self.hosts.all_have_zones())?;
        let is_better = self.hosts.adds_zone(to, &rest) && !self.hosts.adds_zone(from, &rest);
        is_better.then_some(Move {
            from: Some(from),
            to: Some(to),
            reason: set.reason,
        })
    }

    /// Returns a move that adds a zone, if the desired nodes span fewer zones than `raft.commit_zones`. The fsm's
    /// leader would never adopt such a placement.
    fn regain_zone(&self, group: GroupId) -> Option<Move> {
        let (fsm, set) = self.fsm(group);
        let (nodes, count) = (&set.nodes, usize::from(set.count));
        let needed = self.observations.commit_zones();
        // Count zones only if all nodes are up, because a newly elected placer has no report from a node that is down.
        let lacks_zone = self.are_up(nodes) && self.hosts.zones(nodes) < needed;
        if !lacks_zone || !(2..=count).contains(&needed) {
            return None;
        }
        let voters = fsm.present().voters;
        let adds_zone = |node: &NodeId| !nodes.contains(node) && self.hosts.adds_zone(*node, nodes);
        let can_stay =
            |node: &NodeId| self.are_up(&[*node]) && self.first_to_replace(&[*node]).is_none();
        let is_usable = |node: &NodeId| {
            self.hosts.get(*node).accepts && !self.observations.is_stuck(group, *node)
        };
        // A departing voter needs no transfer. A stalled one can still store the log, so it is the last resort.
        let mut kept = voters.iter().copied().filter(adds_zone).filter(can_stay);
        let to = match kept.clone().find(is_usable) {
            Some(to) => to,
            None if self.has_majority(&fsm.voters())
                && self.hosts.accepting().any(|node| {
                    adds_zone(&node) && self.admits(Some(group), node, MoveReason::Zone)
                }) =>
            {
                self.target(Some(group), nodes, nodes, MoveReason::Zone)?
            }
            None => kept.next()?,
        };
        let from = nodes.iter().copied().max_by_key(|node| {
            (
                !self.hosts.adds_zone(*node, nodes),
                !voters.contains(node),
                self.observations.is_stuck(group, *node),
            )
        });
        Some(Move {
            from: from.filter(|_| nodes.len() >= count),
            to: Some(to),
            reason: set.reason,
        })
    }

    /// Returns the move that corrects a class's replica count, or replaces a node that is down or leaving.
    fn repair(
        &self,
        group: Option<GroupId>,
        PlacementClass { nodes, count }: &PlacementClass,
    ) -> Option<Move> {
        let (count, reason) = (usize::from(*count), MoveReason::Count);
        if !self.has_majority(nodes) {
            return None;
        }
        if nodes.len() > count {
            return Some(Move {
                from: self.hosts.most_dispensable(nodes, |_| false),
                to: None,
                reason,
            });
        }
        if let Some((node, reason)) = self.first_to_replace(nodes) {
            return self.replace(group, nodes, node, reason);
        }
        let to = (nodes.len() < count).then(|| self.target(group, nodes, nodes, reason))??;
        Some(Move {
            from: None,
            to: Some(to),
            reason,
        })
    }

    /// The move that takes the fsms of a class from a drained node, or from a crowded zone.
    fn improve(&self, group: Option<GroupId>, class: &PlacementClass) -> Option<Move> {
        let nodes = &class.nodes;
        let worst = self.hosts.most_dispensable(nodes, |_| false);
        let worst = worst.filter(|_| self.is_healthy(class))?;
        let mut all = std::iter::once(worst).chain(without(nodes, worst));
        all.find_map(|from| self.relieve(group, nodes, from, self.hosts.get(from).evacuation))
    }

    /// Returns a move off the node `from`. With a `reason`, the new zone may hold as many of the fsm's other replicas
    /// as the old zone. Without one, it must hold fewer.
    fn relieve(
        &self,
        group: Option<GroupId>,
        nodes: &[NodeId],
        from: NodeId,
        reason: Option<MoveReason>,
    ) -> Option<Move> {
        let peers_in_zone = self.hosts.zone_peers(from, nodes);
        let max_zone_peers = match reason {
            Some(_) => peers_in_zone,
            None => peers_in_zone
                .checked_sub(1)
                .filter(|_| self.hosts.all_have_zones())?,
        };
        let rest = without(nodes, from);
        let reason = reason.unwrap_or(MoveReason::Zone);
        let to = self.target(group, nodes, &rest, reason)?;
        (self.hosts.zone_peers(to, &rest) <= max_zone_peers).then_some(Move {
            from: Some(from),
            to: Some(to),
            reason,
        })
    }

    /// Moves replicas between the nodes whose loads differ most.
    fn balance(&mut self) {
        let accepting = self.hosts.accepting();
        let pairs = accepting
            .clone()
            .flat_map(|from| accepting.clone().map(move |to| (from, to)));
        let pairs = pairs.filter(|(_, to)| {
            !self.observations.lacks_resources(*to) && self.fits(None, *to, MoveReason::Balance)
        });
        let pairs = pairs.filter_map(|(from, to)| {
            let load = self.hosts.get(from).load;
            let gap = load.checked_sub(self.hosts.get(to).load)?;
            (gap >= 2 && gap > load / BALANCE_PARTS).then_some((Reverse(gap), from, to))
        });
        let pairs = BTreeSet::from_iter(pairs);
        drop(accepting);
        if pairs.is_empty() {
            return;
        }
        let classes = self
            .load_tracker
            .settled()
            .iter()
            .filter(|(class, groups)| {
                self.is_healthy(class)
                    && groups
                        .iter()
                        .any(|entry| self.may_move(entry.1, MoveReason::Balance))
            });
        let (classes, mut widest) = (Vec::from_iter(classes), None);
        for (Reverse(gap), from, to) in pairs {
            let step = Move {
                from: Some(from),
                to: Some(to),
                reason: MoveReason::Balance,
            };
            // Skip pairs whose load gap is at most half of the widest, since closing the widest may close theirs too.
            if widest.is_some_and(|widest| gap * 2 <= widest || !self.is_free(step)) {
                continue;
            }
            let fitting = classes.iter().filter(|(PlacementClass { nodes, .. }, _)| {
                nodes.contains(&from)
                    && !nodes.contains(&to)
                    && self.hosts.zone_peers(to, &without(nodes, from))
                        <= self.hosts.zone_peers(from, nodes)
            });
            // Moving more than half of the gap would only reverse the imbalance.
            let heaviest = fitting.filter_map(|(_, groups)| {
                let mut light_enough = groups.range(..=(gap / 2, GroupId(u64::MAX)));
                let (weight, group) = light_enough.rfind(|(_, group)| {
                    self.may_move(*group, step.reason) && self.admits(Some(*group), to, step.reason)
                })?;
                // Prefer the largest class. If two nodes shared most fsms, neither could take over the other's.
                Some((*weight, groups.len(), *group))
            });
            if let Some((.., group)) = heaviest.max() {
                widest.get_or_insert(gap);
                if self.is_free(step) {
                    self.begin(group, step);
                }
            }
        }
    }

    /// Returns the node to replace first, and the reason. A node that is down has priority, since it blocks the others.
    fn first_to_replace(&self, nodes: &[NodeId]) -> Option<(NodeId, MoveReason)> {
        let evacuations = nodes
            .iter()
            .filter_map(|node| Some((*node, self.hosts.get(*node).evacuation?)));
        let urgent = evacuations.filter(|(_, reason)| reason.is_urgent());
        urgent.min_by_key(|(node, reason)| (self.hosts.get(*node).is_up, *reason))
    }

    /// Returns the move that replaces `node`. It has no destination only if `node` is leaving and no other node exists.
    fn replace(
        &self,
        group: Option<GroupId>,
        nodes: &[NodeId],
        node: NodeId,
        reason: MoveReason,
    ) -> Option<Move> {
        let rest = without(nodes, node);
        let shrinks = reason == MoveReason::Leaving && self.hosts.others(nodes).next().is_none();
        let to = match shrinks && !rest.is_empty() {
            true => None,
            false => Some(self.target(group, nodes, &rest, reason)?),
        };
        Some(Move {
            from: Some(node),
            to,
            reason,
        })
    }

    /// Returns the best destination outside `nodes`, given the `staying` replicas, or `None` if it is busy. A move
    /// waits for a better zone, but not for a lower load.
    fn target(
        &self,
        group: Option<GroupId>,
        nodes: &[NodeId],
        staying: &[NodeId],
        reason: MoveReason,
    ) -> Option<NodeId> {
        let rank = |node: &NodeId| {
            (
                self.has_failed(group, *node),
                self.hosts.zone_peers(*node, staying),
                self.observations.lacks_resources(*node),
                self.busy.contains(node),
                !self.fits(group, *node, MoveReason::Balance),
                self.hosts.get(*node).load,
            )
        };
        let others = self
            .hosts
            .accepting()
            .filter(|node| !nodes.contains(node) && self.admits(group, *node, reason));
        others
            .min_by_key(rank)
            .filter(|node| !self.busy.contains(node))
    }

    /// Begins a move for one of these groups, if its nodes are free.
    ///
    /// `plan` is first asked without a group, for a small replica, so that a class with nothing to do costs one call.
    fn try_move(
        &mut self,
        groups: &ByWeight,
        plan: impl Fn(&Self, Option<GroupId>) -> Option<Move>,
    ) {
        if !plan(self, None).is_some_and(|step| self.is_free(step)) {
            return;
        }
        let mut candidates = groups.iter().filter_map(|&(_, group)| {
            let step = plan(self, Some(group))?;
            self.may_move(group, step.reason).then_some((group, step))
        });
        // Stalled groups come last, since their moves may occupy the nodes until they time out.
        let running = candidates
            .clone()
            .find(|(group, _)| !self.observations.has_stuck_replica(*group));
        let Some((group, step)) = running.or_else(|| candidates.next()) else {
            return;
        };
        let step = self.prefer_removing_stalled(group, step);
        if self.is_free(step) {
            self.begin(group, step);
        }
    }

    /// Adapts a class's move to `group`: when removing a surplus replica, prefers a stalled one.
    fn prefer_removing_stalled(&self, group: GroupId, step: Move) -> Move {
        if step.reason != MoveReason::Count || step.to.is_some() {
            return step;
        }
        let is_stuck = |node| self.observations.is_stuck(group, node);
        let from = self
            .hosts
            .most_dispensable(&self.fsm(group).1.nodes, is_stuck);
        Move { from, ..step }
    }

    fn begin(&mut self, group: GroupId, Move { from, to, reason }: Move) {
        let before = self.fsm(group).1.nodes.clone();
        let staying = before.iter().copied().filter(|node| Some(*node) != from);
        let after = Vec::from_iter(BTreeSet::from_iter(staying.chain(to)));
        debug_assert!(!after.is_empty(), "{group} must keep at least one replica");
        self.hosts
            .move_load(from, to, self.load_tracker.weight(group));
        self.mark_busy(from.into_iter().chain(to));
        self.moved.insert(group);
        if let Some(node) = from.filter(|_| reason == MoveReason::Down)
            && self.capacities.is_known(node)
            && self.hosts.get(node).evacuation.is_none()
        {
            self.failures.push((group, node));
        }
        let step = PlacementStep::Move {
            group,
            before,
            after,
            reason,
        };
        self.commands.push(DirectoryCommand::Placement(step));
    }

    /// Marks `nodes` as busy. A node that is down does no work, so many of its replicas may be replaced at once.
    fn mark_busy(&mut self, nodes: impl Iterator<Item = NodeId>) {
        self.busy
            .extend(nodes.filter(|node| self.hosts.get(*node).is_up));
    }

    /// Returns true if neither node of `step` takes part in another move.
    fn is_free(&self, step: Move) -> bool {
        step.from
            .iter()
            .chain(&step.to)
            .all(|node| !self.busy.contains(node))
    }

    fn may_move(&self, group: GroupId, reason: MoveReason) -> bool {
        !self.moved.contains(&group) && self.restriction(group, reason).is_none()
    }

    /// Whether the fsms of a class need nothing urgent, and have all their replicas.
    fn is_healthy(&self, PlacementClass { nodes, count }: &PlacementClass) -> bool {
        nodes.len() == usize::from(*count)
            && self.are_up(nodes)
            && self.first_to_replace(nodes).is_none()
    }

    fn are_up(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().all(|node| self.hosts.get(*node).is_up)
    }

    fn has_majority(&self, voters: &[NodeId]) -> bool {
        let up = voters.iter().filter(|voter| self.hosts.get(**voter).is_up);
        up.count() >= majority(voters.len())
    }

    fn fsm(&self, group: GroupId) -> (&'a Fsm, &'a ReplicaSet) {
        let found = self.directory.fsm_of(group);
        let placed = found.and_then(|(_, fsm)| Some((fsm, fsm.replica_set()?)));
        placed.expect("invariant: the tracked loads match the cluster directory")
    }
}

fn without(nodes: &[NodeId], node: NodeId) -> Vec<NodeId> {
    nodes
        .iter()
        .copied()
        .filter(|other| *other != node)
        .collect()
}
