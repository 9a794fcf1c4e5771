//! Tests that a token for an fsm ends with that fsm, and survives its restore.

use coracle_it::{Cluster, plugin};

use crate::backups::{by, has, json, ok};

const READ: &str = "query kv get boat";

/// Starts a node with the fsm `kv` and the backup `saved`, and returns a token for that fsm.
fn with_kv() -> (Cluster, String) {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let token = ok(&cluster, "token create access app --role deploy --fsm kv");
    by(&cluster, &token, "apply kv put boat coracle", 0);
    ok(&cluster, "backup saved");
    (cluster, token)
}

#[track_caller]
fn check_ended(cluster: &Cluster, token: &str) {
    has(
        &by(cluster, token, READ, 4),
        "ended when its fsm was removed",
    );
}

#[test]
fn a_reused_name_does_not_revive_a_token_but_a_restore_does() {
    let (cluster, token) = with_kv();
    ok(&cluster, "restore saved --replace");
    ok(&cluster, "snapshot save kv kv.snapshot");
    by(&cluster, &token, "fsm remove kv", 0);
    has(&ok(&cluster, "token list"), "ended with its fsm");

    cluster.create_fsm("kv", "kv", &[]);
    check_ended(&cluster, &token);
    let successor = ok(&cluster, "token create access next --role write --fsm kv");
    by(&cluster, &successor, "apply kv put boat kayak", 0);
    ok(&cluster, "backup later");
    // The first of these restores is a mistake, which the second repairs.
    for backup in ["saved", "later"] {
        let line = format!("restore {backup} --fsm kv --as kv --replace");
        ok(&cluster, &line);
        check_ended(&cluster, &token);
    }

    for restore in ["restore saved", "fsm create kv --from-snapshot kv.snapshot"] {
        ok(&cluster, "fsm remove kv");
        ok(&cluster, restore);
        assert_eq!(by(&cluster, &token, READ, 0), "coracle");
        check_ended(&cluster, &successor);
    }
}

#[test]
fn a_new_cluster_has_the_valid_tokens_only_and_knows_their_fsms() {
    let (old, token) = with_kv();
    old.create_fsm("gone", "kv", &[]);
    let ended = ok(&old, "token create access gone --role read --fsm gone");
    ok(&old, "fsm remove gone");
    old.create_fsm("gone", "kv", &[]);
    ok(&old, "backup saved");

    let saved = old.folder().join("saved").display().to_string();
    let (new, _) = Cluster::restore(&[&saved]);
    assert_eq!(by(&new, &token, READ, 0), "coracle");
    by(&new, &ended, "fsm show gone", 4);
    ok(&new, "fsm remove kv");
    check_ended(&new, &token);
    ok(&new, &format!("restore {saved} --fsm kv"));
    assert_eq!(by(&new, &token, READ, 0), "coracle");
}

#[test]
fn a_token_from_before_the_creation_outlasts_a_failed_start() {
    let cluster = Cluster::start(1);
    let token = ok(&cluster, "token create access app --role read --fsm kv");
    let hostile = plugin("hostile").display().to_string();
    let failed = cluster.coracle(&["fsm", "create", "kv", &hostile, "--config", "init-err=true"]);
    assert!(!failed.status.success());
    assert!(
        json(&cluster, "fsm list")["fsms"]
            .as_array()
            .unwrap()
            .is_empty()
    );

    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put boat coracle");
    assert_eq!(by(&cluster, &token, READ, 0), "coracle");
}
