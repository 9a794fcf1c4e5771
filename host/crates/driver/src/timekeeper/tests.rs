use super::ClockStatus::{Comparing, Held, Trusted, Wrong};
use super::*;

const SECOND: i64 = 1_000_000_000;
const YEAR: i64 = 365 * 24 * 3600;
const NOON: i64 = 1_800_000_000;

/// Voters whose clocks are each off by a number of seconds. Nodes are identified by position.
struct Rig {
    keepers: Vec<Timekeeper>,
    wrong_by: Vec<i64>,
    elapsed: i64,
    company: ClockPeers,
}

fn id(node: usize) -> NodeId {
    NodeId(node as u64)
}

fn keeper(node: usize) -> Timekeeper {
    Timekeeper::new(id(node), Duration::from_secs(5))
}

impl Rig {
    fn unconnected(wrong_by: &[i64]) -> Self {
        Self {
            keepers: (0..wrong_by.len()).map(keeper).collect(),
            wrong_by: wrong_by.to_vec(),
            elapsed: 0,
            company: ClockPeers {
                voters: (0..wrong_by.len()).map(id).collect(),
                ..ClockPeers::default()
            },
        }
    }

    fn new(wrong_by: &[i64]) -> Self {
        let mut rig = Self::unconnected(wrong_by);
        rig.company.connected = rig.company.voters.clone();
        rig.compare();
        rig
    }

    fn clocks(&self, node: usize) -> Clocks {
        Clocks {
            monotonic: Instant((self.elapsed * SECOND) as u64),
            wall: ((NOON + self.elapsed + self.wrong_by[node]) * SECOND) as u64,
        }
    }

    /// Runs two rounds, so that the changes of the first round also reach all nodes.
    fn compare(&mut self) {
        for _ in 0..2 {
            self.elapsed += 1;
            for node in 0..self.keepers.len() {
                let (now, mut company) = (self.clocks(node), self.company.clone());
                if !company.connected.contains(&id(node)) {
                    company.connected.clear();
                }
                for asked in self.keepers[node].poll(now, company) {
                    let there = self.clocks(asked.0 as usize);
                    let told = self.keepers[asked.0 as usize].tell(there);
                    self.keepers[node].heard(now, asked, now.monotonic, told);
                }
            }
        }
    }

    fn restart(&mut self, node: usize, wrong_by: i64) {
        (self.keepers[node], self.wrong_by[node]) = (keeper(node), wrong_by);
        self.compare();
    }

    fn accept(&mut self, node: usize) -> bool {
        let now = self.clocks(node);
        self.keepers[node].accept(now)
    }

    /// Returns each node's clock status, and the error in seconds of the time that the node uses.
    fn seen(&mut self) -> Vec<(ClockStatus, i64)> {
        let nodes = 0..self.wrong_by.len();
        let seen = |node| {
            let now = self.clocks(node);
            let keeper: &mut Timekeeper = &mut self.keepers[node];
            let time = keeper.time(now) as i64 / SECOND;
            (keeper.standing(), time - NOON - self.elapsed)
        };
        nodes.map(seen).collect()
    }
}

const RIGHT: (ClockStatus, i64) = (Trusted, 0);

#[test]
fn a_jump_of_one_clock_is_judged_in_the_reading_that_has_it() {
    for by in [6, -6, YEAR, -50 * YEAR] {
        let mut rig = Rig::new(&[0, 0, 0]);
        rig.wrong_by[0] = by;
        assert_eq!(rig.seen(), [(Wrong, 0), RIGHT, RIGHT]);
        rig.compare();
        assert_eq!(rig.seen(), [(Wrong, 0), RIGHT, RIGHT]);
        rig.wrong_by[0] = 0;
        assert_eq!(rig.seen(), [RIGHT; 3]);
    }
}

#[test]
fn a_clock_that_is_wrong_from_the_start_or_creeps_away_is_outvoted() {
    assert_eq!(Rig::new(&[YEAR, 0, 0]).seen(), [(Wrong, 0), RIGHT, RIGHT]);
    let mut rig = Rig::new(&[0, 0, 0]);
    for (by, seen) in [(4, (Trusted, 4)), (8, (Wrong, 0)), (12, (Wrong, 0))] {
        rig.wrong_by[0] = by;
        rig.compare();
        assert_eq!(rig.seen(), [seen, RIGHT, RIGHT]);
    }
}

#[test]
fn a_majority_is_one_of_all_voters_and_agrees_with_itself() {
    let mut rig = Rig::new(&[0; 5]);
    rig.company.older.insert(id(3));
    rig.company.connected.remove(&id(4));
    rig.wrong_by[0] = YEAR;
    rig.compare();
    assert_eq!(rig.seen()[..3], [(Held, 0), RIGHT, RIGHT]);
    let apart = Rig::new(&[0, 100, 200]).seen();
    assert_eq!(apart, [RIGHT, (Held, 0), (Held, 0)]);
}

#[test]
fn a_learner_is_judged_and_has_no_say() {
    let mut rig = Rig::unconnected(&[0, YEAR, YEAR]);
    rig.company.connected = std::mem::replace(&mut rig.company.voters, [id(0)].into());
    rig.compare();
    assert_eq!(rig.seen(), [RIGHT, (Wrong, 0), (Wrong, 0)]);
}

#[test]
fn a_jump_that_nobody_can_judge_is_held_until_it_ends_or_is_accepted() {
    for nodes in [1, 2, 3] {
        let mut rig = Rig::new(&vec![0; nodes]);
        for (by, seen) in [(YEAR, (Held, 0)), (0, RIGHT), (-YEAR, (Held, 0))] {
            rig.wrong_by.fill(by);
            rig.compare();
            assert_eq!(rig.seen(), vec![seen; nodes]);
        }
        (0..nodes).for_each(|node| _ = rig.accept(node));
        rig.compare();
        assert_eq!(rig.seen(), vec![(Trusted, -YEAR); nodes]);
    }
}

#[test]
fn restarts_one_by_one_end_no_hold() {
    for (clocks, last) in [([YEAR; 3], (Held, 0)), ([YEAR, YEAR, 0], RIGHT)] {
        let mut rig = Rig::new(&[0; 3]);
        rig.wrong_by = clocks.to_vec();
        rig.compare();
        for node in [0, 1, 2, 0] {
            rig.restart(node, clocks[node]);
            assert_eq!(rig.seen(), [(Held, 0), (Held, 0), last], "{node}");
        }
        rig.wrong_by.fill(0);
        rig.compare();
        assert_eq!(rig.seen(), [RIGHT; 3]);
    }
}

#[test]
fn no_operator_accepts_a_clock_against_the_majority() {
    let mut rig = Rig::new(&[YEAR, 0, 0]);
    assert!(!rig.accept(0));
    assert_eq!(rig.seen()[0], (Wrong, 0));
}

#[test]
fn a_suspend_is_no_jump() {
    let mut rig = Rig::new(&[0]);
    rig.elapsed += YEAR;
    assert_eq!(rig.seen(), [RIGHT]);
}

#[test]
fn who_starts_while_no_majority_can_tell_takes_a_time_that_one_has_confirmed() {
    for by in [YEAR, -3600] {
        let mut rig = Rig::new(&[0, 0, 0]);
        rig.company.connected.remove(&id(2));
        rig.restart(0, by);
        assert_eq!(rig.seen()[..2], [(Held, 0), RIGHT]);
    }
}

#[test]
fn two_that_start_and_disagree_take_the_earlier_time_that_the_log_allows() {
    for by in [YEAR, -YEAR] {
        let mut rig = Rig::unconnected(&[by, 0, 0]);
        rig.company.connected = [id(0), id(1)].into();
        rig.company.logged = ((NOON - 3600) * SECOND) as u64;
        rig.compare();
        assert_eq!(rig.seen()[..2], [(Held, 0), RIGHT]);
    }
}

#[test]
fn clocks_that_are_set_right_with_a_restart_each_become_the_majority() {
    let mut rig = Rig::new(&[YEAR; 3]);
    rig.restart(0, 0);
    assert_eq!(rig.seen()[0], (Wrong, YEAR));
    rig.restart(1, 0);
    assert_eq!(rig.seen(), [RIGHT, RIGHT, (Wrong, 0)]);
}

#[test]
fn a_node_that_has_met_nobody_follows_its_clock() {
    let mut rig = Rig::unconnected(&[-YEAR, 0, 0]);
    rig.compare();
    rig.wrong_by[0] = 0;
    assert_eq!(rig.seen(), [(Comparing, 0); 3]);
}

#[test]
fn a_node_serves_though_nobody_answers() {
    let mut older = Rig::unconnected(&[0, 0, 0]);
    older.company.older.insert(id(1));
    older.compare();
    assert_eq!(older.seen()[0], RIGHT);

    let mut silent = Rig::unconnected(&[0, 0, 0]);
    silent.company.has_leader = true;
    silent.compare();
    assert_eq!(silent.seen()[0].0, Comparing);
    silent.compare();
    assert_eq!(silent.seen()[0], RIGHT);
}

#[test]
fn a_machine_that_has_started_without_a_time_takes_the_one_it_is_given() {
    let mut rig = Rig::new(&[-NOON]);
    rig.company.logged = ((NOON - 3600) * SECOND) as u64;
    rig.compare();
    rig.wrong_by[0] = 0;
    assert_eq!(rig.seen(), [RIGHT]);
}

#[test]
fn a_slow_answer_condemns_nobody() {
    let mut rig = Rig::new(&[0, 0, 0]);
    let asked = rig.clocks(0).monotonic;
    rig.wrong_by = vec![0, -4, -4];
    let told = [1, 2].map(|node| (id(node), rig.clocks(node)));
    let told = told.map(|(node, now)| (node, rig.keepers[node.0 as usize].tell(now)));
    rig.elapsed += 4;
    let now = rig.clocks(0);
    for (node, told) in told {
        rig.keepers[0].heard(now, node, asked, told);
    }
    assert_eq!(rig.seen()[0], RIGHT);
}
