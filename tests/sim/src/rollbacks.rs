//! Simulates upgrades, probations and rollbacks of one fsm on three nodes.
//!
//! The directory and `coracle_driver::rollback` are production code. The fsm's log and replicas are modelled. Each
//! plugin is known to be good or bad, so the invariants need not repeat the product's failure counting. A run has its
//! own random generator, and does not affect the cluster simulation of the same seed.

mod fsm;
mod node;
mod rules;

use std::time::Duration;

use coracle_contract::Limits;
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, HistoryStep, NewFsm, Plugin as Registered,
};
use coracle_driver::features::Feature;
use coracle_driver::rollback::{Now, RollbackOption};
use coracle_proto::{GroupId, NodeId, Term};

pub use self::fsm::Plugin;
use self::fsm::{Log, What};
use self::node::Node;
use crate::invariants::Check;
use crate::random::Random;
use crate::survive::without_panic;
use crate::trace::Trace;

const GROUP: GroupId = GroupId(9);
const NODES: usize = 3;
const SECOND: u64 = 1_000_000_000;

/// The number of steps in the fault phase.
const STEPS: usize = 600;

/// The number of fault-free rounds, of three seconds each, within which all work must finish.
const CALM_ROUNDS: usize = 400;

/// The settings `snapshot.rollback_ms`, in seconds, and `snapshot.rollback_bytes`.
const KEPT_SECONDS: u64 = 40;
const KEPT_BYTES: u64 = 1000;

/// One step of a run. Nodes are numbered from 0.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Seconds(u64),
    Calls(u64),
    /// The fsm's timer fires, if it is due.
    Fire,
    Elect(usize),
    /// An operator asks the leader for a change.
    Ask(Request),
    /// A node applies the fsm's log and learns the current leader.
    Apply(usize),
    /// A node applies the directory's log.
    Learn(usize),
    /// A node restarts from the snapshot of the last revision, or from a snapshot at its applied index.
    Restart(usize, bool),
    /// A node catches up by another node's snapshot.
    Jump(usize),
    /// A node advances its change by one stage: announcing it to the directory, proposing the entry, or recording the
    /// result.
    Work(usize, Luck),
    /// A node polls its probations and runs the resulting task.
    Judge(usize, Luck),
    /// A node polls its retention policy and runs the resulting tasks.
    Retain(usize, Luck),
    /// A client reads the revision history on this node.
    History(usize),
}

/// A requested change. A true flag makes the change's entry fail.
#[derive(Debug, Clone, Copy)]
pub enum Request {
    /// An upgrade, with an optional probation period in seconds.
    Upgrade(Plugin, Option<u64>, bool),
    Restore(bool),
    RollBack(RollbackOption),
}

/// The delivery outcome of a node's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Luck {
    Fine,
    Lost,
    /// The request takes effect, but the response is lost.
    Unanswered,
}

#[derive(Debug)]
struct World {
    seconds: u64,
    log: Log,
    /// The committed directory. Each node has a copy, which may be older.
    directory: DirectoryState,
    leader: Option<usize>,
    term: Term,
    nodes: [Node; NODES],
    /// Whether, since the last revision, a leader resolved a pending change without having seen its entry.
    was_settled_blindly: bool,
}

/// Runs the steps of a seed.
///
/// # Errors
/// Returns the first violated invariant.
pub fn run(seed: u64, print: bool) -> Check {
    without_panic(|| run_drawn(seed, print))
}

fn run_drawn(seed: u64, print: bool) -> Check {
    let (mut random, mut world) = (Random::new(seed), World::new());
    let (trace, faults) = (Trace::new(print), *random.pick(&[20, 100, 300]));
    for _ in 0..STEPS {
        let step = world.draw(&mut random, faults);
        trace.remark(world.now().time, || format!("rollbacks: {step:?}"));
        world.take(step)?;
    }
    world.calm_down()
}

/// Runs `steps` with node 0 as the first leader, and continues until all work has finished.
///
/// # Errors
/// Returns the first violated invariant.
pub fn play(steps: &[Step]) -> Check {
    let mut world = World::new();
    steps.iter().try_for_each(|step| world.take(*step))?;
    world.calm_down()
}

impl World {
    fn new() -> Self {
        let mut directory = DirectoryState::default();
        directory.features.insert(Feature::History.name().into());
        let plugins = Plugin::ALL.map(|variant| DirectoryCommand::RegisterPlugin {
            digest: variant.digest(),
            plugin: Registered {
                name: format!("{variant:?}"),
                version: "1".into(),
                bytes: 1,
            },
        });
        let create = DirectoryCommand::CreateFsm(NewFsm {
            name: "fsm".into(),
            plugin: Plugin::Sound.digest(),
            config: Vec::new(),
            limits: Limits::default(),
            nodes: vec![NodeId(1)],
        });
        for command in plugins.into_iter().chain([create]) {
            let applied = directory.apply(GROUP.0, 0, command);
            applied.expect("invariant: an empty directory takes them");
        }
        let mut nodes = [(); NODES].map(|()| Node::new(&directory));
        nodes[0].leads = true;
        Self {
            seconds: 1,
            log: Log::new(),
            directory,
            leader: Some(0),
            term: 1,
            nodes,
            was_settled_blindly: false,
        }
    }

    fn now(&self) -> Now {
        Now {
            time: self.seconds * SECOND,
            uptime: Duration::from_secs(self.seconds),
        }
    }

    /// Chooses the next step. `faults` is the probability of a fault, per thousand.
    fn draw(&self, random: &mut Random, faults: u64) -> Step {
        let any = random.below(NODES as u64) as usize;
        let node = self.leader.filter(|_| random.chance(600)).unwrap_or(any);
        let luck = match random.chance(faults) {
            true => *random.pick(&[Luck::Lost, Luck::Unanswered]),
            false => Luck::Fine,
        };
        if self.leader.is_none() || random.chance(faults / 3) {
            let restart = Step::Restart(node, random.chance(500));
            return *random.pick(&[Step::Elect(any), Step::Elect(any), restart, Step::Jump(any)]);
        }
        let is_refused = random.chance(300);
        let probation = *random.pick(&[None, Some(10), Some(10), Some(KEPT_SECONDS)]);
        match random.below(100) {
            0..=11 => Step::Seconds(random.between(1, 4)),
            12..=19 => Step::Calls(random.between(1, 6)),
            20..=24 => Step::Fire,
            25..=26 => Step::Ask(Request::Upgrade(
                *random.pick(&Plugin::ALL),
                probation,
                is_refused,
            )),
            27 => Step::Ask(Request::Restore(random.chance(500))),
            28 => Step::Ask(Request::RollBack(
                *random.pick(&[RollbackOption::Code, RollbackOption::Replay]),
            )),
            29..=42 => Step::Apply(any),
            43..=48 => Step::Learn(any),
            49..=69 => Step::Work(node, luck),
            70..=83 => Step::Judge(node, luck),
            84..=95 => Step::Retain(node, luck),
            _ => Step::History(node),
        }
    }

    fn take(&mut self, step: Step) -> Check {
        match step {
            Step::Seconds(seconds) => self.seconds += seconds,
            Step::Calls(count) => (0..count).for_each(|_| self.append(What::Call)),
            Step::Fire => self.append(What::Timer),
            Step::Elect(node) => {
                (self.leader, self.term) = (Some(node), self.term + 1);
                self.nodes[node].leads = true;
                self.append(What::Noop);
            }
            Step::Ask(request) => self.ask(request),
            Step::Apply(node) => self.apply(node),
            Step::Learn(node) => self.learn(node),
            Step::Restart(node, has_snapshot) => self.restart(node, has_snapshot),
            Step::Jump(node) => self.jump(node),
            Step::Work(node, luck) => self.work(node, luck)?,
            Step::Judge(node, luck) => self.judge(node, luck)?,
            Step::Retain(node, luck) => self.retain(node, luck)?,
            Step::History(node) => self.read_history(node)?,
        }
        Ok(())
    }

    fn append(&mut self, what: What) {
        if self.leader.is_some() {
            self.log.append(self.now().time, what);
        }
    }

    /// Sends a step to the directory. Returns true if the node receives confirmation that it was recorded.
    fn note(&mut self, node: usize, step: HistoryStep, luck: Luck) -> bool {
        if luck != Luck::Lost {
            let (time, command) = (
                self.now().time,
                DirectoryCommand::Revise { group: GROUP, step },
            );
            let applied = self.directory.apply(GROUP.0, time, command);
            applied.expect("invariant: the fsm stays");
        }
        if luck == Luck::Fine {
            self.learn(node);
        }
        luck == Luck::Fine
    }

    fn calm_down(mut self) -> Check {
        if self.leader.is_none() {
            self.take(Step::Elect(0))?;
        }
        for _ in 0..CALM_ROUNDS {
            for node in 0..NODES {
                let fine = Luck::Fine;
                let own = [
                    Step::Apply(node),
                    Step::Learn(node),
                    Step::Work(node, fine),
                    Step::Judge(node, fine),
                    Step::Retain(node, fine),
                ];
                for step in own.into_iter().chain([Step::Seconds(1), Step::Fire]) {
                    self.take(step)?;
                }
            }
            if self.check_rest().is_ok() {
                break;
            }
        }
        self.check_rest()?;
        self.check_history()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn seeds_keep_every_rule() {
        for seed in 0..500 {
            assert_eq!(super::run(seed, false), Ok(()), "seed {seed}");
        }
    }
}
