//! Rows under another plugin: plans, upgrades, rollbacks and replays.

use coracle_it::Cluster;
use serde_json::json;

use super::{FSM, assert_rows, checkpoint, command, fill, filled, remove};
use crate::backups::{self, ok};
use crate::rollback::{crash, expect, history_when, twin_of};

#[test]
fn a_plan_and_an_upgrade_keep_the_rows() {
    let mut cluster = filled(3, "");
    let twin = twin_of(&cluster, "rows");
    let plugin = |cluster: &Cluster| cluster.fsm_status(1, FSM).unwrap().plugin;
    fill(&cluster, 1000..1003);
    let plan = cluster.coracle_ok(&["upgrade", FSM, &twin, "--plan"]);
    let used = plan.split_once("store_bytes: needs ").expect(&plan).1;
    let words: Vec<_> = used.split_whitespace().take(3).collect();
    assert!(words[0] != "0" && words[0] == words[2], "{plan}");
    assert_rows(&cluster, 0..1003);
    let old = plugin(&cluster);

    cluster.coracle_ok(&["upgrade", FSM, &twin]);

    assert_rows(&cluster, 0..1003);
    remove(&cluster, 0..100);
    crash(&mut cluster, &[1, 2, 3], FSM);
    assert_rows(&cluster, 100..1003);
    assert_ne!(plugin(&cluster), old);
}

#[test]
fn a_plugin_without_tables_is_refused_until_they_are_cleared() {
    let cluster = filled(1, "");
    let upgrade = "upgrade rows @probe-plain --force";
    expect(&cluster, upgrade, 9, &["`orders` has 1000 rows"]);
    assert_rows(&cluster, 0..1000);
    command(&cluster, "clear", json!({})).unwrap();
    expect(&cluster, upgrade, 0, &[]);
}

fn roll_back(way: &str) {
    let mut cluster = filled(3, "");
    cluster.converged_chain(FSM);
    let old = cluster.fsm_status(1, FSM).unwrap().plugin;
    cluster.coracle_ok(&["upgrade", FSM, &twin_of(&cluster, "rows")]);
    // Take more snapshots than are retained, so that only the rollback data still links the old files.
    for from in [0, 300, 600] {
        remove(&cluster, from..from + 300);
        fill(&cluster, from + 1000..from + 1300);
        checkpoint(&cluster);
    }
    crash(&mut cluster, &[1, 2, 3], FSM);
    // The history's dry run has a short timeout, which a slow machine can exceed. The rollback itself has no such
    // limit.
    history_when(&cluster, FSM, |history| {
        !history.ways.is_empty() && history.ways.iter().all(|way| way.open || way.untried)
    });

    ok(&cluster, &format!("fsm rollback rows {way} --yes"));

    assert_rows(&cluster, 900..1900);
    fill(&cluster, 1900..2000);
    crash(&mut cluster, &[1, 2, 3], FSM);
    assert_rows(&cluster, 900..2000);
    assert_eq!(cluster.fsm_status(1, FSM).unwrap().plugin, old);
}

#[test]
fn the_old_code_takes_over_todays_rows() {
    roll_back("--code");
}

#[test]
fn a_rollback_replays_the_commands_on_the_old_rows() {
    roll_back("--replay");
}

#[test]
fn a_replay_outside_the_cluster_reaches_the_same_chain() {
    let cluster = filled(1, "");
    let twin = twin_of(&cluster, "rows");
    // The history begins here, with a snapshot that links files.
    cluster.coracle_ok(&["upgrade", FSM, &twin]);
    remove(&cluster, 0..100);
    fill(&cluster, 1000..1100);
    let (_, chain) = cluster.converged_chain(FSM);
    ok(&cluster, "log rows --save history");

    for source in [FSM, "./history"] {
        let found = backups::json(&cluster, &format!("replay {source} --plugin {twin}"));
        assert_eq!(found["commands"], 2, "{found}");
        assert_eq!(found["differences"], 0, "{found}");
        assert_eq!(found["chain"], chain, "{found}");
    }
}
