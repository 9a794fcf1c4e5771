//! Simulates links with a bank of three fsms, which send payments to each other and to webhooks.
//!
//! Workers, snapshot files, outbox relays, operations and the directory use production code. Consensus is modelled:
//! each fsm has one committed log, and a new leader keeps or drops the pending proposals. The invariants use only what
//! the state machines and the webhook server report.

mod bank;
mod cuts;
mod failed_work;
mod fsm;
mod hook;
mod operations;
mod operator;
mod pauses;
pub(crate) mod replica;
mod step;
mod traffic;

use std::collections::BTreeMap;

use coracle_driver::links::Drain;
use coracle_driver::payload::Body;
use coracle_driver::steward::ReconcileTask;
use coracle_driver::task::Task;

use self::bank::Bank;
use self::cuts::{Restores, Saved};
use self::fsm::{Fsm, Proposed};
use self::operator::Operator;
use self::step::StepParameters;
pub use self::step::{Kind, Luck, Response, Step};
use self::traffic::Traffic;
use crate::invariants::{Check, Violation};
use crate::plan::{METHODS_FROM, MS};
use crate::random::Random;
use crate::survive::without_panic;
use crate::trace::Trace;
use crate::world::Summary;

/// The first seed for which `coracle-sim` runs this simulation.
pub const LINKS_FROM: u64 = 4 * METHODS_FROM;

const FSMS: usize = 3;
const NODES: usize = 2;

/// The number of steps in the fault phase.
const STEPS: usize = 1500;

/// The number of fault-free rounds, of one second each, within which all work must finish. A webhook may back off for
/// five minutes.
const CALM_ROUNDS: usize = 700;

/// The links, which steps refer to by index. The first three form a ring.
const LINKS: [Link; 6] = [
    Link::new(0, "next", Some(1)),
    Link::new(1, "next", Some(2)),
    Link::new(2, "next", Some(0)),
    Link::new(1, "back", Some(0)),
    Link::new(0, "hook", None),
    Link::new(2, "ordered", None),
];

/// The index of the webhook with unordered requests.
pub const HOOK: usize = 4;

/// The index of the webhook that gets one request at a time.
pub const ORDERED_HOOK: usize = 5;

#[derive(Debug, Clone, Copy)]
struct Link {
    from: usize,
    name: &'static str,
    /// The receiving fsm, or `None` for a webhook.
    to: Option<usize>,
}

impl Link {
    const fn new(from: usize, name: &'static str, to: Option<usize>) -> Self {
        Self { from, name, to }
    }
}

#[derive(Debug)]
struct World {
    now: u64,
    /// The source of the entries' seeds.
    random: Random,
    fsms: [Fsm; FSMS],
    operator: Operator,
    traffic: Traffic,
    bank: Bank,
    saved: [Option<Saved>; FSMS],
    restores: Restores,
    late_errands: Vec<ReconcileTask>,
    trace: Trace,
    counts: BTreeMap<&'static str, u64>,
}

/// Runs the steps of a seed.
///
/// # Errors
/// Returns the first violated invariant.
pub fn run(seed: u64, print: bool) -> Result<Summary, Violation> {
    // Only some seeds have failed work, so that those which have found a bug keep their steps.
    without_panic(|| run_drawn(Random::new(seed), seed % 4 == 1, print))
}

fn run_drawn(mut random: Random, has_failed_work: bool, print: bool) -> Result<Summary, Violation> {
    // Only these seeds pause fsms, so that the others still reproduce the faults that they once found.
    let weather = StepParameters::draw(&mut random, has_failed_work);
    let mut world = World::new(random.fork(), random.chance(700), print)?;
    for _ in 0..STEPS {
        world.take_all(&weather.steps(&mut random))?;
        if has_failed_work && let Some(step) = failed_work::draw(&mut random) {
            world.take(step)?;
        }
    }
    world.calm_down()?;
    Ok(Summary {
        digest: world.trace.digest(),
        events: world.trace.events(),
        time: world.now,
        committed: world.fsms.iter().map(Fsm::last).sum(),
        operations: world.bank.transfers(),
        counts: world.counts,
        faults: BTreeMap::new(),
        delivered: 0,
        commits: 0,
    })
}

/// Opens all links with node 0 as every leader, runs `steps`, and continues until all work has finished.
///
/// # Errors
/// Returns the first violated invariant.
pub fn play(steps: &[Step]) -> Check {
    let mut world = World::new(Random::new(0), true, false)?;
    world.take_all(steps)?;
    world.calm_down()
}

impl World {
    fn new(random: Random, is_imaged: bool, print: bool) -> Result<Self, Violation> {
        let mut world = Self {
            now: MS,
            random,
            fsms: std::array::from_fn(|fsm| Fsm::new(fsm, is_imaged)),
            operator: Operator::new(),
            traffic: Traffic::default(),
            bank: Bank::default(),
            saved: Default::default(),
            restores: Restores::default(),
            late_errands: Vec::new(),
            trace: Trace::new(print),
            counts: BTreeMap::new(),
        };
        for fsm in 0..FSMS {
            world.elect(fsm, 0)?;
            world.commit_host(fsm, Body::Create(fsm::spec(0)))?;
            world.fsms[fsm].propose_command("put gate open".into());
        }
        world.calm_down()?;
        world.counts.clear();
        Ok(world)
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn take_all(&mut self, steps: &[Step]) -> Check {
        steps.iter().try_for_each(|step| self.take(*step))
    }

    fn take(&mut self, step: Step) -> Check {
        self.trace.remark(self.now, || format!("{step:?}"));
        match step {
            Step::Millis(millis) => self.wait(millis * MS),
            Step::Transfer(link, kind) => {
                let command = self.bank.command(link, kind);
                self.fsms[LINKS[link].from].propose_command(command);
            }
            Step::Gate(fsm, is_open) => self.set_gate(fsm, is_open)?,
            Step::Commit(fsm) => self.commit_proposed(fsm)?,
            Step::Apply(fsm, node) => self.apply(fsm, node)?,
            Step::Learn(fsm, node) => self.learn(fsm, node),
            Step::Move(which, luck) => self.move_one(which, luck)?,
            Step::Round(luck) => self.round(luck)?,
            Step::Stray(which) => {
                self.land_late_errand(which);
                self.land_stray(which)?;
            }
            Step::Steward(fsm, node, luck) => self.run_steward(fsm, node, luck),
            Step::Expire => self.expire(),
            Step::Respond(response) => self.bank.server.response = response,
            Step::Elect(fsm, node) => self.elect(fsm, node)?,
            Step::Drain(fsm, drain) => self.drain(fsm, drain),
            Step::Crash(fsm, node) => self.crash(fsm, node)?,
            Step::Sleep(fsm, node) => self.sleep(fsm, node),
            Step::Checkpoint(fsm) => self.commit_host(fsm, Body::Checkpoint)?,
            Step::Upgrade(fsm, version) => self.upgrade(fsm, version)?,
            Step::Link(link, resumption) => self.link(link, resumption),
            Step::Unlink(link) => self.unlink(link, true),
            Step::UnlinkIfEmpty(link) => self.unlink(link, false),
            Step::RetryFailed(fsm) => self.retry_failed(fsm)?,
            Step::DropFailed(link) => self.drop_failed(link)?,
            Step::Hold(fsm) => self.hold(fsm)?,
            Step::SetPaused(fsm, is_paused) => self.set_paused(fsm, is_paused)?,
            Step::Pause => self.pause(),
            Step::Save(fsm) => self.save(fsm)?,
            Step::Restore => self.restore(),
        }
        Ok(())
    }

    fn drain(&mut self, fsm: usize, drain: Option<Drain>) {
        let leader = self.fsms[fsm].leader;
        if let Some((_, courier)) = &mut self.fsms[fsm].nodes[leader].courier {
            courier.drain(drain);
        }
        self.poll(fsm, leader);
    }

    fn sleep(&mut self, fsm: usize, node: usize) {
        let replica = &mut self.fsms[fsm].nodes[node].replica;
        replica.tell(Task::Sleep);
        if replica.is_asleep() {
            self.count("linked fsms asleep");
        }
    }

    fn round(&mut self, luck: Luck) -> Check {
        self.move_all(luck)?;
        for fsm in 0..FSMS {
            self.commit_proposed(fsm)?;
            for node in 0..NODES {
                self.learn(fsm, node);
                self.apply(fsm, node)?;
                self.run_steward(fsm, node, luck);
            }
        }
        Ok(())
    }

    fn calm_down(&mut self) -> Check {
        self.bank.server.response = Response::Ok;
        for fsm in &mut self.fsms {
            fsm.end_deposed_couriers();
        }
        self.finish_operations()?;
        self.resume_all()?;
        self.open_gates()?;
        for _ in 0..CALM_ROUNDS {
            self.mend_links();
            self.clear_failed_work()?;
            self.take_all(&[Step::Round(Luck::Fine), Step::Millis(1000), Step::Stray(0)])?;
            if self.traffic.is_idle() && self.check_rest().is_ok() {
                break;
            }
        }
        self.check_rest()?;
        let balances = self.fsms.iter().map(|fsm| fsm.reference.balance()).sum();
        self.bank.check_sum(self.bank.books.each_ref(), balances)
    }

    fn check_rest(&self) -> Check {
        self.check_links_open()?;
        self.bank.check_rest()?;
        self.fsms.iter().try_for_each(Fsm::check_rest)
    }

    fn commit_host(&mut self, fsm: usize, body: Body) -> Check {
        self.commit_proposed(fsm)?;
        self.commit(fsm, Proposed::Host(body, None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_that_stalls_across_a_restore_is_refused() {
        use coracle_driver::links::Resumption;
        const GO: Step = Step::Round(Luck::Fine);
        let mut refusals = 0;
        for rounds in 0..8 {
            let mut world = World::new(Random::new(0), true, false).unwrap();
            let steps: [&[Step]; 8] = [
                // The cut contains a message that the receiver has applied and the sender has not settled.
                &[Step::Transfer(0, Kind::Plain), GO, GO],
                &[Step::Save(0), Step::Save(1), Step::Save(2)],
                &[GO; 3],
                &[Step::Link(0, Resumption::Exact), GO, GO],
                &[Step::Round(Luck::Late), Step::Restore],
                &vec![GO; rounds],
                &[Step::Stray(0)],
                &[GO; 8],
            ];
            world.take_all(&steps.concat()).unwrap();
            world.calm_down().unwrap();
            refusals += world.counts.get("outdated accepts refused").unwrap_or(&0);
        }
        assert!(refusals > 0);
    }

    #[test]
    fn the_end_of_a_removed_link_does_not_follow_the_restore_that_brings_it_back() {
        const GO: Step = Step::Round(Luck::Fine);
        let mut world = World::new(Random::new(0), true, false).unwrap();
        world
            .take_all(&[Step::Save(0), Step::Save(1), Step::Save(2)])
            .unwrap();
        // The receiver's relay proposes the `End`, which stalls.
        world
            .take_all(&[Step::Unlink(0), Step::Learn(1, 0), Step::Round(Luck::Late)])
            .unwrap();
        world.take(Step::Restore).unwrap();
        while !world.restores.has_committed || world.restores.is_uncommitted[1] {
            world.take(Step::Round(Luck::Fine)).unwrap();
        }

        world
            .take_all(&[Step::Stray(0), Step::Stray(0), Step::Stray(0), GO])
            .unwrap();

        assert!(world.counts.contains_key("outdated ends refused"));
        world.calm_down().unwrap();
    }

    #[test]
    fn a_seed_is_the_same_run_every_time() {
        assert_eq!(
            run(LINKS_FROM, false).unwrap(),
            run(LINKS_FROM, false).unwrap()
        );
    }
}
