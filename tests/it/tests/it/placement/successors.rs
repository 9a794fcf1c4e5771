//! Moves to a replica that has stored the log but has not applied it.

use std::fs;

use coracle_it::{Cluster, eventually};

use super::until_placed;
use crate::rollback::ok;

fn restart_destination(cluster: &mut Cluster, config: &str) {
    cluster.stop(2);
    fs::write(cluster.config(2), config).unwrap();
    cluster.start_node(2);
    cluster.wait_for_node(2);
}

#[test]
fn a_successor_gets_no_vote_until_it_has_applied_the_log() {
    let mut cluster = Cluster::start(2);
    ok(&cluster, "fsm create probe @probe --replicas 1");
    ok(&cluster, "fsm place probe --node n1");
    ok(&cluster, "call probe grow mib=70");
    until_placed(&cluster, &[1, 0]);

    // With less memory than the state needs, n2 stores the log and cannot apply it.
    let config = fs::read_to_string(cluster.config(2)).unwrap();
    restart_destination(
        &mut cluster,
        &format!("{config}\n[limits]\nguest_memory_bytes = 67108864\n"),
    );
    eventually("the move to wait for n2", || {
        let output = cluster.coracle(&["fsm", "place", "probe", "--node", "n2", "--timeout", "2s"]);
        let waits = cluster
            .log(1)
            .contains("the move of probe waits until n2 has applied the log");
        waits.then_some(()).ok_or(format!("{output:?}"))
    });
    ok(&cluster, "call probe grow mib=1");
    assert_eq!(cluster.fsm_status(1, "probe").unwrap().leader, Some(1));
    assert!(!cluster.log(1).contains("change=auto voter n2"));

    restart_destination(&mut cluster, &config);
    until_placed(&cluster, &[0, 1]);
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
