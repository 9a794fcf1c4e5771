//! Dormant timers and failed probations show wherever an operator looks.

use std::path::PathBuf;

use coracle_it::{Cluster, eventually, plugin};
use serde_json::json;

use super::losses::assert_refused;
use super::{CONFLICT, expect, history_when, kinds, ok, run_as, twin_of};
use crate::probe::{self, call, metric};

const DORMANT: &str = "coracle_fsm_dormant_timers{fsm=\"probe\"}";
const ROLLED_BACK: &str = "coracle_fsm_automatic_rollback{fsm=\"probe\",result=\"done\"}";

fn kill_a_timer(cluster: &Cluster) {
    call(
        cluster,
        "schedule",
        json!({"method": "boom", "id": 7, "ms": 0}),
    );
}

fn upgrade_on_probation(cluster: &Cluster, time: &str) {
    let twin = twin_of(cluster, "probe");
    ok(
        cluster,
        &format!("upgrade probe {twin} --probation 99% --probation-for {time}"),
    );
}

fn until_degraded_by(cluster: &Cluster, words: &str) {
    eventually("the health to say so", || {
        let output = cluster.coracle(&["health"]);
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        (!output.status.success() && said.contains(words))
            .then_some(())
            .ok_or(said)
    });
}

#[test]
fn one_timer_that_becomes_dormant_fails_a_probation_and_both_show_until_the_next_upgrade() {
    let cluster = probe::start(1, "");
    upgrade_on_probation(&cluster, "1h");
    kill_a_timer(&cluster);

    history_when(&cluster, "probe", |history| {
        kinds(history) == ["upgrade", "rollback_code"]
    });
    until_degraded_by(
        &cluster,
        "probe: an upgrade has failed its probation, and was rolled back",
    );
    // The old plugin has the same bug.
    until_degraded_by(&cluster, "probe: timers have failed, and are dormant");
    let metrics = || [DORMANT, ROLLED_BACK].map(|name| metric(&cluster, 1, name));
    assert_eq!(metrics(), [1.0, 1.0]);
    // A rolling upgrade goes on.
    ok(&cluster, "health --wait 1m");

    call(&cluster, "unschedule", json!({"method": "boom", "id": 7}));
    ok(&cluster, "upgrade probe @probe");
    eventually("the cluster to be healthy", || {
        let said = cluster.coracle(&["health"]);
        said.status
            .success()
            .then_some(())
            .ok_or(format!("{said:?}"))
    });
    assert_eq!(metrics(), [0.0, 0.0]);
}

#[test]
fn a_timer_that_was_dormant_before_fails_no_probation_and_tells_deployers_why_it_is() {
    let cluster = probe::start(3, "");
    kill_a_timer(&cluster);
    until_degraded_by(&cluster, "dormant");
    for node in cluster.ids() {
        let show = format!("fsm show probe --endpoint {}", cluster.http(node));
        expect(&cluster, &show, 0, &["boom 7"]);
    }
    let reader = cluster.coracle_ok(&["token", "create", "access", "rita", "--role", "read"]);
    let shown = String::from_utf8(run_as(&cluster, &reader, "fsm show probe").stdout).unwrap();
    assert!(
        shown.contains("(trap)") && !shown.contains("boom 7"),
        "{shown}"
    );

    upgrade_on_probation(&cluster, "2s");
    history_when(&cluster, "probe", |history| {
        history.changes[0].probation.as_ref().unwrap().state == "passed"
    });
    until_degraded_by(&cluster, "dormant");
}

/// Creates the fsm `probe` with an old plugin, in whose schema the parameter of `tick` is `no` instead of `id`.
fn start_with_renamed_parameter() -> (Cluster, PathBuf) {
    start_with_renamed(b"_id", b"_no")
}

/// Creates the fsm `probe` with an old plugin in which a name is replaced, and returns the path of that plugin.
fn start_with_renamed(name: &[u8], former: &[u8]) -> (Cluster, PathBuf) {
    let cluster = Cluster::start_with(1, "");
    let mut bytes = std::fs::read(plugin("probe")).unwrap();
    while let Some(start) = bytes.windows(name.len()).position(|found| found == name) {
        bytes[start..start + name.len()].copy_from_slice(former);
    }
    let renamed = cluster.folder().join("renamed.wasm");
    std::fs::write(&renamed, bytes).unwrap();
    ok(&cluster, &format!("fsm create probe {}", renamed.display()));
    (cluster, renamed)
}

/// Cancels the timers, repeats the upgrade, and checks that a failed probation now rolls it back.
fn assert_rolled_back_without_timers(cluster: &Cluster, upgrade: &str) {
    for method in ["tick", "boom"] {
        call(cluster, "unschedule", json!({"method": method, "id": 7}));
    }
    ok(cluster, "fsm rollback probe --code");
    ok(cluster, upgrade);
    kill_a_timer(cluster);
    until_degraded_by(cluster, "and was rolled back");
    call(cluster, "add", json!({"n": 1}));
}

#[test]
fn a_probation_rolls_back_only_if_the_old_plugin_accepts_the_pending_timers() {
    let (cluster, _) = start_with_renamed_parameter();
    let upgrade = "upgrade probe @probe --probation 99% --probation-for 1h";
    expect(&cluster, upgrade, 0, &["`tick` with the argument `id`"]);
    call(
        &cluster,
        "schedule",
        json!({"method": "tick", "id": 7, "ms": 3_600_000}),
    );
    kill_a_timer(&cluster);

    assert_refused(&cluster, "probe", "calls of `tick` would fail");
    until_degraded_by(&cluster, "could not be rolled back");

    assert_rolled_back_without_timers(&cluster, upgrade);
}

#[test]
fn a_probation_rolls_back_only_if_the_old_plugin_has_the_methods_of_the_pending_timers() {
    let (cluster, _) = start_with_renamed(b"tick", b"tock");
    let upgrade = "upgrade probe @probe --probation 99% --probation-for 1h";
    expect(&cluster, upgrade, 0, &["timers of `tick`"]);
    call(
        &cluster,
        "schedule",
        json!({"method": "tick", "id": 7, "ms": 3_600_000}),
    );
    kill_a_timer(&cluster);

    assert_refused(&cluster, "probe", "timers of `tick` would be dropped");
    let loss = ["the timers of `tick` are dropped: 1"];
    expect(&cluster, "fsm rollback probe --code", CONFLICT, &loss);

    assert_rolled_back_without_timers(&cluster, upgrade);
}

#[test]
fn plans_and_code_rollbacks_report_timers_whose_arguments_would_be_rejected() {
    let (cluster, renamed) = start_with_renamed_parameter();
    let forecast = ok(&cluster, "upgrade probe @probe --plan");
    ok(&cluster, "upgrade probe @probe");
    for method in ["tick", "ring"] {
        call(
            &cluster,
            "schedule",
            json!({"method": method, "id": 7, "ms": 3_600_000}),
        );
    }

    let loss = ["calls of `tick` would fail and stay dormant, because its parameters differ: 1"];
    expect(&cluster, "fsm rollback probe --code", CONFLICT, &loss);
    let downgrade = format!("upgrade probe {} --plan", renamed.display());
    expect(&cluster, &downgrade, 0, &loss);
    assert!(
        forecast.contains("`tick` with the argument `id`"),
        "{forecast}"
    );

    call(&cluster, "unschedule", json!({"method": "tick", "id": 7}));
    ok(&cluster, "fsm rollback probe --code");
}
