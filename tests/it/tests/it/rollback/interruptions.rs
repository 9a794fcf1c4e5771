//! Tests that rollback options survive concurrent writes, crashes and refusals.

use std::sync::atomic::{AtomicBool, Ordering};

use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::json;

use super::{
    SHORT_LOG, crash, files, history_when, kinds, ok, play, run_as, spoil, upgrade_to_twin,
};
use crate::probe::{self, call};

#[test]
fn a_replay_succeeds_beside_a_writer_and_a_constant_timer_and_loses_no_command() {
    let cluster = probe::start(3, "");
    upgrade_to_twin(&cluster, "probe");
    call(
        &cluster,
        "schedule",
        json!({"method": "again", "id": 1, "ms": 0}),
    );
    let follower = cluster.wait_for_fsm_leader("probe") % 3 + 1;
    let line = format!(
        "fsm rollback probe --replay --yes --endpoint {}",
        cluster.http(follower)
    );
    let (is_done, mut added) = (AtomicBool::new(false), 0);

    let output = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                call(&cluster, "add", json!({"n": 1}));
                added += 1;
            }
        });
        let output = run_as(&cluster, TOKEN, &line);
        is_done.store(true, Ordering::Relaxed);
        output
    });

    assert!(output.status.success(), "{output:?}");
    let state = probe::state(&cluster).value;
    assert_eq!(state["total"], added);
    eventually("the timer to resume", || {
        let later = probe::state(&cluster).value;
        (later["fired"] != state["fired"])
            .then_some(())
            .ok_or(later.to_string())
    });
}

#[test]
fn a_probation_remembers_its_failures_after_a_snapshot_and_a_restart() {
    let mut cluster = Cluster::start_with(1, SHORT_LOG);
    cluster.create_fsm("s", "scores", &[]);
    ok(
        &cluster,
        "upgrade s @scores-flawed --probation 50% --probation-calls 3 --probation-for 1h",
    );
    for _ in 0..2 {
        assert!(!play(&cluster, "s", "ann", 0));
        ok(&cluster, "snapshot take s");
        crash(&mut cluster, &[1], "s");
    }
    assert!(play(&cluster, "s", "ann", 1));
    history_when(&cluster, "s", |history| {
        kinds(history) == ["upgrade", "rollback_code"]
    });
}

#[test]
fn only_accepted_limits_displace_a_kept_state() {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop");
    ok(&cluster, "tenant quota shop snapshot_bytes=4000000000");
    spoil(&cluster, "shop/s");
    ok(&cluster, "fsm limits shop/s snapshot_bytes=1000000");
    ok(&cluster, "tenant quota shop snapshot_bytes=2000000");
    // The further entries are too small beside this one to be measured again.
    assert!(play(&cluster, "shop/s", &"x".repeat(50_000), 1));
    history_when(&cluster, "shop/s", |history| {
        history.kept.as_ref().unwrap().bytes > 50_000
    });

    let raise = "fsm limits shop/s snapshot_bytes=2000000";
    super::expect(&cluster, &format!("{raise} memory_bytes=65536"), 9, &[]);
    super::expect(&cluster, "fsm rollback shop/s", 0, &["--code or --replay"]);
    ok(&cluster, raise);
    super::expect(
        &cluster,
        "fsm rollback shop/s",
        0,
        &["exceed the tenant's quota"],
    );
}

#[test]
fn the_plugin_of_an_upgrade_that_is_refused_after_a_crash_is_released() {
    let mut cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop");
    ok(&cluster, "tenant quota shop plugins=1");
    cluster.create_fsm("shop/s", "scores", &[]);
    // A large state leaves time for the crash while the upgrade writes its snapshot.
    assert!(play(&cluster, "shop/s", &"x".repeat(900_000), 1));
    let token = cluster.coracle_ok(&[
        "token", "create", "access", "ci", "--role", "deploy", "--tenant", "shop",
    ]);
    let snapshots = cluster.data(1).join("snapshots");
    let before = files(&snapshots, "");
    let mut command = cluster.command(&["upgrade", "shop/s", "--force"]);
    let mut upgrade = command
        .arg(plugin("kv"))
        .env("CORACLE_TOKEN", token.trim())
        .spawn()
        .unwrap();
    while files(&snapshots, "") <= before && upgrade.try_wait().unwrap().is_none() {
        std::thread::sleep(std::time::Duration::from_micros(200));
    }
    upgrade.kill().unwrap();
    crash(&mut cluster, &[1], "shop/s");
    upgrade.wait().unwrap();

    eventually("the quota to admit another plugin", || {
        let output = run_as(&cluster, &token, "plugin add @counter");
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
}
