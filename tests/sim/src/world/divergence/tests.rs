//! Tests runs in which replicas diverge, in addition to the seeds' other faults.

use super::*;
use crate::Plan;

const SEEDS: usize = 40;

/// Runs seeds with `flawed` flawed nodes, and returns the event counts.
fn sweep(flawed: u32, is_silent: bool) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    let fits = |plan: &Plan| plan.nodes >= 3 && (plan.settings.images || !is_silent);
    for plan in (0..).map(Plan::of).filter(fits).take(SEEDS) {
        let seed = plan.seed;
        let mut world = World::new(plan, false);
        world.divergence.is_silent = is_silent;
        for (flaw, process) in (1..=flawed).zip(world.processes.values()) {
            process.plugins.set_flaw(flaw);
            world.divergence.flawed.insert(process.id);
        }
        let summary = world
            .play()
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        for (what, count) in summary.counts {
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
