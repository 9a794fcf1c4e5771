//! Moves to a replica that has stored the log but has not applied it.

use std::fs;
use std::process::Output;

use coracle_it::{Cluster, eventually};

use super::until_placed;
use crate::rollback::ok;

const PROMOTION: &str = "change=auto voter n2";

fn restart_destination(cluster: &mut Cluster, config: &str) {
    cluster.stop(2);
    fs::write(cluster.config(2), config).unwrap();
    cluster.start_node(2);
    cluster.wait_for_node(2);
}

/// Starts an fsm on n1 and changes its placement, so that n2 becomes a learner that cannot apply the log. Returns the
/// cluster and n2's original configuration.
fn start_with_waiting_learner(nodes: usize, placement: &str) -> (Cluster, String) {
    let mut cluster = Cluster::start(nodes as u64);
    ok(&cluster, "fsm create probe @probe --replicas 1");
    ok(&cluster, "fsm place probe --node n1");
    ok(&cluster, "call probe grow mib=70");
    until_placed(&cluster, &[1, 0, 0][..nodes]);

    // With less memory than the state needs, n2 stores the log and cannot apply it.
    let config = fs::read_to_string(cluster.config(2)).unwrap();
    restart_destination(
        &mut cluster,
        &format!("{config}\n[limits]\nguest_memory_bytes = 67108864\n"),
    );
    eventually("the move to wait for n2", || {
        let output = begin_placement(&cluster, placement);
        let waits = cluster
            .log(1)
            .contains("the move of probe waits until n2 has applied the log");
        waits.then_some(()).ok_or(format!("{output:?}"))
    });
    ok(&cluster, "call probe grow mib=1");
    assert_eq!(cluster.fsm_status(1, "probe").unwrap().leader, Some(1));
    assert!(!cluster.log(1).contains(PROMOTION));
    (cluster, config)
}

fn begin_placement(cluster: &Cluster, placement: &str) -> Output {
    let command = format!("fsm place probe {placement} --timeout 2s");
    cluster.coracle(&Vec::from_iter(command.split(' ')))
}

#[test]
fn an_additional_voter_gets_no_vote_until_it_has_applied_the_log() {
    let (mut cluster, config) = start_with_waiting_learner(3, "--node n1 --node n2 --node n3");
    restart_destination(&mut cluster, &config);
    ok(&cluster, "fsm place probe --node n1 --node n2 --node n3");
    until_placed(&cluster, &[1, 1, 1]);
}

#[test]
fn a_new_leader_verifies_its_copy_before_it_removes_a_learner_that_has_not_answered() {
    let (mut cluster, _) = start_with_waiting_learner(3, "--node n2");
    cluster.stop(2);
    cluster.stop(1);
    cluster.start_node(1);
    cluster.wait_for_fsm_leader("probe");
    ok(&cluster, "call probe grow mib=1");
    let plugin = fs::read_dir(cluster.data(1).join("plugins"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| {
            path.extension()
                .is_some_and(|extension| extension == "wasm")
        })
        .unwrap();
    let intact = fs::read(&plugin).unwrap();
    fs::write(&plugin, "damaged").unwrap();

    let logged = cluster.log(1).len();
    eventually("the learner to be removed", || {
        begin_placement(&cluster, "--node n1 --node n2");
        let output = begin_placement(&cluster, "--replicas 1");
        let is_removed = cluster.log(1)[logged..].contains("remove n2");
        is_removed.then_some(()).ok_or(format!("{output:?}"))
    });
    assert!(
        fs::read(&plugin).unwrap() == intact,
        "the plugin is damaged"
    );
}

#[test]
fn a_successor_gets_no_vote_until_it_has_applied_the_log() {
    let (mut cluster, config) = start_with_waiting_learner(2, "--node n2");
    restart_destination(&mut cluster, &config);
    until_placed(&cluster, &[0, 1]);
    eventually("the promotion to be logged", || {
        let log = cluster.log(1);
        log.contains(PROMOTION).then_some(()).ok_or(log)
    });
    ok(&cluster, "call probe grow mib=1");
}

#[test]
fn new_voters_survive_the_loss_of_the_replica_that_has_replayed() {
    let mut cluster = Cluster::start(3);
    for command in [
        "fsm create depot @depot --replicas 1",
        "fsm place depot --node n1",
        "call depot add count=1500",
        "upgrade depot @depot-v2",
        "fsm rollback depot --replay --yes",
        "fsm place depot --replicas 3",
    ] {
        ok(&cluster, command);
    }
    cluster.kill(1);
    eventually("the survivors to apply a command", || {
        let output = cluster.coracle(&["call", "depot", "add", "count=1"]);
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
}
