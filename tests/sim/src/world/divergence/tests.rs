//! Tests runs in which replicas diverge, in addition to the seeds' other faults.

use super::*;
use crate::{Plan, Summary};

const SEEDS: u64 = 40;

/// Runs a plan with `flawed` flawed nodes.
fn play(plan: Plan, flawed: u32, is_silent: bool) -> Summary {
    let seed = plan.seed;
    let mut world = World::new(plan, std::env::var_os("CORACLE_DIVERGENCE_TRACE").is_some());
    world.divergence.is_silent = is_silent;
    for (flaw, process) in (1..=flawed).zip(world.processes.values()) {
        process.plugins.set_flaw(flaw);
        world.divergence.flawed.insert(process.id);
    }
    world
        .play()
        .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
}

/// Runs seeds with `flawed` flawed nodes, and returns the event counts.
#[expect(
    clippy::disallowed_methods,
    reason = "the variables only select the seeds"
)]
fn sweep(flawed: u32, is_silent: bool) -> BTreeMap<&'static str, u64> {
    let setting = |name, default| {
        std::env::var(name).map_or(default, |value| value.parse().expect("a whole number"))
    };
    let first = setting("CORACLE_DIVERGENCE_START", 0);
    let seeds = setting("CORACLE_DIVERGENCE_SEEDS", SEEDS) as usize;
    let mut counts = BTreeMap::new();
    let fits = |plan: &Plan| plan.nodes >= 3 && (plan.settings.images || !is_silent);
    for plan in (first..).map(Plan::of).filter(fits).take(seeds) {
        for (what, count) in play(plan, flawed, is_silent).counts {
            *counts.entry(what).or_default() += count;
        }
    }
    counts
}

#[test]
fn a_replica_that_diverges_is_outvoted_and_healed() {
    let counts = sweep(1, false);
    assert!(counts["replicas outvoted"] >= 20, "{counts:?}");
}

#[test]
fn a_replica_of_which_only_the_image_differs_is_outvoted_and_healed() {
    let counts = sweep(1, true);
    assert!(counts["replicas outvoted"] >= 15, "{counts:?}");
    assert!(counts["fsms asleep"] >= 100, "{counts:?}");
}

#[test]
fn replicas_without_a_majority_stop_until_there_is_one_or_an_operator_chooses() {
    let counts = sweep(2, false);
    for what in [
        "replicas undecided",
        "quarantines lifted",
        "rulings of an operator",
    ] {
        assert!(counts[what] >= 10, "{counts:?}");
    }
}

#[test]
fn an_operator_can_choose_a_replica_although_another_needs_a_snapshot_or_a_learner_is_ahead() {
    for (seed, flawed) in [(2113, 1), (1235, 1), (146, 2), (1105, 2), (22549, 2)] {
        let counts = play(Plan::of(seed), flawed, false).counts;
        assert!(counts.contains_key("rulings of an operator"), "seed {seed}");
    }
}

#[test]
fn a_restarted_replica_sends_no_snapshot_before_its_worker_has_reported_the_quarantine() {
    let counts = play(Plan::of(10406), 1, false).counts;
    assert!(counts.contains_key("replicas undecided"), "{counts:?}");
}
