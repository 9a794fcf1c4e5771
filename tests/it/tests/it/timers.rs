//! Timers on real nodes: once and in order, whatever happens to nodes and to the plugin.

use coracle_client::{MemberRole, WatchFrom};
use coracle_it::{Cluster, eventually, plugin};
use serde_json::json;

use crate::probe::{self, call, metric, next, probe, state, try_call, until};

fn schedule(cluster: &Cluster, method: &str, id: u64, ms: u64) {
    call(
        cluster,
        "schedule",
        json!({"method": method, "id": id, "ms": ms}),
    );
}

#[test]
fn timers_come_once_and_in_order_when_the_leader_is_killed() {
    let mut cluster = probe::start(3, "");
    for (id, ms) in [(1, 3_600_000), (2, 3_600_000), (3, 3_600_000)] {
        schedule(&cluster, "ring", id, ms);
    }
    for id in 1..=3 {
        call(&cluster, "unschedule", json!({"method": "ring", "id": id}));
    }
    // Reschedule each timer later than the previous one. The method traps if it fires early.
    schedule(&cluster, "ring", 3, 1000);
    schedule(&cluster, "ring", 1, 1500);
    cluster.kill(cluster.wait_for_fsm_leader("probe"));

    until(&cluster, "rang", &json!([3, 1]));
    let timers = cluster.run(probe(&cluster).timers()).unwrap();
    assert_eq!((timers.pending, timers.failed), (0, 0));
    cluster.converged_chain("probe");
}

#[test]
fn equal_timers_all_fire_or_are_all_cancelled() {
    let cluster = probe::start(1, "");
    for _ in 0..3 {
        schedule(&cluster, "ring", 1, 3_600_000);
    }
    let listed = cluster.coracle_ok(&["timers", "probe"]);
    assert_eq!(listed.matches(r#"{"id":1}"#).count(), 3, "{listed}");
    assert!(!listed.contains(" #"), "{listed}");
    schedule(&cluster, "ring", 1, 0);
    until(&cluster, "rang", &json!([1]));
    assert_eq!(cluster.run(probe(&cluster).timers()).unwrap().pending, 3);
    call(&cluster, "unschedule", json!({"method": "ring", "id": 1}));
    assert_eq!(cluster.run(probe(&cluster).timers()).unwrap().pending, 0);
}

#[test]
fn timers_outlast_an_upgrade_a_snapshot_and_a_restart() {
    let mut cluster = probe::start(1, "");
    schedule(&cluster, "ring", 1, 3_600_000);
    // An empty custom section makes it another plugin.
    let other = cluster.folder().join("other.wasm");
    let bytes = std::fs::read(plugin("probe")).unwrap();
    std::fs::write(&other, [bytes, b"\0\x05\x04next".to_vec()].concat()).unwrap();
    cluster.coracle_ok(&["upgrade", "probe", other.to_str().unwrap()]);
    until(&cluster, "starts", &json!(2));
    schedule(&cluster, "ring", 2, 1500);
    cluster.run(cluster.client().snapshot("probe")).unwrap();
    cluster.kill(1);
    cluster.start_node(1);

    until(&cluster, "rang", &json!([2]));
    assert_eq!(cluster.run(probe(&cluster).timers()).unwrap().pending, 1);
    assert_eq!(state(&cluster).value["starts"], 2, "a restart is no start");

    let saved = cluster.folder().join("saved");
    let saved = saved.to_str().unwrap();
    cluster.coracle_ok(&["snapshot", "save", "probe", saved]);
    cluster.coracle_ok(&["fsm", "create", "copy", "--from-snapshot", saved]);
    eventually("the copy to have the timer", || {
        let timers = cluster.run(cluster.client().fsm("copy").timers()).unwrap();
        (timers.pending == 1)
            .then_some(())
            .ok_or(format!("{timers:?}"))
    });
}

#[test]
fn a_timer_wakes_an_fsm_that_sleeps_and_its_events_were_kept() {
    let cluster = probe::start(1, "[snapshot]\nsleep_after_ms = 1");
    let before = state(&cluster).index;
    call(&cluster, "grow", json!({"mib": 4}));
    call(&cluster, "add", json!({"n": 7}));
    // Few would stay in memory.
    call(
        &cluster,
        "emit",
        json!({"topic": "noise", "data": 1, "times": 2000}),
    );
    let sleeps = || {
        eventually("the fsm to sleep", || {
            match metric(&cluster, 1, "coracle_fsm_memory_bytes{fsm=\"probe\"}") {
                0.0 => Ok(()),
                used => Err(format!("{used} bytes are used")),
            }
        });
    };
    sleeps();
    let mut totals = probe::watch(&cluster, &[1], "total", WatchFrom::Index(before));
    assert_eq!(next(&cluster, &mut totals).data, 7);

    let mut rings = probe::watch(&cluster, &[1], "rang", WatchFrom::Now);
    schedule(&cluster, "ring", 5, 5000);
    sleeps();
    assert_eq!(next(&cluster, &mut rings).data["id"], 5);
}

#[test]
fn a_timer_that_fails_shows_in_the_status_and_stops_nothing() {
    let cluster = probe::start(1, "");
    for method in ["boom", "nope", "ring"] {
        schedule(&cluster, method, 1, 0);
    }
    until(&cluster, "rang", &json!([1]));
    let timers = cluster.run(probe(&cluster).timers()).unwrap();
    let failures = timers.failures.iter();
    let failures: Vec<_> = failures
        .map(|failure| (&*failure.method, &*failure.code))
        .collect();
    assert_eq!(failures, [("boom", "trap"), ("nope", "refused")]);
    assert_eq!((timers.pending, timers.dormant), (0, 1));
    eventually("the status to say so", || {
        let output = cluster.coracle(&["status"]);
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        said.contains("failed timers of probe: 2")
            .then_some(())
            .ok_or(said)
    });
    assert_eq!(call(&cluster, "add", json!({"n": 1})), 1);
}

#[test]
fn a_timer_that_sets_itself_for_ever_takes_turns_with_commands_and_other_timers() {
    let cluster = probe::start(1, "");
    schedule(&cluster, "again", 1, 0);
    for total in 1..=50 {
        assert_eq!(call(&cluster, "add", json!({"n": 1})), total);
    }
    schedule(&cluster, "ring", 2, 0);
    until(&cluster, "rang", &json!([2]));
    call(&cluster, "unschedule", json!({"method": "again", "id": 1}));
    assert!(state(&cluster).value["fired"].as_u64() > Some(1));
    assert_eq!(cluster.run(probe(&cluster).timers()).unwrap().pending, 0);
}

#[test]
fn a_command_that_sets_more_timers_than_fit_fails_whole() {
    let cluster = probe::start(1, "");
    cluster.coracle_ok(&["fsm", "limits", "probe", "timer_bytes=10000"]);
    let many = json!({"method": "tick", "id": 0, "ms": 3_600_000, "count": 100});
    let error = try_call(&cluster, "schedule", many).unwrap_err();
    assert!(error.to_string().contains("timer_bytes"), "{error}");
    schedule(&cluster, "tick", 0, 3_600_000);
    assert_eq!(cluster.run(probe(&cluster).timers()).unwrap().pending, 1);
}

#[test]
fn a_machine_is_told_of_its_members() {
    let mut cluster = probe::start(1, "");
    let mut members = probe::watch(&cluster, &[1], "members", WatchFrom::Index(0));
    assert_eq!(next(&cluster, &mut members).data["voters"], json!([1]));
    cluster.join(MemberRole::Voter);
    let told = [(); 2].map(|()| next(&cluster, &mut members).data);
    let told = told.map(|event| json!([event["voters"], event["learners"]]));
    assert_eq!(told, [json!([[1], [2]]), json!([[1, 2], []])]);
    cluster.converged_chain("probe");
}
