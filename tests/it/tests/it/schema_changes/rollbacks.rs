//! What plans say about rollbacks, and whether the rollbacks then behave so.

use std::process::Stdio;

use coracle_it::{Cluster, plugin};

use super::{
    CONFLICT, FEW, FSM, MANY, assert_parcels, call, depot, resume, runs_v2, status_when, upload,
    with_depot,
};
use crate::backups::{has, ok};
use crate::rollback::{crash, expect, history_when};

/// The path of a plugin that was built with release 0.3.0.
fn released(version: u32) -> String {
    format!(
        "{}/../releases/642a4fd/plugins/depot-{version}.wasm",
        env!("CARGO_MANIFEST_DIR")
    )
}

#[test]
fn a_code_rollback_drops_an_added_field() {
    let mut cluster = depot(1, MANY);
    let planned = [
        "parcels (3000 rows): convert the rows, build the unique index `kilograms`",
        "only some rows were checked",
        "skipped, because a replay",
        "`row.fragile` is dropped from `parcels`",
        "the old plugin has no callback `shipped`",
    ];
    let plan = expect(&cluster, "upgrade shop/depot @depot-v2 --plan", 0, &planned);
    assert!(!plan.contains("a row is written"), "{plan}");
    expect(&cluster, "upgrade shop/depot @depot-v2", 0, &[]);
    call(&cluster, "weigh id=0 kilograms=5000");
    expect(
        &cluster,
        "fsm rollback shop/depot --code",
        CONFLICT,
        &["parcels[*].fragile is dropped"],
    );

    ok(&cluster, "fsm rollback shop/depot --code --yes");

    crash(&mut cluster, &[1], FSM);
    assert!(!runs_v2(&cluster));
    assert_parcels(&cluster, MANY, 5000);
    expect(
        &cluster,
        "fsm history shop/depot",
        0,
        &["dropped field parcels[*].fragile"],
    );
}

#[test]
fn a_new_row_version_closes_the_code_rollback_at_the_first_write_as_announced() {
    const EVENT: &str = "when a row is written: the old plugin cannot read version 2 of `parcels`";
    let cluster = depot(1, FEW);
    let upgrade = "upgrade shop/depot @release-642a4fd";
    expect(
        &cluster,
        &format!("{upgrade} --plan"),
        0,
        &[EVENT, "replay is available"],
    );
    expect(&cluster, upgrade, 0, &[]);
    history_when(&cluster, FSM, |history| {
        history.ways[0].open && history.ways[0].closes_when.concat().contains("version 2")
    });
    ok(&cluster, "fsm rollback shop/depot --code");
    assert_parcels(&cluster, FEW, 0);

    let warning = format!("warning: the probation cannot roll back {EVENT}");
    expect(
        &cluster,
        &format!("{upgrade} --probation 5%"),
        0,
        &[&warning],
    );
    call(&cluster, "add count=1");

    history_when(&cluster, FSM, |history| {
        !history.ways[0].open && !history.ways[0].untried
    });
    expect(
        &cluster,
        "fsm rollback shop/depot",
        0,
        &[
            "rows of version 2",
            "choose a rollback option with --replay",
        ],
    );
    ok(&cluster, "fsm rollback shop/depot --replay --yes");
    assert_parcels(&cluster, FEW + 1, 0);
}

#[test]
fn a_rollback_supersedes_a_pending_upgrade() {
    let cluster = depot(1, FEW);
    expect(&cluster, "upgrade shop/depot @depot-v2", 0, &[]);
    call(&cluster, "weigh id=0 kilograms=5000");
    upload(&cluster, "release-642a4fd");
    let mut upgrade = cluster.command(&["upgrade", FSM]);
    upgrade
        .arg(plugin("release-642a4fd"))
        .stderr(Stdio::piped());
    ok(&cluster, "tenant quota shop commands_per_second=0");
    let upgrade = upgrade.spawn().unwrap();
    status_when(&cluster, |status| status.pending.is_some());

    // The quota holds the upgrade back, but not a rollback.
    ok(&cluster, "fsm rollback shop/depot --code --yes");

    assert!(!upgrade.wait_with_output().unwrap().status.success());
    resume(&cluster);
    assert_parcels(&cluster, FEW, 5000);
    assert!(!runs_v2(&cluster));
}

#[test]
fn a_failed_probation_converts_the_rows_back() {
    let cluster = depot(1, FEW);
    expect(
        &cluster,
        "upgrade shop/depot @depot-v2 --probation 0% --probation-calls 1",
        0,
        &[],
    );
    call(&cluster, "weigh id=0 kilograms=6000");
    assert!(
        !cluster
            .coracle(&["call", FSM, "weigh", "id=1", "kilograms=0"])
            .status
            .success()
    );
    history_when(&cluster, FSM, |history| {
        history.changes.last().unwrap().by == "(probation)"
    });
    assert_parcels(&cluster, FEW, 6000);
    assert!(!runs_v2(&cluster));
}

#[test]
fn plugins_of_release_0_3_0_take_over_with_complete_indexes() {
    let cluster = with_depot(Cluster::start(1), &released(1), MANY);
    let lookup = || call(&cluster, "bound_for town=town-399");
    let ids = "[399,799,1199,1599,1999,2399,2799]";

    cluster.coracle_ok(&["upgrade", FSM, &released(3)]);
    assert_eq!(lookup(), ids);
    expect(&cluster, "upgrade shop/depot @release-642a4fd", 0, &[]);
    assert_eq!(lookup(), ids);
    call(&cluster, "label hall=a level=1 label=x");
    ok(&cluster, "fsm rollback shop/depot --code");

    assert_eq!(lookup(), ids);
    assert_parcels(&cluster, MANY, 0);
}

#[test]
fn without_the_feature_only_an_upgrade_that_builds_an_index_is_refused() {
    let mut cluster = with_depot(Cluster::start_as_upgraded(), &released(1), MANY);
    cluster.kill(3);
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader(FSM);

    cluster.coracle_ok(&["upgrade", FSM, &released(2)]);
    let refused = cluster.coracle(&["upgrade", FSM, &released(3)]);

    has(&String::from_utf8_lossy(&refused.stderr), "schema-changes");
    assert_eq!(refused.status.code(), Some(CONFLICT));
}
