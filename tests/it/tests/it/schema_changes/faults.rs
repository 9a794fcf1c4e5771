//! Crashes, moves, full disks and backups during an upgrade.

use std::fs;

use coracle_it::{Cluster, eventually, plugin};

use super::{
    CONFLICT, FSM, MANY, REFUSED, assert_parcels, call, depot, finish, pause_midway, resume,
    runs_v2, spawn_upgrade, status_when, with_depot,
};
use crate::backups::{has, ok};
use crate::rollback::{crash, expect, history_when, run_as};

#[test]
fn an_upgrade_survives_a_leader_change_and_a_restart_of_all_nodes() {
    let mut cluster = depot(3, MANY);
    let upgrade = spawn_upgrade(&cluster, &["--probation", "5%"]);
    let before = pause_midway(&cluster);

    // The command's own connection breaks too, whichever node it has reached.
    for node in cluster.ids() {
        crash(&mut cluster, &[node], FSM);
    }
    ok(&cluster, "snapshot take shop/depot");
    crash(&mut cluster, &[1, 2, 3], FSM);

    let after = pause_midway(&cluster);
    assert!(
        after.id == before.id && after.rows_done >= before.rows_done,
        "{after:?}"
    );
    resume(&cluster);
    call(&cluster, "weigh id=0 kilograms=5000");
    let leader = cluster.wait_for_fsm_leader(FSM);
    crash(&mut cluster, &[leader], FSM);
    finish(upgrade, 0);
    assert_eq!(call(&cluster, "weighing kilograms=5000"), "[0]");
    assert_parcels(&cluster, MANY, 5000);
    let change = &history_when(&cluster, FSM, |history| history.changes.len() == 1).changes[0];
    assert!(!change.by.is_empty());
    assert_eq!(change.probation.as_ref().unwrap().state, "running");
}

#[test]
fn an_upgrade_follows_its_fsm_to_a_new_node() {
    let cluster = Cluster::start_with(1, "[snapshot]\nretained_entries = 0\n");
    let mut cluster = with_depot(cluster, plugin("depot").to_str().unwrap(), MANY);
    let upgrade = spawn_upgrade(&cluster, &[]);
    let before = pause_midway(&cluster);
    ok(&cluster, "snapshot take shop/depot");

    let node = cluster.join(coracle_client::MemberRole::Voter);
    ok(&cluster, &format!("fsm place {FSM} --node n{node}"));
    eventually("the first replica to leave", || {
        let shown = ok(
            &cluster,
            &format!("fsm show {FSM} --endpoint {}", cluster.http(1)),
        );
        (shown.contains("elsewhere") && shown.contains("upgrading to"))
            .then_some(())
            .ok_or(shown)
    });

    assert!(pause_midway(&cluster).rows_done >= before.rows_done);
    resume(&cluster);
    finish(upgrade, 0);
    for id in [0, MANY - 1] {
        assert_eq!(
            call(&cluster, &format!("weighing kilograms={id}")),
            format!("[{id}]")
        );
    }
}

#[test]
fn a_follower_without_disk_space_aborts_the_upgrade() {
    let mut cluster = depot(3, MANY);
    let upgrade = spawn_upgrade(&cluster, &[]);
    pause_midway(&cluster);
    let follower = if cluster.wait_for_fsm_leader(FSM) == 3 {
        2
    } else {
        3
    };

    cluster.kill(follower);
    let config = fs::read_to_string(cluster.config(follower)).unwrap();
    fs::write(
        cluster.config(follower),
        config + "\n[storage]\nlow_water_bytes = 1125899906842624\n",
    )
    .unwrap();
    cluster.start_node(follower);

    let full = format!("the disk of n{follower}");
    has(&finish(upgrade, REFUSED), &full);
    let aborted = status_when(&cluster, |_| true).aborted;
    let again = run_as(
        &cluster,
        coracle_it::TOKEN,
        "upgrade shop/depot @depot-v2 --force --timeout 5s",
    );
    has(&String::from_utf8_lossy(&again.stderr), &full);
    assert_eq!(
        status_when(&cluster, |_| true).aborted,
        aborted,
        "no second operation began"
    );
}

#[test]
fn a_backup_during_an_upgrade_restores_the_old_plugin_and_all_rows() {
    let cluster = depot(1, MANY);
    let upgrade = spawn_upgrade(&cluster, &[]);
    pause_midway(&cluster);
    ok(&cluster, "backup saved");
    has(
        &ok(&cluster, "backup verify saved"),
        "restored and verified",
    );

    expect(
        &cluster,
        &format!(
            "restore {} --replace",
            cluster.folder().join("saved").display()
        ),
        CONFLICT,
        &["a schema change is in progress"],
    );
    ok(&cluster, "upgrade shop/depot --cancel");
    ok(&cluster, "restore saved --replace");
    has(&finish(upgrade, CONFLICT), "was cancelled");
    let (restored, _) = Cluster::restore(&[cluster.folder().join("saved").to_str().unwrap()]);

    for cluster in [&cluster, &restored] {
        resume(cluster);
        assert_parcels(cluster, MANY, 0);
        assert_eq!(status_when(cluster, |_| true).pending, None);
        assert!(!runs_v2(cluster));
    }
}

#[test]
fn a_restore_without_operations_is_refused_during_a_conversion() {
    let first = plugin("depot");
    let mut cluster = with_depot(Cluster::start_as_upgraded(), first.to_str().unwrap(), MANY);
    ok(&cluster, "backup saved");
    cluster.stop(3);
    cluster.wait_for_leader();
    let upgrade = spawn_upgrade(&cluster, &[]);
    pause_midway(&cluster);

    let restore = format!(
        "restore {} --replace",
        cluster.folder().join("saved").display()
    );
    expect(&cluster, &restore, CONFLICT, &["--cancel"]);

    ok(&cluster, "upgrade shop/depot --cancel");
    has(&finish(upgrade, CONFLICT), "was cancelled");
    ok(&cluster, &restore);
    assert_eq!(
        cluster
            .run(cluster.client().operations())
            .unwrap()
            .operations,
        []
    );
}
