//! Tests that a misbehaving plugin affects only its own fsm.

use coracle_client::{Code, FsmState, Outcome};
use coracle_it::{Cluster, Load, eventually};

/// Every command of the hostile plugin that must fail, with the code that names its class.
const COMMANDS: [(&str, Code); 7] = [
    ("panic", Code::Trap),
    ("spin", Code::Fuel),
    ("alloc", Code::Memory),
    ("recurse", Code::Stack),
    ("recurse-bare", Code::Stack),
    ("giant", Code::BadResult),
    ("miscount", Code::BadResult),
];

#[test]
fn every_hostile_command_fails_in_its_class_and_the_next_one_works() {
    let cluster = Cluster::start_frugal(3);
    cluster.create_fsm("h", "hostile", &[]);

    for (command, code) in COMMANDS {
        let error = cluster
            .run(cluster.client().apply("h", command.into()))
            .unwrap_err();
        assert_eq!(error.code(), Some(code), "{command}: {error}");
        assert_eq!(error.outcome(), Outcome::NotApplied, "{command}: {error}");
        cluster.coracle_ok(&["apply", "h", "ok"]);
    }
    cluster.converged_chain("h");
}

#[test]
fn a_hostile_plugin_beside_a_healthy_one_stops_neither_it_nor_the_leader() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.create_fsm("h", "hostile", &[]);
    let leader = cluster.wait_for_fsm_leader("kv");
    let term = cluster.fsm_status(leader, "kv").unwrap().term;
    let load = Load::start(&cluster, "kv");
    load.wait_for(10);

    for (command, _) in COMMANDS {
        cluster.coracle(&["apply", "h", command]);
    }
    load.wait_for(10);

    load.check(&cluster);
    let after = cluster.fsm_status(leader, "kv").unwrap();
    assert_eq!(
        (after.leader, after.term),
        (Some(leader), term),
        "heartbeats were not held up"
    );
    cluster.converged_chain("kv");
    cluster.converged_chain("h");
}

#[test]
fn an_fsm_whose_init_fails_is_refused_with_the_reason() {
    let cluster = Cluster::start_frugal(3);
    for (setting, word) in [("init-err=true", "init"), ("start-spin=true", "fuel")] {
        let plugin = coracle_it::plugin("hostile");
        let output = cluster.coracle(&[
            "fsm",
            "create",
            "h",
            plugin.to_str().unwrap(),
            "--config",
            setting,
        ]);
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(9), "{setting}: {message}");
        assert!(message.contains(word), "{setting}: {message}");
    }
    cluster.create_fsm("h", "hostile", &[]);
    cluster.coracle_ok(&["apply", "h", "ok"]);
}

#[test]
fn an_export_that_fails_changes_nothing() {
    let cluster = Cluster::start_frugal(3);
    for (name, setting) in [
        ("trap", "snapshot-trap=true"),
        ("endless", "snapshot-endless=true"),
    ] {
        cluster.create_fsm(name, "hostile", &[setting]);
        cluster.coracle_ok(&["apply", name, "ok"]);

        let file = cluster.folder().join(name);
        let output =
            cluster.coracle(&["snapshot", "save", name, file.to_str().unwrap(), "--force"]);

        assert_eq!(
            output.status.code(),
            Some(9),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        cluster.coracle_ok(&["apply", name, "ok"]);
        cluster.coracle(&["apply", name, "panic"]);
        cluster.coracle_ok(&["apply", name, "ok"]);
        cluster.converged_chain(name);
    }
}

#[test]
fn a_query_that_fails_is_that_clients_error_only() {
    let cluster = Cluster::start_frugal(3);
    for (name, setting, code) in [
        ("t", "query-trap=true", "trap"),
        ("s", "query-spin=true", "fuel"),
    ] {
        cluster.create_fsm(name, "hostile", &[setting]);

        // The looping guest may be slow, because it shares the CPUs with other tests.
        let output = cluster.coracle(&["query", name, "ok", "--timeout", "60s"]);

        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(9), "{message}");
        assert!(message.contains(code), "{message}");
        cluster.coracle_ok(&["apply", name, "ok"]);
    }
}

#[test]
fn replicas_agree_after_failures_restarts_and_a_checkpoint() {
    let mut cluster = Cluster::start_frugal(3);
    cluster.create_fsm("h", "hostile", &[]);
    for command in ["ok", "panic", "ok", "spin", "ok"] {
        cluster.coracle(&["apply", "h", command]);
    }
    cluster.converged_chain("h");

    cluster.kill(2);
    cluster.coracle(&["apply", "h", "panic"]);
    cluster.coracle_ok(&["snapshot", "h"]);
    cluster.coracle_ok(&["apply", "h", "ok"]);
    cluster.start_node(2);

    eventually("the node to be back", || {
        cluster.fsm_status(2, "h").map(drop)
    });
    cluster.converged_chain("h");
}

#[test]
fn a_command_for_which_no_node_has_the_memory_is_skipped_and_the_fsm_goes_on() {
    let cluster = Cluster::start_with(3, "\n[limits]\nguest_memory_bytes = 120_000_000\n");
    cluster.create_fsm("h", "hostile", &[]);
    cluster.coracle_ok(&["apply", "h", "ok"]);
    let apply = ["apply", "h", "alloc", "--key", "alloc", "--timeout", "3s"];
    assert!(!cluster.coracle(&apply).status.success());
    let index = wait_for_stall(&cluster, &[1, 2, 3]);
    let skip = |index: u64| cluster.coracle(&["fsm", "skip", "h", "--index", &index.to_string()]);

    let refused = skip(index + 1);
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert_eq!(refused.status.code(), Some(6), "{message}");
    let status = cluster.coracle_ok(&["status"]);
    for (text, place) in [(message, "at entry"), (status, "waiting at")] {
        assert!(text.contains(&format!("{place} {index}")), "{text}");
    }
    let skipped = skip(index);
    let message = String::from_utf8_lossy(&skipped.stderr).into_owned();
    assert!(skipped.status.success(), "{message}");

    cluster.coracle_ok(&["apply", "h", "ok"]);
    let again = cluster.coracle(&apply);
    let message = String::from_utf8_lossy(&again.stderr).into_owned();
    assert_eq!(again.status.code(), Some(9), "{message}");
    assert!(message.contains("skipped"), "{message}");
    assert_eq!(cluster.coracle_ok(&["query", "h", "count"]).trim(), "2");
    cluster.converged_chain("h");
}

#[test]
fn a_replica_whose_snapshot_has_forcibly_skipped_entries_is_repaired() {
    skip_two_entries_in_the_snapshot_of_node_3(1);
}

#[test]
fn a_second_skip_succeeds_while_the_replica_that_the_first_skip_halted_is_the_leader() {
    skip_two_entries_in_the_snapshot_of_node_3(3);
}

/// The node `leader` leads when the second skip is requested.
fn skip_two_entries_in_the_snapshot_of_node_3(leader: u64) {
    let mut cluster = start_with_more_memory_on_node_3();
    cluster.coracle_ok(&["apply", "h", "ok"]);
    // Only node 3 has the memory to run these commands until they fail.
    for _ in 0..2 {
        assert_eq!(
            cluster.coracle(&["apply", "h", "alloc"]).status.code(),
            Some(9)
        );
    }
    cluster.coracle_ok(&["snapshot", "take", "h"]);
    let stuck_after = |cluster: &Cluster, earlier| {
        eventually("nodes 1 and 2 to stall", || {
            let stuck = |id| cluster.fsm_status(id, "h").map(|status| status.stuck_index);
            match (stuck(1)?, stuck(2)?) {
                (Some(first), Some(second)) if first == second && first > earlier => Ok(first),
                other => Err(format!("{other:?}")),
            }
        })
    };
    let skip = |cluster: &Cluster, index: u64| {
        cluster.coracle_ok(&["fsm", "skip", "h", "--index", &index.to_string(), "--force"]);
    };
    let first = stuck_after(&cluster, 0);
    cluster.kill(3);
    cluster.wait_for_fsm_leader("h");
    skip(&cluster, first);
    let second = stuck_after(&cluster, first);
    cluster.start_node(3);
    eventually("node 3 to halt and the chosen node to lead", || {
        let status = cluster.fsm_status(3, "h")?;
        cluster.coracle(&["leader", "transfer", &format!("n{leader}"), "--fsm", "h"]);
        let is_ready =
            status.state == FsmState::Halted && cluster.wait_for_fsm_leader("h") == leader;
        is_ready.then_some(()).ok_or(format!("{status:?}"))
    });

    skip(&cluster, second);

    cluster.converged_chain("h");
    assert_eq!(cluster.coracle_ok(&["query", "h", "count"]).trim(), "1");
}

#[test]
fn an_entry_is_skipped_while_an_outvoted_replica_is_the_leader() {
    let mut cluster = Cluster::start_with(3, "\n[limits]\nguest_memory_bytes = 120_000_000\n");
    cluster.create_fsm("h", "hostile", &[]);
    cluster.coracle_ok(&["apply", "h", "ok"]);
    let apply = cluster.coracle(&["apply", "h", "alloc", "--timeout", "3s"]);
    assert!(!apply.status.success());
    let index = wait_for_stall(&cluster, &[1, 2, 3]);
    // The stalled replicas cannot take the snapshot that would repair node 3.
    restart_node_3_as_outvoted(&mut cluster, index - 1, index - 1);
    eventually("node 3 to lead in quarantine", || {
        let state = cluster.fsm_status(3, "h")?.state;
        cluster.coracle(&["leader", "transfer", "n3", "--fsm", "h"]);
        let is_ready = state == FsmState::Quarantined && cluster.wait_for_fsm_leader("h") == 3;
        is_ready.then_some(()).ok_or(state.to_string())
    });

    cluster.coracle_ok(&["fsm", "skip", "h", "--index", &index.to_string(), "--force"]);

    cluster.converged_chain("h");
    assert_eq!(cluster.coracle_ok(&["query", "h", "count"]).trim(), "1");
}

#[test]
fn an_entry_that_only_an_outvoted_replica_has_applied_is_skipped_with_force() {
    let mut cluster = start_with_more_memory_on_node_3();
    cluster.coracle_ok(&["apply", "h", "ok"]);
    let apply = cluster.coracle(&["apply", "h", "alloc"]);
    assert_eq!(apply.status.code(), Some(9), "{apply:?}");
    cluster.coracle_ok(&["snapshot", "take", "h"]);
    let index = wait_for_stall(&cluster, &[1, 2]);
    let applied = cluster.fsm_status(3, "h").unwrap().applied_index;
    restart_node_3_as_outvoted(&mut cluster, index - 1, applied);
    eventually("node 3 to load its state in quarantine", || {
        let status = cluster.fsm_status(3, "h")?;
        let is_ready = status.state == FsmState::Quarantined && status.applied_index >= index;
        is_ready.then_some(()).ok_or(format!("{status:?}"))
    });
    let index = index.to_string();

    let refused = cluster.coracle(&["fsm", "skip", "h", "--index", &index]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(6), "{message}");
    assert!(message.contains("--force"), "{message}");
    cluster.coracle_ok(&["fsm", "skip", "h", "--index", &index, "--force"]);

    cluster.coracle_ok(&["apply", "h", "ok"]);
    cluster.converged_chain("h");
    assert_eq!(cluster.coracle_ok(&["query", "h", "count"]).trim(), "2");
}

#[test]
fn a_forced_skip_is_refused_until_the_leader_can_record_it() {
    let cluster = Cluster::start_with(1, "\n[limits]\nguest_memory_bytes = 120_000_000\n");
    cluster.create_fsm("h", "hostile", &[]);
    let apply = cluster.coracle(&["apply", "h", "alloc", "--timeout", "3s"]);
    assert!(!apply.status.success());
    let index = wait_for_stall(&cluster, &[1]);
    let skip = ["fsm", "skip", "h", "--index", &index.to_string(), "--force"];
    // A directory in place of the temporary file makes the write fail.
    let obstacle = cluster.data(1).join("skips.tmp");
    std::fs::create_dir(&obstacle).unwrap();

    let refused = cluster.coracle(&skip);

    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(6), "{message}");
    assert!(message.contains("cannot record the skip"), "{message}");
    assert_eq!(cluster.fsm_status(1, "h").unwrap().stuck_index, Some(index));
    std::fs::remove_dir(&obstacle).unwrap();
    cluster.coracle_ok(&skip);
    cluster.coracle_ok(&["apply", "h", "ok"]);
}

/// Starts three nodes with the fsm `h`. Node 3 is the leader, and the only node that has the memory for `alloc`.
fn start_with_more_memory_on_node_3() -> Cluster {
    const LIMIT: &str = "guest_memory_bytes = 120_000_000";
    let mut cluster = Cluster::start_with(3, &format!("\n[limits]\n{LIMIT}\n"));
    cluster.kill(3);
    let config = std::fs::read_to_string(cluster.config(3)).unwrap();
    std::fs::write(cluster.config(3), config.replace(LIMIT, "")).unwrap();
    cluster.start_node(3);
    cluster.wait_for_node(3);
    cluster.create_fsm("h", "hostile", &[]);
    cluster.coracle_ok(&["leader", "transfer", "n3", "--fsm", "h"]);
    cluster
}

/// Waits until `h` is stalled on all `nodes`, and returns the index of the entry.
fn wait_for_stall(cluster: &Cluster, nodes: &[u64]) -> u64 {
    eventually("the replicas to stall", || {
        let mut index = 0;
        for node in nodes {
            let status = cluster.fsm_status(*node, "h")?;
            index = status.stuck_index.ok_or(format!("{status:?}"))?;
        }
        Ok(index)
    })
}

/// Restarts node 3 with a record that its replica of `h` was outvoted at `index`, after it had applied `through`.
fn restart_node_3_as_outvoted(cluster: &mut Cluster, index: u64, through: u64) {
    let group = cluster.fsm_status(3, "h").unwrap().group;
    cluster.kill(3);
    let quarantine = serde_json::json!({
        "ruling": {"index": index, "own": null, "finding": {"Outvoted": null}},
        "through": through,
        "skipped": 0,
    });
    let folder = cluster.data(3).join("diverged");
    std::fs::create_dir_all(&folder).unwrap();
    let file = folder.join(format!("g{group}.quarantine"));
    std::fs::write(file, quarantine.to_string()).unwrap();
    cluster.start_node(3);
}

#[test]
fn a_replica_that_restarts_during_a_skip_holds_until_the_skip_is_ruled_out() {
    const LIMIT: &str = "guest_memory_bytes = 120_000_000";
    let mut cluster = Cluster::start_with(3, &format!("\n[limits]\n{LIMIT}\n"));
    cluster.create_fsm("h", "hostile", &[]);
    assert!(
        !cluster
            .coracle(&["apply", "h", "alloc", "--timeout", "3s"])
            .status
            .success()
    );
    let index = wait_for_stall(&cluster, &[1, 2, 3]);
    // The skip is refused for the missing node, but the other replicas have promised to hold.
    cluster.kill(3);
    cluster.wait_for_fsm_leader("h");
    let refused = cluster.coracle(&["fsm", "skip", "h", "--index", &index.to_string()]);
    assert_eq!(refused.status.code(), Some(6), "{refused:?}");

    cluster.kill(2);
    let config = std::fs::read_to_string(cluster.config(2)).unwrap();
    std::fs::write(cluster.config(2), config.replace(LIMIT, "")).unwrap();
    cluster.start_node(2);

    eventually("the replica to apply the entry", || {
        let status = cluster.fsm_status(2, "h")?;
        (status.applied_index >= index)
            .then_some(())
            .ok_or(format!("{status:?}"))
    });
    assert!(
        cluster.log(2).contains("the hold for a skip has ended"),
        "the entry was applied during the hold"
    );
}
