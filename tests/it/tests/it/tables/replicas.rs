//! Rows outlive crashes, sleep and damage, and reach the replicas that lack them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use coracle_client::{Consistency, FsmState, MemberRole};
use coracle_it::{Cluster, eventually};
use serde_json::json;

use super::{
    FSM, assert_rows, checkpoint, command, fill, filled, read_on, remove, row_files,
    until_no_row_files,
};
use crate::backups::{self, ok};
use crate::metrics::sum;
use crate::rollback::crash;

pub(super) fn metric(cluster: &Cluster, node: u64, name: &str) -> Result<f64, String> {
    let text = cluster.run(cluster.client_of(&[node]).metrics());
    Ok(sum(&text.map_err(|error| error.to_string())?, name))
}

/// Whether a node has been sent about a thousand rows since its start, and runs the fsm.
fn runs_after_transfer(cluster: &Cluster, node: u64) -> Result<(), String> {
    let bytes = metric(cluster, node, "coracle_quic_bulk_bytes_total")?;
    let status = cluster.fsm_status(node, FSM)?;
    // A new node is sent the plugin too, so bytes alone do not tell.
    let runs = bytes > 7e5 && status.snapshot_index > 0 && status.state == FsmState::Running;
    runs.then_some(())
        .ok_or(format!("{bytes} bytes, {status:?}"))
}

/// Adds and deletes rows like a queue of a thousand, starting at `first`, until a node has received a snapshot. Returns
/// the new first row.
fn write_during_transfer(cluster: &Cluster, node: u64, mut first: u64) -> u64 {
    eventually("a transfer", || {
        fill(cluster, first + 1000..first + 1020);
        remove(cluster, first..first + 20);
        first += 20;
        runs_after_transfer(cluster, node)
    });
    first
}

#[test]
fn rows_deletions_and_clears_outlive_a_kill_of_all_nodes() {
    let mut cluster = filled(3, "");
    crash(&mut cluster, &[1, 2, 3], FSM);
    assert_rows(&cluster, 0..1000);

    // Deletions and rows in the files, in the snapshot's recent writes, and in the log.
    remove(&cluster, 0..100);
    fill(&cluster, 1000..1103);
    remove(&cluster, 100..103);
    checkpoint(&cluster);
    remove(&cluster, 103..200);
    fill(&cluster, 1103..1200);
    crash(&mut cluster, &[1, 2, 3], FSM);
    assert_rows(&cluster, 200..1200);

    command(&cluster, "clear", json!({})).unwrap();
    fill(&cluster, 500..600);
    checkpoint(&cluster);
    crash(&mut cluster, &[1, 2, 3], FSM);
    assert_rows(&cluster, 500..600);
}

#[test]
fn a_lagging_and_a_new_replica_get_the_files_while_writes_replace_them() {
    let mut cluster = filled(3, "rate_bytes = 1048576\n");
    checkpoint(&cluster);
    cluster.kill(3);
    remove(&cluster, 0..300);
    fill(&cluster, 1000..1300);
    checkpoint(&cluster);

    cluster.start_node(3);
    let first = write_during_transfer(&cluster, 3, 300);
    assert_rows(&cluster, first..first + 1000);

    let ticket = cluster.ticket(MemberRole::Learner);
    let new = cluster.start_joining(&ticket);
    let first = write_during_transfer(&cluster, new, first);
    assert_rows(&cluster, first..first + 1000);

    crash(&mut cluster, &[3, new], FSM);
    assert_rows(&cluster, first..first + 1000);
}

#[test]
fn a_query_or_a_command_wakes_an_fsm_with_all_its_rows() {
    let cluster = filled(1, "sleep_after_ms = 1\n");
    let until_asleep = || {
        eventually("the fsm to sleep", || {
            let bytes = metric(&cluster, 1, "coracle_fsm_memory_bytes")?;
            (bytes < 1.0)
                .then_some(())
                .ok_or(format!("it has {bytes} bytes"))
        });
    };
    until_asleep();
    assert_rows(&cluster, 0..1000);
    until_asleep();
    remove(&cluster, 0..2);
    fill(&cluster, 1000..1002);
    until_asleep();
    assert_rows(&cluster, 2..1002);
}

#[test]
fn the_last_node_is_recovered_with_its_rows() {
    let mut cluster = filled(3, "");
    checkpoint(&cluster);
    fill(&cluster, 1000..1100);
    cluster.converged_chain(FSM);
    (1..=3).for_each(|id| cluster.kill(id));

    cluster.coracle_ok(&["recover", cluster.data(2).to_str().unwrap(), "--yes"]);
    cluster.start_node(2);

    assert_rows(&cluster, 0..1100);
    remove(&cluster, 0..100);
    checkpoint(&cluster);
    crash(&mut cluster, &[2], FSM);
    assert_rows(&cluster, 100..1100);
}

#[test]
fn a_flipped_bit_gives_no_wrong_answer_and_heals() {
    let mut cluster = filled(3, "");
    checkpoint(&cluster);
    cluster.stop(3);
    flip_bits(&cluster, 3);

    cluster.start_node(3);

    eventually("the replica to heal", || {
        read_on(&cluster, 3, Consistency::Linearizable, &(0..1000))?;
        runs_after_transfer(&cluster, 3)
    });
    fill(&cluster, 1000..1100);
    assert_rows(&cluster, 0..1100);
    // Now no other node can answer in its place.
    (1..=2).for_each(|id| cluster.kill(id));
    read_on(&cluster, 3, Consistency::Stale, &(0..1100)).unwrap();
}

fn flip_bits(cluster: &Cluster, node: u64) {
    // A second flip through another hard link would undo the damage.
    let mut flipped = BTreeSet::new();
    for file in row_files(cluster, node) {
        let mut bytes = fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        if middle > 8192 && flipped.insert(file.metadata().unwrap().ino()) {
            bytes[middle] ^= 1;
            fs::write(file, bytes).unwrap();
        }
    }
    assert!(!flipped.is_empty());
}

fn cut_files(cluster: &Cluster, node: u64) {
    for file in row_files(cluster, node) {
        // A merge may have removed it.
        if let Ok(file) = fs::File::options().write(true).open(file)
            && file.metadata().unwrap().len() > 8192
        {
            file.set_len(8192).unwrap();
        }
    }
}

#[test]
fn fewer_replicas_do_not_cost_the_only_sound_one() {
    for (flag, value) in [("--replicas", "1"), ("--node", "n1")] {
        let mut cluster = filled(2, "");
        let set_rate = |cluster: &Cluster, rate: &str| {
            cluster.coracle_ok(&["config", "set", "snapshot.rate_bytes", rate, "--all-nodes"]);
        };
        checkpoint(&cluster);
        // Slow the repair down so that it outlasts the change.
        set_rate(&cluster, "16384");
        cluster.stop(1);
        cut_files(&cluster, 1);
        cluster.start_node(1);
        eventually("the damage to show", || {
            match cluster.fsm_status(1, FSM)?.state {
                state @ (FsmState::Running | FsmState::Starting) => Err(state.to_string()),
                _ => Ok(()),
            }
        });
        cluster.wait_for_leader();

        // The command times out if n1 must keep its replica.
        cluster.coracle(&["fsm", "place", FSM, flag, value, "--timeout", "10s"]);
        set_rate(&cluster, "0");

        let kept = eventually("one replica to be left", || {
            let placed = cluster.run(cluster.client().replicas(FSM));
            match placed.map_err(|error| error.to_string())?.nodes[..] {
                [node] => Ok(node),
                ref nodes => Err(format!("it is on {nodes:?}")),
            }
        });
        eventually("the rows to be read", || {
            read_on(&cluster, kept, Consistency::Linearizable, &(0..1000))
        });
    }
}

/// Overwrites a few bytes in each large file of a node that runs, which only a read of them shows.
fn spoil_files(cluster: &Cluster, node: u64) {
    let mut spoiled = 0;
    for file in row_files(cluster, node) {
        // A merge may have removed it.
        if let Ok(file) = fs::File::options().write(true).open(file)
            && let middle @ 8192.. = file.metadata().unwrap().len() / 2
        {
            file.write_all_at(b"spoiled!", middle).unwrap();
            spoiled += 1;
        }
    }
    assert!(spoiled > 0);
}

#[test]
fn unread_damage_in_tables_is_repaired_before_the_other_replica_goes() {
    for has_snapshot in [true, false] {
        let mut cluster = filled(2, "");
        cluster.converged_chain(FSM);
        if has_snapshot {
            checkpoint(&cluster);
        }
        spoil_files(&cluster, 1);

        cluster.coracle_ok(&["fsm", "place", FSM, "--node", "n1", "--timeout", "60s"]);

        until_no_row_files(&cluster, 2);
        cluster.coracle_ok(&["snapshot", FSM]);
        cluster.kill(1);
        cluster.start_node(1);
        eventually("the rows to be read", || {
            read_on(&cluster, 1, Consistency::Linearizable, &(0..1000))
        });
    }
}

#[test]
fn a_sole_node_makes_damaged_rows_again_from_its_complete_log() {
    let mut cluster = Cluster::start_with(1, "\n[store]\nflush_bytes = 16384\n");
    cluster.create_fsm(FSM, "rows", &[]);
    fill(&cluster, 0..300);
    checkpoint(&cluster);
    fill(&cluster, 300..400);
    cluster.stop(1);
    flip_bits(&cluster, 1);
    cluster.start_node(1);
    assert_rows(&cluster, 0..400);
}

#[test]
fn a_sole_replica_with_damaged_rows_takes_no_snapshot_and_can_be_removed() {
    // A running replica halts. A restarted replica, which must open the files, waits for a snapshot.
    for restarts in [false, true] {
        let mut cluster = filled(1, "");
        checkpoint(&cluster);
        fill(&cluster, 1000..1001);
        cut_files(&cluster, 1);
        if restarts {
            cluster.kill(1);
            cluster.start_node(1);
        } else {
            let taken = cluster
                .command(&["snapshot", FSM, "--timeout", "3s"])
                .output();
            assert!(!taken.unwrap().status.success());
        }
        eventually("the damage to show", || {
            match cluster.fsm_status(1, FSM)?.state {
                state @ (FsmState::Running | FsmState::Starting) => Err(state.to_string()),
                _ => Ok(()),
            }
        });
        cluster.coracle_ok(&["fsm", "remove", FSM]);
        until_no_row_files(&cluster, 1);
    }
}

#[test]
fn scrubbing_repairs_damage_that_nothing_reads() {
    let mut cluster = filled(2, "scrub_interval_ms = 500\n");
    checkpoint(&cluster);
    let leader = cluster.wait_for_fsm_leader(FSM);
    let follower = 3 - leader;
    let damaged = cluster.fsm_status(follower, FSM).unwrap().snapshot_index;

    spoil_files(&cluster, follower);

    eventually("the damaged snapshot to be replaced", || {
        let status = cluster.fsm_status(follower, FSM)?;
        let is_repaired = status.snapshot_index > damaged && status.state == FsmState::Running;
        is_repaired.then_some(()).ok_or(format!("{status:?}"))
    });
    cluster.kill(leader);
    read_on(&cluster, follower, Consistency::Stale, &(0..1000)).unwrap();
}

#[test]
fn a_restore_replaces_a_sole_replica_with_damaged_rows() {
    for restarts in [false, true] {
        let mut cluster = filled(1, "scrub_interval_ms = 200\n");
        cluster.create_fsm("peer", "rows", &[]);
        ok(&cluster, "fsm link rows peer");
        ok(&cluster, "fsm link peer rows");
        ok(&cluster, "backup saved");
        ok(&cluster, "fsm limits rows memory_bytes=33554432");
        ok(&cluster, "tenant quota default fsms=2");
        fill(&cluster, 1000..1001);
        let last_index = checkpoint(&cluster);
        let before = cluster.run(cluster.client().get_fsm(FSM)).unwrap();
        cut_files(&cluster, 1);
        if restarts {
            cluster.kill(1);
            cluster.start_node(1);
        }
        eventually("the damage to show", || {
            match cluster.fsm_status(1, FSM)?.state {
                FsmState::Halted | FsmState::Waiting => Ok(()),
                state => Err(state.to_string()),
            }
        });

        ok(&cluster, "restore saved --replace");

        assert_rows(&cluster, 0..1000);
        assert!(checkpoint(&cluster) > last_index);
        assert_eq!(
            cluster.run(cluster.client().get_fsm(FSM)).unwrap().limits,
            before.limits
        );
        eventually("the links to resume and the halted group to go", || {
            let shown = ["fsm links rows", "fsm list"].map(|line| backups::json(&cluster, line));
            let is_done = ["outgoing", "incoming"]
                .iter()
                .all(|end| shown[0][end][0]["state"] == "open")
                && shown[1]["fsms"].as_array().unwrap().len() == 2;
            is_done.then_some(()).ok_or(format!("{shown:?}"))
        });
        ok(&cluster, "health --wait 1m");
    }
}

#[test]
fn health_does_not_advise_a_recovery_from_a_replica_with_damaged_rows() {
    let mut cluster = filled(3, "scrub_interval_ms = 200\n");
    checkpoint(&cluster);
    ok(&cluster, "fsm place rows --node n2,n3");
    crate::advice::wait_until_current(&cluster, 2, FSM);
    crate::advice::lose_node_3(&mut cluster);
    cut_files(&cluster, 2);
    // If the replica halts during a health check, only the next check knows that it needs a restart.
    eventually("the advice to restart n2", || {
        let hint = crate::advice::remedy(&cluster, "no usable");
        assert!(!hint.contains("fsm recover"), "{hint}");
        hint.starts_with("restart n2").then_some(()).ok_or(hint)
    });
}
