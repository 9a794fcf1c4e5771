//! Paused fsms, and restored copies, which start paused.

use coracle_client::{Condition, Outcome, exact_code};
use coracle_it::{Cluster, TOKEN, eventually, plugin};
use serde_json::json;

use crate::backups::{by, has, json, ok};
use crate::probe::{self, call, state, try_call, until};

const CONFLICT: i32 = 6;

fn is_paused(cluster: &Cluster, fsm: &str) -> bool {
    json(cluster, &format!("fsm show {fsm}"))["availability"]["paused"] == true
}

#[test]
fn a_pause_refuses_new_commands_and_outlasts_an_upgrade_a_rollback_and_restarts() {
    let mut cluster = probe::start(3, "");
    until(&cluster, "starts", &json!(1));
    let first = ok(&cluster, "call probe --key once add n=7");
    ok(&cluster, "fsm pause probe");

    assert_eq!(ok(&cluster, "call probe --key once add n=7"), first);
    // A client that retried the refusal would outlast the test.
    for line in ["call probe add n=1", "call probe --key new add n=1"] {
        let refusal = by(&cluster, TOKEN, &format!("--timeout 10m {line}"), CONFLICT);
        has(&refusal, "`coracle fsm resume probe`");
    }
    let refusal = try_call(&cluster, "add", json!({"n": 1})).unwrap_err();
    assert_eq!(
        (refusal.exact_code(), refusal.outcome()),
        (Some(exact_code::PAUSED), Outcome::NotApplied)
    );

    // An empty custom section makes it another plugin.
    let other = [
        std::fs::read(plugin("probe")).unwrap(),
        b"\0\x05\x04next".to_vec(),
    ];
    std::fs::write(cluster.folder().join("other.wasm"), other.concat()).unwrap();
    for way in ["--code", "--replay"] {
        ok(&cluster, "upgrade probe other.wasm");
        ok(&cluster, &format!("fsm rollback probe {way} --yes"));
    }
    for node in cluster.ids() {
        cluster.kill(node);
        cluster.start_node(node);
    }
    ok(&cluster, "health --wait 2m");
    has(&ok(&cluster, "fsm list"), "paused");
    eventually("health to name the pause and nothing else", || {
        let health = cluster
            .run(cluster.client().health())
            .map_err(|error| error.to_string())?;
        let is_named = health
            .findings
            .iter()
            .any(|finding| finding.problem.starts_with("probe: paused"));
        (is_named && health.condition == Condition::Healthy)
            .then_some(())
            .ok_or(format!("{health:?}"))
    });
    assert_eq!(state(&cluster).value["starts"], 1);

    ok(&cluster, "fsm resume probe");
    assert!(!is_paused(&cluster, "probe"));
    until(&cluster, "starts", &json!(2));
    assert_eq!(ok(&cluster, "call probe --key new add n=1"), "8");
    cluster.converged_chain("probe");
}

#[test]
fn a_restored_copy_waits_and_so_does_a_new_fsm_from_its_backup() {
    let cluster = probe::start(1, "");
    until(&cluster, "starts", &json!(1));
    call(&cluster, "add", json!({"n": 7}));
    ok(&cluster, "backup saved");
    let starts = |cluster: &Cluster| json(cluster, "call copy state").to_string();
    let assert_waits = |cluster: &Cluster| {
        has(&by(cluster, TOKEN, "call copy add n=1", CONFLICT), "paused");
        has(&ok(cluster, "timers copy"), "on_start");
        has(&starts(cluster), r#""starts":1"#);
    };

    ok(&cluster, "restore saved --fsm probe --as copy");
    assert_waits(&cluster);

    ok(&cluster, "backup both");
    ok(&cluster, "backup verify both");
    ok(&cluster, "fsm remove copy");
    ok(&cluster, "restore both");
    let (new, _) = Cluster::restore(&[cluster.folder().join("both").to_str().unwrap()]);
    for cluster in [&cluster, &new] {
        assert_waits(cluster);
        assert!(!is_paused(cluster, "probe"));
    }

    ok(&cluster, "fsm resume copy");
    eventually("`on_start` to run in the copy", || {
        let state = starts(&cluster);
        state.contains(r#""starts":2"#).then_some(()).ok_or(state)
    });
    ok(&cluster, "restore both --replace");
    assert!(!is_paused(&cluster, "copy"));
    ok(&cluster, "restore saved --fsm probe --as copy --replace");
    assert_waits(&cluster);
}
