//! Tests the remedies for a group that has lost nodes and has a corrupt snapshot, which a lagging voter may need.

use coracle_client::FsmState;
use coracle_it::{Cluster, TOKEN, eventually, eventually_for};

use crate::advice::{follow, remedy, wait_until_current};
use crate::backups::{by, has, ok};
use crate::damage::{damage, files};
use crate::probe::metric;

const CONFLICT: i32 = 6;
const PROBLEM: &str = "the snapshot needed by n2 is corrupt";

/// Starts a cluster whose last node leads `kv`, and whose logs no longer have the entries that n2 lacks. The key `boat`
/// is `saved` in the backup, `ordered` on n2, which is stopped, and `paid` on the other nodes.
fn with_n2_behind(count: u64) -> Cluster {
    let mut cluster = Cluster::start_with(count, "\n[snapshot]\nretained_entries = 0\n");
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put boat saved");
    ok(&cluster, "backup saved");
    ok(&cluster, "apply kv put boat ordered");
    for node in cluster.ids() {
        wait_until_current(&cluster, node, "kv");
    }
    ok(&cluster, &format!("leader transfer n{count} --fsm kv"));
    cluster.stop(2);
    ok(&cluster, "apply kv put boat paid");
    let index: u64 = ok(&cluster, "snapshot take kv").parse().unwrap();
    for node in cluster.running() {
        eventually("the log to be compacted", || {
            let first = cluster.fsm_status(node, "kv")?.first_index;
            (first >= index).then_some(()).ok_or(format!("{first}"))
        });
    }
    cluster
}

fn corrupt_snapshot(cluster: &Cluster, node: u64) {
    let mut snapshots = files(&cluster.data(node), "snapshot");
    snapshots.retain(|path| !path.to_string_lossy().contains("/g0-"));
    assert!(!snapshots.is_empty());
    snapshots.iter().for_each(|path| damage(path, 64));
}

/// Restarts a node with a corrupt snapshot, so that its replica has no state.
fn lose_state(cluster: &mut Cluster, node: u64) {
    cluster.kill(node);
    corrupt_snapshot(cluster, node);
    cluster.start_node(node);
}

/// Returns three nodes of which n1 is lost, n2 lags, and n3 has lost its state.
fn without_current_state() -> Cluster {
    let mut cluster = with_n2_behind(3);
    cluster.kill(1);
    lose_state(&mut cluster, 3);
    cluster.start_node(2);
    remedy(&cluster, PROBLEM);
    cluster
}

fn assert_serves(cluster: &Cluster, boat: &str) {
    assert_eq!(ok(cluster, "query kv get boat --timeout 60s"), boat);
    ok(cluster, "apply kv put oar paid");
    wait_until_current(cluster, 2, "kv");
}

/// Waits until a node hosts exactly the named fsms.
fn wait_for_fsms(cluster: &Cluster, node: u64, names: &[&str]) {
    let timeout = std::time::Duration::from_secs(120);
    eventually_for(timeout, "the old group to be dropped", || {
        let fsms = cluster.status(node)?.fsms;
        let found = Vec::from_iter(fsms.iter().map(|fsm| fsm.name.as_str()));
        (found == names).then_some(()).ok_or(format!("{found:?}"))
    });
}

#[test]
fn a_voter_with_an_intact_snapshot_takes_over() {
    let mut cluster = with_n2_behind(5);
    // The shorter log keeps n4 from winning an election before n5.
    cluster.stop(4);
    ok(&cluster, "apply kv put mast paid");
    corrupt_snapshot(&cluster, 5);
    cluster.kill(1);
    cluster.kill(3);
    cluster.start_node(2);
    cluster.start_node(4);

    ok(&cluster, "apply kv put sail paid --timeout 60s");
    assert_eq!(ok(&cluster, "query kv get mast"), "paid");
    assert_serves(&cluster, "paid");
}

#[test]
fn a_leader_that_still_has_the_state_is_recovered_without_loss() {
    let mut cluster = with_n2_behind(3);
    corrupt_snapshot(&cluster, 3);
    cluster.kill(1);
    cluster.start_node(2);

    let hint = remedy(&cluster, PROBLEM);
    assert!(hint.starts_with("start n1"), "{hint}");
    has(
        &by(&cluster, TOKEN, "fsm recover kv --yes", CONFLICT),
        "`coracle members remove n1 --no-wait`",
    );
    follow(&cluster, &hint);

    assert_serves(&cluster, "paid");
    cluster.kill(3);
    cluster.start_node(3);
    ok(&cluster, "health --wait 2m");
    cluster.converged_chain("kv");
}

#[test]
fn the_lagging_voter_is_recovered_if_no_other_has_the_state() {
    let cluster = without_current_state();

    has(&follow(&cluster, &remedy(&cluster, PROBLEM)), "MAY BE LOST");

    assert_serves(&cluster, "ordered");
    ok(&cluster, "health --wait 2m");
    cluster.converged_chain("kv");
}

#[test]
fn a_backup_replaces_the_fsm() {
    let cluster = without_current_state();

    ok(&cluster, "restore saved --fsm kv --replace --timeout 60s");

    assert_serves(&cluster, "saved");
    wait_for_fsms(&cluster, 3, &["kv"]);
}

#[test]
fn a_backup_replaces_the_fsm_although_the_voters_without_a_state_are_a_majority() {
    let mut cluster = with_n2_behind(3);
    cluster.kill(1);
    lose_state(&mut cluster, 3);
    corrupt_snapshot(&cluster, 1);
    cluster.start_node(1);
    cluster.start_node(2);
    for node in [1, 3] {
        eventually("the snapshot to be found corrupt", || {
            let state = cluster.fsm_status(node, "kv")?.state;
            let was_sent = cluster.log(node).contains("damaged on this disk");
            (state == FsmState::Waiting && was_sent)
                .then_some(())
                .ok_or(state.to_string())
        });
    }

    ok(&cluster, "restore saved --fsm kv --replace --timeout 60s");

    assert_serves(&cluster, "saved");
    wait_for_fsms(&cluster, 3, &["kv"]);
}

#[test]
fn a_sleeping_replica_with_an_unread_corrupt_snapshot_is_not_recovered_from() {
    let settings = "\n[snapshot]\nretained_entries = 0\nsleep_after_ms = 1000\n";
    let mut cluster = Cluster::start_with(3, settings);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "fsm place kv --node n2,n3");
    ok(&cluster, "apply kv put boat paid");
    let index: u64 = ok(&cluster, "snapshot take kv").parse().unwrap();
    eventually("the replica to sleep", || {
        let status = cluster.fsm_status(2, "kv")?;
        let bytes = metric(&cluster, 2, "coracle_fsm_memory_bytes{fsm=\"kv\"}");
        let sleeps = status.first_index >= index && bytes == 0.0;
        sleeps.then_some(()).ok_or(format!("{status:?}"))
    });
    cluster.kill(3);
    corrupt_snapshot(&cluster, 2);
    cluster.wait_for_leader();

    remedy(&cluster, "no usable replica is reachable");
    has(
        &by(&cluster, TOKEN, "fsm recover kv", CONFLICT),
        "no reachable node has a usable replica",
    );

    cluster.start_node(3);
    assert_serves(&cluster, "paid");
}

#[test]
fn a_directory_in_this_situation_is_reported() {
    let settings = "\n[snapshot]\nretained_entries = 0\nentries = 4\n";
    let mut cluster = Cluster::start_with(3, settings);
    cluster.wait_for_leader();
    cluster.stop(2);
    for tenant in 0..20 {
        ok(&cluster, &format!("tenant create t{tenant}"));
    }
    // Without n1, the directory can take no further snapshot.
    cluster.kill(1);
    eventually("n3 to notice the loss", || {
        match cluster.status(3)?.leader {
            Some(leader) => Err(format!("n{leader} leads")),
            None => Ok(()),
        }
    });
    for path in files(&cluster.data(3), "snapshot") {
        damage(&path, 64);
    }
    cluster.start_node(2);

    has(&remedy(&cluster, PROBLEM), "coracle recover");
    // The lagging node may not have a copy of the directory at all.
    eventually("n2 to report the problem", || {
        let health = cluster.run(cluster.client_of(&[2]).health());
        let text = format!("{health:?}");
        text.contains(PROBLEM).then_some(()).ok_or(text)
    });

    cluster.start_node(1);
    ok(&cluster, "health --wait 2m");
}

#[test]
fn the_fsm_can_be_removed() {
    let cluster = without_current_state();

    ok(&cluster, "fsm remove kv --timeout 2m");

    wait_for_fsms(&cluster, 2, &[]);
}
