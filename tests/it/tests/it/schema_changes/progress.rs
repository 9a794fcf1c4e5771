//! Following, cancelling and repeating an upgrade.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use coracle_client::{Client, Outcome, exact_code};
use coracle_it::{Cluster, TOKEN, plugin};

use super::{
    CONFLICT, DENIED, FEW, FSM, MANY, REFUSED, assert_parcels, call, depot, finish, pause_midway,
    resume, runs_v2, spawn_upgrade, status_when, with_depot,
};
use crate::backups::{has, ok};
use crate::rollback::{crash, expect, run_as};

#[test]
fn every_node_shows_the_progress_and_a_cancellation_is_final() {
    let mut cluster = depot(3, MANY);
    let upgrade = spawn_upgrade(&cluster, &[]);
    let pending = pause_midway(&cluster);
    assert!(
        pending.rows_done < MANY && pending.rows_total == MANY,
        "{pending:?}"
    );
    for node in cluster.ids() {
        let show = format!("fsm show {FSM} --endpoint {}", cluster.http(node));
        expect(
            &cluster,
            &show,
            0,
            &["upgrading to", "of 3000 rows", " left"],
        );
    }
    for line in [
        "upgrade shop/depot @release-642a4fd",
        "fsm limits shop/depot reply_bytes=9999",
        "fsm deploy shop/depot @depot",
    ] {
        expect(&cluster, line, CONFLICT, &["is in progress", "--cancel"]);
    }

    ok(&cluster, "upgrade shop/depot --cancel");

    has(&finish(upgrade, CONFLICT), "was cancelled");
    resume(&cluster);
    let leader = cluster.wait_for_fsm_leader(FSM);
    crash(&mut cluster, &[leader], FSM);
    assert_parcels(&cluster, MANY, 0);
    expect(&cluster, "fsm show shop/depot", 0, &["was cancelled"]);
    expect(&cluster, "fsm deploy shop/depot @depot", 0, &["unchanged"]);
    expect(
        &cluster,
        "upgrade shop/depot --cancel",
        CONFLICT,
        &["no upgrade"],
    );
    assert!(!runs_v2(&cluster));
}

#[test]
fn an_upgrade_outlives_its_command_and_later_requests_join_it() {
    let cluster = depot(1, MANY);
    let mut upgrade = spawn_upgrade(&cluster, &[]);
    let pending = pause_midway(&cluster);
    let mut lines = BufReader::new(upgrade.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("of 3000 rows")));
    upgrade.kill().unwrap();
    upgrade.wait().unwrap();

    let _runtime = cluster.runtime().enter();
    let target = pending.to.digest.parse().unwrap();
    let builder = Client::builder(vec![cluster.http(1).parse().unwrap()]).token(TOKEN);
    let client = builder
        .admin_timeout(Duration::from_secs(5))
        .build()
        .unwrap();
    let error = cluster
        .run(client.upgrade_checked(FSM, target, true))
        .unwrap_err();
    let problem = error.problem().unwrap();
    assert_eq!(problem.exact_code(), exact_code::UPGRADE_PENDING);
    assert_eq!(
        (problem.outcome, problem.index),
        (Outcome::Unknown, Some(pending.id))
    );
    has(problem.hint.as_deref().unwrap(), "coracle fsm show");

    resume(&cluster);
    let upgraded = cluster
        .run(client.upgrade_checked(FSM, target, true))
        .unwrap();

    let changes = cluster.run(client.stale_history(FSM)).unwrap().changes;
    assert_eq!(
        Vec::from_iter(changes.iter().map(|change| change.index)),
        [upgraded.done.index]
    );
    assert_eq!(call(&cluster, "weighing kilograms=2999"), "[2999]");
}

/// Returns a build of `depot-v2` whose bytes depend on `seed` but whose source digest does not, as in Python.
fn seeded_build(cluster: &Cluster, seed: u8) -> Vec<u8> {
    let mut bytes = std::fs::read(plugin("depot-v2")).unwrap();
    // A custom section consists of the id 0, its size, the length of its name, the name and the data.
    bytes.extend(b"\x00\x06\x04seed");
    bytes.push(seed);
    let uploaded = cluster
        .run(cluster.client().put_plugin(bytes.clone().into(), |_| {}))
        .unwrap();
    bytes.extend(b"\x00\x4f\x0ecoracle-source");
    bytes.extend(uploaded.digest.0);
    bytes.extend([7_u8; 32]);
    bytes
}

#[test]
fn deploying_a_rebuild_joins_the_pending_upgrade() {
    let cluster = depot(1, MANY);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("depot.wasm");
    let path = file.to_str().unwrap();
    let deploy = || {
        let mut command = cluster.command(&["fsm", "deploy", FSM, path]);
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    };
    std::fs::write(&file, seeded_build(&cluster, 1)).unwrap();
    cluster.coracle_ok(&["plugin", "add", path]);
    let original = deploy();
    pause_midway(&cluster);

    std::fs::write(&file, seeded_build(&cluster, 2)).unwrap();
    let mut repeated = deploy();
    let mut lines = BufReader::new(repeated.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("same source as the pending plugin")));
    assert!(lines.any(|line| line.unwrap().contains("of 3000 rows")));
    resume(&cluster);

    finish(original, 0);
    finish(repeated, 0);
    assert!(runs_v2(&cluster));
}

#[test]
fn a_duplicate_aborts_the_upgrade_and_only_deployers_see_its_key() {
    const KEY: &str = "987654321987";
    let cluster = depot(1, FEW);
    call(&cluster, &format!("weigh id={KEY} kilograms=7"));
    expect(
        &cluster,
        "upgrade shop/depot @depot-v2 --plan",
        REFUSED,
        &["parcels", KEY],
    );

    expect(
        &cluster,
        "upgrade shop/depot @depot-v2 --force",
        REFUSED,
        &[
            "error: the upgrade was aborted without making any changes: parcels[",
            KEY,
        ],
    );

    expect(&cluster, "fsm show shop/depot", 0, &["was aborted", KEY]);
    let token = ok(
        &cluster,
        "token create access till --role write --fsm shop/depot",
    );
    let shown = String::from_utf8(run_as(&cluster, &token, "fsm show shop/depot").stdout).unwrap();
    assert!(
        shown.contains("was aborted") && !shown.contains(KEY),
        "{shown}"
    );
    assert_eq!(
        run_as(&cluster, &token, "upgrade shop/depot --cancel")
            .status
            .code(),
        Some(DENIED)
    );
    assert!(!cluster.log(1).contains(KEY), "{}", cluster.log(1));
    assert_parcels(&cluster, FEW, 7);

    call(&cluster, &format!("weigh id={KEY} kilograms=70"));
    expect(&cluster, "fsm deploy shop/depot @depot-v2", 0, &["updated"]);
    assert!(runs_v2(&cluster));
    assert_eq!(status_when(&cluster, |_| true).aborted, None);
}

#[test]
fn without_a_history_an_upgrade_succeeds_and_releases_the_old_rows() {
    let cluster = Cluster::start_with(1, "[snapshot]\nrollback_ms = 0\n");
    let cluster = with_depot(cluster, plugin("depot").to_str().unwrap(), FEW);
    expect(
        &cluster,
        "upgrade shop/depot @depot-v2 --plan",
        0,
        &["code is unavailable", "replay is unavailable"],
    );
    expect(&cluster, "upgrade shop/depot @depot-v2", 0, &[]);
    coracle_it::eventually("the release of the old rows", || {
        let log = ok(&cluster, "log shop/depot");
        log.contains("old tables released").then_some(()).ok_or(log)
    });
    assert_parcels(&cluster, FEW, 0);
}
