mod space;

use coracle_contract::{Digest, Limits};
use coracle_proto::Configuration;
use proptest::prelude::*;

use super::*;
use crate::directory::{
    DirectoryCommand as C, GroupMembers, MoveReason, NewFsm, NodeRole, Placement, PlacementStep,
    Plugin, Refusal, ReplicaRule,
};
use crate::features::tests::cluster;

const PLUGIN: Digest = Digest([3; 32]);

/// A cluster directory and its placer. The test decides when each move finishes.
struct Rig {
    state: DirectoryState,
    placer: Placer,
    now: Instant,
    index: u64,
    zones: Vec<char>,
    reports: BTreeMap<NodeId, NodeReport>,
}

impl Rig {
    /// Creates one node per letter, which names the node's zone (`-` for none), and starts the given number of nodes.
    /// Only the first node votes in the cluster directory.
    fn new(zones: &str, up: u64) -> Self {
        let mut roles = vec![NodeRole::Learner; zones.len()];
        roles[0] = NodeRole::Voter;
        let mut rig = Self {
            state: cluster(&roles),
            placer: Placer::default(),
            now: Instant::default(),
            index: 1,
            zones: zones.chars().collect(),
            reports: BTreeMap::new(),
        };
        let plugin = Plugin {
            name: "kv".into(),
            version: "1".into(),
            bytes: 1,
        };
        rig.apply(C::RegisterPlugin {
            digest: PLUGIN,
            plugin,
        })
        .unwrap();
        rig.start(1..=up);
        rig
    }

    fn start(&mut self, nodes: impl IntoIterator<Item = u64>) {
        for node in nodes {
            let zone = Some(self.zones[node as usize - 1]).filter(|zone| *zone != '-');
            self.report(node).zone = zone.map(String::from);
        }
    }

    fn report(&mut self, node: u64) -> &mut NodeReport {
        self.reports.entry(NodeId(node)).or_default()
    }

    fn stop(&mut self, node: u64) {
        self.reports.remove(&NodeId(node));
        self.pass(0);
    }

    fn pass(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        self.placer.observe(self.now, &self.state, &self.reports);
    }

    fn apply(&mut self, command: C) -> Result<Vec<u8>, Refusal> {
        self.index += 1;
        self.state.apply(self.index, 0, command)
    }

    fn remove(&mut self, node: u64) {
        self.apply(C::RemoveNode {
            node: NodeId(node),
            expected: None,
        })
        .unwrap();
    }

    fn create_on(
        &mut self,
        name: &str,
        nodes: Vec<NodeId>,
        replicas: u8,
    ) -> Result<Vec<u8>, Refusal> {
        let fsm = NewFsm {
            name: name.into(),
            plugin: PLUGIN,
            config: Vec::new(),
            limits: Limits::default(),
            nodes,
        };
        self.apply(C::CreatePlacedFsm {
            fsm,
            replicas,
            base: 0,
            for_restore: false,
        })
    }

    fn create(&mut self, fsms: u64, replicas: u8) -> Vec<GroupId> {
        self.pass(0);
        let groups = Vec::from_iter((1..=fsms).map(|offset| GroupId(self.index + offset)));
        let names = Vec::from_iter(groups.iter().map(GroupId::to_string));
        for (name, nodes) in
            names
                .iter()
                .zip(self.placer.choose(self.now, &self.state, &names, replicas))
        {
            self.create_on(name, nodes, replicas).unwrap();
        }
        groups
    }

    fn set_count(&mut self, group: GroupId, count: u8, by_admin: bool) -> Result<Vec<u8>, Refusal> {
        self.apply(C::Placement(PlacementStep::SetCount {
            group,
            count,
            by_admin,
        }))
    }

    fn set_rule(
        &mut self,
        rule: ReplicaRule,
        replace_after_seconds: Option<u64>,
    ) -> Result<Vec<u8>, Refusal> {
        self.apply(C::Placement(PlacementStep::SetClusterRule {
            rule,
            replace_after_seconds,
        }))
    }

    /// Runs one turn and returns its moves.
    fn turn(&mut self) -> Vec<(GroupId, MoveReason)> {
        self.pass(0);
        let commands = self.placer.turn(self.now, &self.state).into_iter();
        let begin = |command: C| {
            let C::Placement(PlacementStep::Move { group, reason, .. }) = command else {
                panic!("{command:?}");
            };
            self.apply(command).unwrap();
            (group, reason)
        };
        commands.map(begin).collect()
    }

    /// Finishes moves until none is left, and counts them by reason.
    fn settle(&mut self) -> Vec<(&'static str, usize)> {
        let (mut counts, mut open) = (BTreeMap::new(), Vec::new());
        for _ in 0..10_000 {
            for begun in self.turn() {
                // A redirected move counts once.
                open.retain(|pending: &(GroupId, MoveReason)| pending.0 != begun.0);
                open.push(begun);
            }
            let fsms = open
                .iter()
                .map(|pending| self.state.fsm_of(pending.0).unwrap().1);
            let mut busy =
                Vec::from_iter(fsms.flat_map(|fsm| [fsm.going(), fsm.coming()].concat()));
            busy.retain(|node| self.reports.contains_key(node));
            assert_eq!(
                BTreeSet::from_iter(&busy).len(),
                busy.len(),
                "one move for each node"
            );
            if open.is_empty() {
                return counts.into_iter().collect();
            }
            let (group, reason) = open.remove(0);
            *counts.entry(reason.word()).or_default() += 1;
            self.set_voters(group, &self.nodes(group));
        }
        panic!("the moves do not end");
    }

    fn set_voters(&mut self, group: GroupId, voters: &[u64]) {
        let voters = voters.iter().copied().map(NodeId);
        let members = GroupMembers::of(&Configuration::initial(voters));
        self.apply(C::ReportMembers { group, members }).unwrap();
    }

    fn nodes(&self, group: GroupId) -> Vec<u64> {
        let wanted = self.state.wanted(self.state.fsm_of(group).unwrap().1);
        wanted.voters.iter().map(|voter| voter.0).collect()
    }

    fn counts(&self) -> Vec<usize> {
        let on = |node: &NodeId| {
            self.state
                .fsms
                .values()
                .filter(|fsm| fsm.is_placed_on(*node))
                .count()
        };
        self.state.members.nodes.keys().map(on).collect()
    }
}

#[test]
fn new_fsms_go_to_all_zones_and_within_them_to_the_emptiest_nodes() {
    let mut rig = Rig::new("aaabbc", 6);
    rig.create(60, 3);
    assert_eq!(rig.counts(), [20, 20, 20, 30, 30, 60]);
    assert_eq!(rig.settle(), []);
}

#[test]
fn fsms_that_are_created_side_by_side_do_not_choose_the_same_nodes() {
    let mut rig = Rig::new("--", 2);
    rig.pass(0);
    let [a, b] = ["a", "b"].map(|name| rig.placer.choose(rig.now, &rig.state, &[name.into()], 1));
    assert_ne!(a, b);
}

#[test]
fn from_three_nodes_to_six_and_to_five_the_replicas_end_even_with_few_moves() {
    let mut rig = Rig::new("------", 3);
    rig.create(300, 3);
    rig.start(4..=6);
    assert_eq!(rig.settle(), [("balance", 450)]);
    assert_eq!(rig.counts(), [150; 6]);
    rig.remove(2);
    let moves: usize = rig.settle().iter().map(|entry| entry.1).sum();
    assert_eq!(rig.counts(), [180, 0, 180, 180, 180, 180]);
    assert!(moves <= 165, "{moves}");
}

#[test]
fn a_node_that_is_down_moves_nothing_until_the_time_that_was_set() {
    let mut rig = Rig::new("----", 4);
    rig.create(8, 3);
    rig.stop(4);
    rig.pass(999);
    assert_eq!(rig.settle(), []);
    rig.set_rule(ReplicaRule::default(), Some(1000)).unwrap();
    assert_eq!(rig.settle(), []);
    rig.pass(1);
    assert_eq!(rig.settle(), [("down", 6)]);
}

#[test]
fn a_drained_node_keeps_what_would_lose_a_zone_or_stands_still() {
    let mut rig = Rig::new("abcc", 3);
    let groups = rig.create(4, 3);
    rig.start([4]);
    rig.report(1).stuck.insert(groups[0]);
    rig.report(2).is_drained = true;
    rig.report(3).is_drained = true;
    assert_eq!(rig.settle(), [("drained", 3)]);
    assert_eq!(rig.counts(), [4, 4, 1, 3]);
}

#[test]
fn a_new_zone_gets_a_replica_of_each_fsm() {
    let mut rig = Rig::new("aabc", 3);
    rig.create(4, 3);
    rig.start([4]);
    assert_eq!(rig.settle(), [("zone", 4)]);
    assert_eq!(rig.counts(), [2, 2, 4, 4]);
}

#[test]
fn a_large_fsm_counts_for_many_small_ones() {
    let mut rig = Rig::new("--", 2);
    let groups = rig.create(10, 1);
    rig.report(1).sizes.push((groups[0], 8 * LOAD_BYTES));
    rig.settle();
    assert_eq!(rig.counts(), [1, 9]);
}

#[test]
fn a_move_to_a_node_that_stays_away_is_taken_back() {
    let mut rig = Rig::new("----", 3);
    rig.create(2, 3);
    rig.start([4]);
    let [(group, _)] = rig.turn()[..] else {
        panic!("one move")
    };
    rig.stop(4);
    rig.pass(29);
    assert_eq!(rig.turn(), []);
    rig.pass(1);
    assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
    assert_eq!(rig.nodes(group), [1, 2, 3]);
}

#[test]
fn balance_leaves_out_a_node_without_room_for_a_day_or_until_it_restarts() {
    let mut rig = Rig::new("----", 3);
    rig.create(2, 3);
    rig.start([4]);
    let fail = |rig: &mut Rig| {
        let [(group, MoveReason::Balance)] = rig.turn()[..] else {
            panic!("one move")
        };
        rig.report(4).stuck.insert(group);
        rig.report(4).is_unfit = true;
        rig.pass(0);
        rig.pass(30);
        assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
        rig.set_voters(group, &[1, 2, 3]);
        *rig.report(4) = NodeReport::default();
    };
    for _ in 0..3 {
        fail(&mut rig);
    }
    rig.pass(86_399);
    assert_eq!(rig.turn(), []);
    rig.pass(1);
    fail(&mut rig);
    assert_eq!(rig.turn(), []);
    rig.stop(4);
    rig.start([4]);
    assert_eq!(rig.settle(), [("balance", 1)]);
}

#[test]
fn a_leaving_node_waits_for_a_successor_unless_there_can_be_none() {
    let mut rig = Rig::new("----", 3);
    let group = rig.create(1, 3)[0];
    rig.remove(3);
    assert_eq!(rig.settle(), []);
    let dropped = rig.apply(C::DropNode {
        node: NodeId(3),
        expected: None,
    });
    assert!(matches!(dropped, Err(Refusal::NotVacated { .. })));
    rig.remove(4);
    assert_eq!(rig.settle(), [("leaving", 1)]);
    assert_eq!(rig.nodes(group), [1, 2]);
}

#[test]
fn a_number_is_reached_step_by_step_and_a_node_that_is_down_goes_first() {
    let mut rig = Rig::new("-----", 5);
    let group = rig.create(1, 1)[0];
    rig.set_count(group, 5, false).unwrap();
    assert_eq!(rig.settle(), [("count", 4)]);
    rig.stop(2);
    rig.set_count(group, 4, false).unwrap();
    rig.settle();
    assert_eq!(rig.nodes(group), [1, 3, 4, 5]);
}

#[test]
fn of_too_many_replicas_each_fsm_keeps_the_one_that_runs() {
    let mut rig = Rig::new("---", 3);
    let groups = rig.create(3, 3);
    for (group, sound) in groups.iter().zip(1..) {
        for node in (1..=3).filter(|node| *node != sound) {
            rig.report(node).stuck.insert(*group);
        }
        rig.set_count(*group, 1, false).unwrap();
    }
    assert_eq!(rig.settle(), [("count", 6)]);
    let kept = Vec::from_iter(groups.iter().map(|group| rig.nodes(*group)));
    assert_eq!(kept, [[1], [2], [3]]);
}

#[test]
fn a_single_replica_stays_if_its_successor_votes_and_stands_still() {
    let mut rig = Rig::new("--", 1);
    rig.create(2, 1);
    rig.start([2]);
    let [(group, _)] = rig.turn()[..] else {
        panic!("one move")
    };
    rig.set_voters(group, &[1, 2]);
    rig.report(2).stuck.insert(group);
    rig.pass(0);
    rig.pass(29);
    assert_eq!(rig.turn(), []);
    rig.report(1).stuck.insert(group);
    rig.pass(1);
    assert_eq!(rig.turn(), [], "neither runs");
    rig.report(1).stuck.clear();
    assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
    assert_eq!(rig.nodes(group), [1]);
}

#[test]
fn a_leaving_node_gets_another_successor_for_one_that_stands_still() {
    let mut rig = Rig::new("---", 3);
    let [node, second, third] = [2, 1, 3];
    rig.create_on("a", vec![NodeId(node)], 1).unwrap();
    let group = GroupId(rig.index);
    rig.remove(node);
    assert_eq!(rig.turn(), [(group, MoveReason::Leaving)]);
    assert_eq!(rig.nodes(group), [second]);
    rig.set_voters(group, &[second, node]);
    rig.report(second).stuck.insert(group);
    rig.pass(0);
    rig.pass(30);
    assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
    assert_eq!(rig.nodes(group), [third]);
}

#[test]
fn a_lower_number_ends_the_addition_of_a_replica_unless_that_brings_a_zone() {
    for (zones, count, nodes) in [("ab", 1_u8, vec![1]), ("aab", 2, vec![1, 2, 3])] {
        let mut rig = Rig::new(zones, count.into());
        let group = rig.create(1, count)[0];
        rig.start([u64::from(count) + 1]);
        rig.set_count(group, count + 1, false).unwrap();
        assert_eq!(rig.turn(), [(group, MoveReason::Count)]);
        rig.set_count(group, count, false).unwrap();
        rig.turn();
        assert_eq!(rig.nodes(group), nodes);
    }
}

/// Creates an fsm on nodes 1 to 3, in a cluster whose commits require the given number of zones.
fn across_zones(zones: &str, commit_zones: usize) -> (Rig, GroupId) {
    let mut rig = Rig::new(zones, 3);
    rig.report(2).commit_zones = commit_zones;
    let group = rig.create(1, 3)[0];
    (rig, group)
}

#[test]
fn a_lower_number_that_has_cost_a_needed_zone_keeps_the_replica_there_once_it_is_back() {
    for (commit_zones, nodes) in [(0, [2, 3]), (2, [1, 2])] {
        let (mut rig, group) = across_zones("abb", commit_zones);
        rig.stop(1);
        rig.set_count(group, 2, false).unwrap();
        assert_eq!(rig.turn(), [(group, MoveReason::Count)]);
        assert_eq!(rig.nodes(group), [2, 3]);
        assert_eq!(rig.turn(), []);
        rig.start([1]);
        rig.turn();
        assert_eq!(rig.nodes(group), nodes);
        assert_eq!(rig.turn(), []);
    }
}

#[test]
fn a_needed_zone_gets_a_new_replica_rather_than_keep_one_that_stands_still() {
    for (up, goals) in [(vec![1], [[1, 2], [1, 2]]), (vec![1, 4], [[2, 4], [2, 3]])] {
        let (mut rig, first) = across_zones("abba", 2);
        let groups = [first, rig.create(1, 3)[0]];
        rig.stop(1);
        for group in groups {
            rig.set_count(group, 2, false).unwrap();
            rig.turn();
        }
        rig.start(up);
        rig.report(1).stuck.extend(groups);
        rig.report(1).is_unfit = true;
        rig.turn();
        // The second move waits while the new node is busy with the first.
        let nodes = groups.map(|group| rig.nodes(group));
        assert_eq!(nodes, goals);
    }
}

#[test]
fn a_new_placer_leaves_a_goal_alone_whose_zone_it_cannot_know() {
    let (mut rig, group) = across_zones("abba", 2);
    rig.set_count(group, 2, false).unwrap();
    rig.turn();
    assert_eq!(rig.nodes(group), [1, 2]);
    rig.placer = Placer::default();
    rig.start([4]);
    rig.stop(1);
    assert_eq!(rig.turn(), []);
}

#[test]
fn a_removal_that_would_cost_a_needed_zone_goes_on_with_a_node_that_comes_later() {
    let (mut rig, group) = across_zones("bbaa", 2);
    rig.remove(3);
    rig.set_count(group, 2, false).unwrap();
    rig.turn();
    assert_eq!(rig.nodes(group), [1, 2]);
    assert_eq!(rig.turn(), []);
    rig.start([4]);
    assert_eq!(rig.turn(), [(group, MoveReason::Count)]);
    assert_eq!(rig.nodes(group), [1, 4]);
}

#[test]
fn a_replacement_that_has_cost_a_needed_zone_is_given_up_also_beside_a_node_without_a_zone() {
    let (mut rig, group) = across_zones("abb-", 2);
    rig.start([4]);
    rig.set_rule(ReplicaRule::default(), Some(0)).unwrap();
    rig.stop(1);
    assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
    assert_eq!(rig.nodes(group), [2, 3, 4]);
    rig.start([1]);
    assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
    assert_eq!(rig.nodes(group), [1, 2, 3]);
}

#[test]
fn a_tenant_stays_within_its_bounds_and_leaves_named_nodes_alone() {
    let mut rig = Rig::new("---", 3);
    let group = rig.create(1, 1)[0];
    let rule = |min, max| ReplicaRule {
        replicas: None,
        min: Some(min),
        max: Some(max),
    };
    for bad in [rule(3, 2), rule(0, 2), rule(1, 10)] {
        assert!(matches!(
            rig.set_rule(bad, None),
            Err(Refusal::BadReplicaRule { .. })
        ));
    }
    rig.set_rule(rule(2, 3), None).unwrap();
    let refused = Err(Refusal::BadReplicas {
        count: 1,
        min: 2,
        max: 3,
    });
    assert_eq!(rig.create_on("b", vec![NodeId(1)], 1), refused);
    assert_eq!(rig.set_count(group, 1, false), refused);
    let (name, placement) = (group.to_string(), Placement::Nodes(vec![NodeId(1)]));
    rig.apply(C::PlaceFsm { name, placement }).unwrap();
    assert!(matches!(
        rig.set_count(group, 2, false),
        Err(Refusal::NodesNamed { .. })
    ));
    rig.set_count(group, 2, true).unwrap();
}

#[test]
fn a_creation_may_be_repeated_with_other_nodes_but_not_another_number() {
    let mut rig = Rig::new("--", 2);
    let first = rig.create_on("a", vec![NodeId(1)], 1).unwrap();
    assert_eq!(rig.create_on("a", vec![NodeId(2)], 1), Ok(first));
    assert!(matches!(
        rig.create_on("a", vec![NodeId(1)], 2),
        Err(Refusal::NameTaken { .. })
    ));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn moves_end_with_every_fsm_in_as_many_zones_as_it_can_have(
        zones in "[abc]{4,8}",
        fsms in prop::collection::vec((1..=3_u8, 1..=5_u8, 0..9_u64), 1..20),
    ) {
        let mut rig = Rig::new(&zones, 3);
        for (first, then, size) in fsms {
            let group = rig.create(1, first)[0];
            rig.report(1).sizes.push((group, size * LOAD_BYTES));
            rig.set_count(group, then, false).unwrap();
        }
        rig.start(4..=zones.len() as u64);
        rig.remove(2);
        rig.settle();
        let spanned = |nodes: &[NodeId]| BTreeSet::from_iter(nodes.iter().map(|id| rig.zones[id.0 as usize - 1])).len();
        let staying = Vec::from_iter(rig.reports.keys().copied().filter(|node| node.0 != 2));
        for set in rig.state.fsms.values().filter_map(|fsm| fsm.replica_set()) {
            prop_assert!(!set.nodes.contains(&NodeId(2)));
            prop_assert_eq!(set.nodes.len(), staying.len().min(set.count.into()));
            prop_assert_eq!(spanned(&set.nodes), spanned(&staying).min(set.nodes.len()));
        }
    }
}
