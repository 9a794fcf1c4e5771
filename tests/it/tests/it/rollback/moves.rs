//! Rollback data follows the replicas of its fsm.

use coracle_client::MemberRole;
use coracle_it::{Cluster, eventually};

use super::{SHORT_LOG, files, history_when, ok, play, total};
use crate::placement::until_placed;

/// Makes an fsm whose total is 10 and should be 16, and which a new replica can only get as a later snapshot.
fn spoil_and_compact(cluster: &Cluster, replicas: u8) {
    ok(
        cluster,
        &format!("fsm create s @scores --replicas {replicas}"),
    );
    assert!(play(cluster, "s", "ann", 7) && play(cluster, "s", "bo", 3));
    ok(cluster, "upgrade s @scores-flawed");
    assert!((1..=3).all(|points| play(cluster, "s", "ann", points)));
    ok(cluster, "snapshot take s");
}

fn until_kept_on(cluster: &Cluster, nodes: &[u64]) {
    history_when(cluster, "s", |history| {
        history
            .kept
            .as_ref()
            .is_some_and(|kept| kept.nodes == nodes)
    });
}

#[test]
fn a_replay_works_after_a_drain_a_restart_and_a_removal() {
    let mut cluster = Cluster::start_with(2, SHORT_LOG);
    spoil_and_compact(&cluster, 1);
    until_placed(&cluster, &[1, 0]);
    cluster.run(cluster.client_of(&[1]).drain(true)).unwrap();
    until_placed(&cluster, &[0, 1]);
    until_kept_on(&cluster, &[2]);
    assert!(files(&cluster.data(2).join("rollback"), ".entries") > 0);

    cluster.kill(2);
    cluster.start_node(2);
    cluster.wait_for_leader();
    assert!(play(&cluster, "s", "ann", 4));
    ok(&cluster, "snapshot take s");
    cluster.run(cluster.client_of(&[1]).drain(false)).unwrap();
    cluster.remove(2);
    until_placed(&cluster, &[1]);
    ok(&cluster, "fsm rollback s --replay --yes");
    assert_eq!(total(&cluster, "s"), 20);
    eventually("the copied entries to be deleted", || {
        match files(&cluster.data(1).join("rollback"), ".entries") {
            0 => Ok(()),
            count => Err(format!("{count} files")),
        }
    });
}

#[test]
fn the_replacement_of_a_dead_replica_copies_the_data_from_a_survivor() {
    let mut cluster = Cluster::start_with(3, SHORT_LOG);
    spoil_and_compact(&cluster, 3);
    cluster.join(MemberRole::Learner);
    cluster.kill(3);
    ok(&cluster, "placement set --replace-after 3s");
    until_placed(&cluster, &[1, 1, 0, 1]);
    until_kept_on(&cluster, &[1, 2, 4]);
    let said = ok(
        &cluster,
        &format!(
            "fsm rollback s --replay --yes --endpoint {}",
            cluster.http(4)
        ),
    );
    assert!(!said.contains("lacks the state"), "{said}");
    assert_eq!(total(&cluster, "s"), 16);
}
