//! Placement on nodes with limited disk and memory.

use super::*;
use crate::directory::{Author, HistoryStep, Revision, RevisionKind};
use crate::features::Feature;

const MIB: u64 = 1 << 20;
const RESERVE: Space = Space {
    disk: 100 * MIB,
    memory: 10 * MIB,
};
const GRACE: Duration = Duration::from_secs(120);

fn space((disk, memory): (u64, u64)) -> Space {
    Space {
        disk: disk * MIB,
        memory: memory * MIB,
    }
}

/// Nodes whose reports follow from their sizes and their replicas.
struct Machines {
    rig: Rig,
    sizes: Vec<Space>,
    needs: BTreeMap<GroupId, Space>,
}

impl Machines {
    /// Takes the disk and memory of each node, in MiB.
    fn new(sizes: &[(u64, u64)]) -> Self {
        let mut rig = Rig::new(&"-".repeat(sizes.len()), sizes.len() as u64);
        rig.state.features.insert(Feature::Progress.name().into());
        let sizes = sizes.iter().copied().map(space).collect();
        let mut machines = Self {
            rig,
            sizes,
            needs: BTreeMap::new(),
        };
        machines.measure();
        machines
    }

    /// Creates an fsm on the first nodes.
    fn add(&mut self, replicas: u8, need: (u64, u64)) -> GroupId {
        let group = GroupId(self.rig.index + 1);
        let nodes = (1..=u64::from(replicas)).map(NodeId).collect();
        self.rig
            .create_on(&group.to_string(), nodes, replicas)
            .unwrap();
        self.needs.insert(group, space(need));
        self.measure();
        group
    }

    fn groups_on(&self, node: u64) -> Vec<GroupId> {
        let fsms = self.rig.state.fsms.values();
        fsms.filter(|fsm| fsm.voters().contains(&NodeId(node)))
            .map(|fsm| fsm.group)
            .collect()
    }

    fn free(&self, node: u64) -> Space {
        let mut free = self.sizes[node as usize - 1];
        for group in self.groups_on(node) {
            free.disk = free.disk.saturating_sub(self.needs[&group].disk);
            free.memory = free.memory.saturating_sub(self.needs[&group].memory);
        }
        free
    }

    fn measure(&mut self) {
        for node in 1..=self.sizes.len() as u64 {
            let needs = Vec::from_iter(
                self.groups_on(node)
                    .into_iter()
                    .map(|group| (group, self.needs[&group])),
            );
            let (free, report) = (self.free(node), self.rig.report(node));
            report.capacity = Some(Capacity {
                free,
                reserve: RESERVE,
            });
            report.is_unfit = free.disk < RESERVE.disk || !report.starved.is_empty();
            report.sizes = needs
                .iter()
                .map(|(group, need)| (*group, need.memory))
                .collect();
            report.needs = needs;
        }
    }

    /// Finishes and checks moves until none begins for ten minutes. The reports lag one turn behind.
    fn settle(&mut self) -> Vec<MoveReason> {
        let (mut reasons, mut quiet_turns) = (Vec::new(), 0);
        while quiet_turns < 10 {
            let moves = self.rig.turn();
            self.rig.pass(1);
            self.measure();
            quiet_turns = if moves.is_empty() { quiet_turns + 1 } else { 0 };
            for (group, reason) in moves {
                self.finish(group, reason);
                reasons.push(reason);
            }
            self.rig.pass(quiet_turns.min(1) * 60);
            assert!(
                reasons.len() <= 10 * self.needs.len(),
                "the moves do not end: {reasons:?}"
            );
        }
        reasons
    }

    fn finish(&mut self, group: GroupId, reason: MoveReason) {
        let fsm = self.rig.state.fsm_of(group).unwrap().1;
        let (from, to) = (fsm.going()[0].0, fsm.coming()[0].0);
        let load = |node| -> u64 {
            self.groups_on(node)
                .iter()
                .map(|group| 1 + self.needs[group].memory / LOAD_BYTES)
                .sum()
        };
        let has_reason = match reason {
            MoveReason::Full => self.free(from).disk < RESERVE.disk,
            MoveReason::Balance => load(from) >= load(to) + 2,
            MoveReason::Drained => self.rig.reports[&NodeId(from)].is_drained,
            _ => false,
        };
        assert!(
            has_reason,
            "{group} moves from n{from} to n{to} for {reason:?}"
        );
        self.rig.set_voters(group, &self.rig.nodes(group));
        assert!(
            self.free(to).covers(RESERVE),
            "{group} does not fit on n{to}"
        );
    }

    fn obstacles(&mut self) -> Vec<Obstacle> {
        self.rig.pass(0);
        self.rig
            .placer
            .pending()
            .iter()
            .map(|pending| pending.obstacle)
            .collect()
    }
}

#[test]
fn a_full_node_gives_up_its_largest_replica_that_fits_and_no_more() {
    let mut machines = Machines::new(&[(600, 99), (250, 99)]);
    let groups = [20, 80, 440].map(|disk| machines.add(1, (disk, 2)));
    assert_eq!(machines.rig.turn(), [], "the shortage may be brief");
    assert_eq!(machines.settle(), [MoveReason::Full]);
    assert_eq!(machines.groups_on(2), [groups[1]]);
}

#[test]
fn relief_is_recorded_as_balance_until_all_releases_know_its_reason() {
    let mut machines = Machines::new(&[(100, 99), (900, 99)]);
    machines.rig.state.features.remove(Feature::Progress.name());
    let group = machines.add(1, (50, 2));
    machines.rig.pass(0);
    machines.rig.pass(10);
    assert_eq!(machines.rig.turn(), [(group, MoveReason::Balance)]);
}

#[test]
fn a_replica_that_waits_for_memory_moves_to_a_node_that_has_enough() {
    let mut machines = Machines::new(&[(900, 50), (900, 60), (900, 500)]);
    let group = machines.add(1, (50, 50));
    let rig = &mut machines.rig;
    rig.report(1).stuck.insert(group);
    rig.report(1).starved.insert(group);
    rig.pass(0);
    rig.pass(10);
    assert_eq!(rig.turn(), [(group, MoveReason::Full)]);
    assert_eq!(rig.nodes(group), [3]);
}

#[test]
fn new_fsms_avoid_a_node_that_is_almost_full() {
    let mut rig = Machines::new(&[(110, 99), (900, 11), (900, 99)]).rig;
    rig.create(3, 1);
    assert_eq!(rig.counts(), [0, 0, 3]);
}

#[test]
fn a_move_that_fits_nowhere_counts_as_stalled_until_there_is_space() {
    let mut machines = Machines::new(&[(900, 99), (200, 99)]);
    let [large, _small, _on_both] =
        [(1, 300), (1, 9), (2, 9)].map(|(count, disk)| machines.add(count, (disk, 2)));
    machines.rig.report(1).is_drained = true;
    assert_eq!(machines.settle(), [MoveReason::Drained]);
    assert_eq!(machines.obstacles(), [Obstacle::NoSpace, Obstacle::NoNode]);
    assert_eq!(
        machines.rig.placer.stalled(GRACE),
        [(large, Obstacle::NoSpace)].into()
    );
    machines.sizes[1].disk *= 3;
    assert_eq!(machines.settle(), [MoveReason::Drained]);
    assert!(machines.rig.placer.stalled(GRACE).is_empty());
}

#[test]
fn a_slow_move_continues_and_a_stalled_move_is_reported_and_redirected() {
    let mut machines = Machines::new(&[(900, 99); 3]);
    let (group, rig) = (machines.add(1, (9, 2)), &mut machines.rig);
    rig.report(1).is_drained = true;
    assert_eq!(rig.turn(), [(group, MoveReason::Drained)]);
    for received in 0..5 {
        rig.report(2).progress = vec![(group, received)];
        rig.pass(100);
        assert_eq!(rig.turn(), []);
        assert!(rig.placer.stalled(GRACE).is_empty());
    }
    for (node, obstacle) in [(3, Obstacle::UnderWay), (1, Obstacle::Failed)] {
        rig.pass(120);
        assert_eq!(rig.turn(), [(group, MoveReason::Down)]);
        rig.turn();
        rig.pass(0);
        assert_eq!(rig.nodes(group), [node]);
        assert_eq!(rig.placer.stalled(GRACE), [(group, obstacle)].into());
    }
    assert_eq!(machines.settle(), [MoveReason::Drained]);
}

#[test]
fn a_move_is_given_up_sooner_if_its_destination_has_lost_its_space() {
    let mut machines = Machines::new(&[(900, 99); 3]);
    let group = machines.add(1, (160, 2));
    machines.rig.report(1).is_drained = true;
    machines.rig.turn();
    machines.sizes[1].disk = 200 * MIB;
    machines.measure();
    machines.rig.pass(0);
    machines.rig.pass(40);
    assert_eq!(machines.rig.turn(), [(group, MoveReason::Down)]);
    machines.settle();
    assert_eq!(machines.groups_on(3), [group]);
}

#[test]
fn an_upgraded_fsm_moves_once_its_rollback_data_can_follow() {
    let mut machines = Machines::new(&[(900, 99), (200, 99)]);
    let group = machines.add(1, (50, 2));
    machines
        .rig
        .state
        .features
        .insert(Feature::History.name().into());
    machines.rig.report(1).is_drained = true;
    let revision = Revision {
        index: 9,
        time: 0,
        by: Author::Unknown,
        kind: RevisionKind::Upgrade,
        from: Digest([4; 32]),
        to: PLUGIN,
        probation: None,
        dropped: Vec::new(),
    };
    let steps = [
        (HistoryStep::Begin(revision.clone()), Obstacle::Upgrade),
        (HistoryStep::End(revision), Obstacle::NoSpace),
    ];
    for (step, obstacle) in steps {
        machines.rig.apply(C::Revise { group, step }).unwrap();
        assert_eq!(machines.obstacles(), [obstacle]);
        assert_eq!(machines.rig.turn(), []);
    }
    machines.sizes[1].disk *= 2;
    machines.rig.report(2).capacity = None;
    assert_eq!(machines.obstacles(), [Obstacle::RollbackData]);
    assert_eq!(machines.settle(), [MoveReason::Drained]);
}

#[test]
fn a_move_from_a_full_node_has_its_golden_bytes() {
    let step = PlacementStep::Move {
        group: GroupId(9),
        before: vec![NodeId(1)],
        after: vec![NodeId(300)],
        reason: MoveReason::Full,
    };
    coracle_golden::check(
        "golden/directory-placement-full.v1.hex",
        &[("full", C::Placement(step))],
        C::encode,
        |bytes| C::decode(bytes).unwrap(),
    );
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 96,
        rng_seed: proptest::test_runner::RngSeed::Fixed(7),
        ..ProptestConfig::default()
    })]

    #[test]
    fn on_unequal_nodes_every_move_fits_and_has_a_reason_and_the_moves_end(
        sizes in prop::collection::vec((50..1500_u64, 20..400_u64), 4..7),
        fsms in prop::collection::vec((1..=3_u8, (2..300_u64, 2..40_u64)), 1..12),
        drained in 1..10_u64,
    ) {
        let mut machines = Machines::new(&sizes);
        let nodes = 1..=sizes.len() as u64;
        for (replicas, need) in fsms {
            machines.add(replicas, need);
        }
        for node in nodes.clone() {
            machines.rig.report(node).is_drained = node == drained;
        }
        machines.settle();
        let to_vacate = nodes.clone().filter(|node| *node == drained || machines.free(*node).disk < RESERVE.disk);
        for group in to_vacate.flat_map(|node| machines.groups_on(node)) {
            let Space { disk, memory } = machines.needs[&group];
            let enough = Space { disk: disk + RESERVE.disk * 5 / 4, memory: memory + RESERVE.memory * 5 / 4 };
            let mut others = nodes.clone().filter(|node| *node != drained && !machines.rig.nodes(group).contains(node));
            prop_assert_eq!(others.find(|node| machines.free(*node).covers(enough)), None, "{} could move", group);
            prop_assert!(machines.rig.placer.pending().iter().any(|pending| pending.group == group));
        }
        prop_assert!(!machines.obstacles().contains(&Obstacle::Queued));
        machines.rig.placer = Placer::default();
        prop_assert_eq!(machines.settle(), [], "a new leader moves nothing");
    }
}
