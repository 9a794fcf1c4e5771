//! `coracle fsm deploy` changes exactly what differs from its command line.

use coracle_it::{Cluster, TOKEN};

use crate::rollback::run_as;

/// Returns the exit code, stdout and stderr.
fn deploy(cluster: &Cluster, arguments: &str) -> (Option<i32>, String, String) {
    let output = run_as(cluster, TOKEN, &format!("fsm deploy {arguments}"));
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    (
        output.status.code(),
        text(&output.stdout),
        text(&output.stderr),
    )
}

#[test]
fn each_difference_is_applied_once_and_the_rollback_stays() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    let fsm = || cluster.run(client.get_fsm("kv")).unwrap();
    let mut states = Vec::new();
    for (arguments, expected) in [
        ("kv @kv --limit log_bytes=2000", "created"),
        ("kv @kv-v2 --limit log_bytes=3000", "updated"),
        ("kv @kv-v2 --limit log_bytes=1000", "updated"),
        ("kv @kv-v2 --replicas 1", "updated"),
    ] {
        for expected in [expected, "unchanged"] {
            let (code, result, errors) = deploy(&cluster, arguments);
            assert_eq!(
                (code, &*result),
                (Some(0), expected),
                "{arguments}: {errors}"
            );
        }
        states.push(fsm());
    }
    let limits = Vec::from_iter(states.iter().map(|state| state.limits["log_bytes"]));
    assert_eq!(limits, [2000, 3000, 1000, 1000]);
    let (_, _, note) = deploy(&cluster, "kv @kv-v2");
    assert!(note.contains("log_bytes=1000"), "{note}");
    assert_eq!(cluster.run(client.history("kv")).unwrap().changes.len(), 1);

    cluster.coracle_ok(&["fsm", "rollback", "kv", "--replay", "--yes"]);
    assert_eq!(fsm().plugin, states[0].plugin);
    assert_eq!(deploy(&cluster, "kv @kv-v2").1, "updated");
    assert_eq!(fsm().plugin, states[1].plugin);
}

#[test]
fn a_request_that_cannot_be_met_changes_nothing() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &["vat=19"]);
    let fsm = || cluster.run(cluster.client().get_fsm("kv")).unwrap();
    let before = fsm();
    for (arguments, expected, named) in [
        ("@kv-v2", 6, "vat"),
        ("@kv --config vat=20", 6, "vat"),
        ("@kv-v2 --config vat=19 --config region=eu", 6, "region"),
        ("@kv-v2 --config vat=19 --limit fule=1", 2, "fule"),
        ("missing.wasm --config vat=19", 1, "missing.wasm"),
    ] {
        let (code, _, errors) = deploy(
            &cluster,
            &format!("kv {arguments} --limit log_bytes=100000"),
        );
        assert_eq!(code, Some(expected), "{arguments}: {errors}");
        assert!(errors.contains(named), "{arguments}: {errors}");
        assert_eq!(fsm(), before, "{arguments}");
    }
}
