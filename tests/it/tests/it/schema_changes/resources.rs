//! The space, fuel and memory of a schema change.

use coracle_it::{Cluster, eventually, plugin};

use super::{
    FEW, FSM, MANY, assert_parcels, call, depot, finish, pause_midway, resume, spawn_upgrade,
    with_depot,
};
use crate::probe::metric;
use crate::rollback::ok;

/// Returns whether the plan of the upgrade is sampled, and the `store_bytes` that it needs.
fn planned_bytes(cluster: &Cluster) -> (bool, u64) {
    let file = plugin("depot-v2");
    let json = cluster.coracle_ok(&[
        "upgrade",
        FSM,
        file.to_str().unwrap(),
        "--plan",
        "--output",
        "json",
    ]);
    let plan: coracle_client::UpgradePlan = serde_json::from_str(&json).unwrap();
    (
        plan.sampled,
        plan.limits
            .iter()
            .find(|limit| limit.name == "store_bytes")
            .unwrap()
            .after,
    )
}

#[test]
fn a_sleeping_fsm_is_upgraded_and_needs_the_space_that_its_plan_estimated() {
    let cluster = Cluster::start_with(1, "[snapshot]\nsleep_after_ms = 1\n");
    let cluster = with_depot(cluster, plugin("depot").to_str().unwrap(), MANY);
    let until_asleep = || {
        eventually("the fsm to sleep", || {
            let bytes = metric(&cluster, 1, "coracle_fsm_memory_bytes{fsm=\"shop/depot\"}");
            (bytes == 0.0).then_some(()).ok_or(bytes.to_string())
        })
    };
    until_asleep();
    let (is_sampled, estimate) = planned_bytes(&cluster);
    let upgrade = spawn_upgrade(&cluster, &[]);
    let before = pause_midway(&cluster);

    until_asleep();
    assert_eq!(pause_midway(&cluster).id, before.id);
    resume(&cluster);
    finish(upgrade, 0);

    until_asleep();
    assert_eq!(call(&cluster, "weighing kilograms=2999"), "[2999]");
    let (_, actual) = planned_bytes(&cluster);
    assert!(
        is_sampled && estimate.abs_diff(actual) < actual / 20,
        "{estimate} for {actual}"
    );
    ok(&cluster, "fsm rollback shop/depot --code --yes");
    assert_parcels(&cluster, MANY, 0);
}

#[test]
fn the_conversion_within_a_restore_counts_as_fuel() {
    let cluster = depot(1, FEW);
    let file = cluster.folder().join("old").display().to_string();
    cluster.coracle_ok(&["snapshot", "save", FSM, &file]);
    ok(&cluster, "upgrade shop/depot @depot-v2");
    let fuel = || metric(&cluster, 1, "coracle_fsm_fuel_total{fsm=\"shop/depot\"}");
    let before = fuel();
    cluster.coracle_ok(&["snapshot", "restore", FSM, &file]);
    // Each row's default takes a million rounds.
    let used = fuel() - before;
    assert!(used > FEW as f64 * 1e6, "{used}");
}
