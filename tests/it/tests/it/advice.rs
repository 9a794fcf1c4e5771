//! Follows the hints that name a destructive command literally, and then checks the data.

use coracle_client::MemberRole;
use coracle_it::{Cluster, TOKEN, eventually};

use crate::backups::schedule::run_once;
use crate::backups::{by, files, has, json, ok};

const CONFLICT: i32 = 6;

/// Waits for the finding whose problem contains these words, and returns its remedy.
pub(crate) fn remedy(cluster: &Cluster, problem: &str) -> String {
    eventually(problem, || {
        let client = cluster.client_of(&cluster.running());
        let findings = cluster
            .run(client.health())
            .map_err(|error| error.to_string())?
            .findings;
        let found = findings
            .iter()
            .find(|finding| finding.problem.contains(problem));
        found
            .map(|finding| finding.remedy.clone())
            .ok_or_else(|| format!("{findings:?}"))
    })
}

/// Returns the commands that a hint quotes, without the program's name.
pub(crate) fn quoted_commands(hint: &str) -> Vec<&str> {
    let quoted = hint.split('`').skip(1).step_by(2);
    let lines = Vec::from_iter(quoted.filter_map(|text| text.strip_prefix("coracle ")));
    assert!(!lines.is_empty(), "no command in: {hint}");
    lines
}

/// Runs every command that a hint quotes, in order, for the fsm `kv` and the backups in `saved`. Returns their output.
pub(crate) fn follow(cluster: &Cluster, hint: &str) -> String {
    let lines = quoted_commands(hint);
    let run = |line: &&str| {
        ok(
            cluster,
            &line.replace("LOCATION", "saved").replace("FSM", "kv"),
        )
    };
    Vec::from_iter(lines.iter().map(run)).join("\n")
}

pub(crate) fn last_index(cluster: &Cluster, fsm: &str) -> u64 {
    cluster.run(cluster.client().barrier(fsm)).unwrap().index
}

/// Kills n3 and restarts n2. If n2 still led an fsm on both nodes, it could remove n3 without a recovery.
pub(crate) fn lose_node_3(cluster: &mut Cluster) {
    cluster.kill(3);
    cluster.kill(2);
    cluster.start_node(2);
    cluster.wait_for_leader();
    remedy(cluster, "a replica survives on n2");
}

fn with_kv(cluster: Cluster, placement: &str) -> Cluster {
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, &format!("fsm place kv {placement}"));
    ok(&cluster, "apply kv put boat paid");
    cluster
}

/// Waits until a node has applied all that was acknowledged.
pub(crate) fn wait_until_current(cluster: &Cluster, node: u64, fsm: &str) {
    let index = last_index(cluster, fsm);
    eventually("the replica to be current", || {
        let applied = cluster.fsm_status(node, fsm)?.applied_index;
        (applied >= index)
            .then_some(())
            .ok_or_else(|| format!("it is at {applied}"))
    });
}

#[test]
fn removing_a_node_is_advised_only_while_a_majority_remains() {
    let mut cluster = Cluster::start_as_upgraded();
    cluster.kill(3);
    eventually("the advice to remove n3", || {
        let hint = remedy(&cluster, "n3 does not answer");
        hint.contains("members remove n3").then_some(()).ok_or(hint)
    });

    cluster.kill(2);
    has(&remedy(&cluster, "no majority"), "coracle recover");
    let hint = remedy(&cluster, "n2 does not answer");
    assert!(
        hint.starts_with("start the node") && !hint.contains("members remove"),
        "{hint}"
    );
}

#[test]
fn a_surviving_replica_is_kept_although_the_cluster_has_not_enabled_the_feature() {
    let mut cluster = with_kv(Cluster::start_as_upgraded(), "--node n2,n3");
    has(
        &by(&cluster, TOKEN, "fsm recover kv --yes", CONFLICT),
        "needs no recovery",
    );
    lose_node_3(&mut cluster);
    has(
        &by(&cluster, TOKEN, "fsm recover kv --yes", CONFLICT),
        "`coracle members remove n3 --no-wait`",
    );

    let hint = remedy(&cluster, "a replica survives on n2");
    assert!(
        hint.starts_with("start n3") && !hint.contains("fsm remove"),
        "{hint}"
    );
    has(&follow(&cluster, &hint), "MAY BE LOST");

    assert_eq!(ok(&cluster, "query kv get boat"), "paid");
    ok(&cluster, "apply kv put oar paid");
    assert_eq!(cluster.members().unwrap().members.len(), 2);
    cluster.kill(2);
    cluster.start_node(2);
    ok(&cluster, "health --wait 2m");
    assert_eq!(ok(&cluster, "query kv get oar"), "paid");
}

#[test]
fn a_lagging_survivor_repeats_no_index_and_the_lost_majority_cannot_come_back() {
    let mut cluster = Cluster::start(1);
    (2..=3).for_each(|_| _ = cluster.join(MemberRole::Learner));
    let mut cluster = with_kv(cluster, "--replicas 3");
    wait_until_current(&cluster, 1, "kv");
    cluster.kill(1);
    let majority = cluster.client_of(&[2, 3]);
    let mut lost_index = 0;
    for _ in 0..30 {
        let put = || {
            cluster
                .run(majority.apply("kv", "put boat lost".into()))
                .map_err(|error| error.to_string())
        };
        lost_index = eventually("a write", put).index;
    }
    cluster.kill(2);
    cluster.kill(3);
    cluster.start_node(1);
    cluster.wait_for_leader();
    ok(&cluster, "members remove n2 --no-wait");
    ok(&cluster, "members remove n3 --no-wait");
    let preview = json(&cluster, "fsm recover kv");
    assert!(
        preview["last_index"].as_u64().unwrap() < lost_index,
        "{preview}"
    );
    assert_eq!(cluster.members().unwrap().members.len(), 3);

    follow(&cluster, &remedy(&cluster, "a replica survives on n1"));

    assert!(last_index(&cluster, "kv") > lost_index);
    cluster.start_node(2);
    cluster.start_node(3);
    for node in [2, 3] {
        assert!(!cluster.wait_for_exit(node).success());
        has(&cluster.log(node), "was removed from the cluster");
    }
    assert_eq!(ok(&cluster, "query kv get boat"), "paid");
    let new = cluster.join(MemberRole::Learner);
    wait_until_current(&cluster, new, "kv");
    cluster.converged_chain("kv");
}

#[test]
fn an_fsm_without_a_survivor_is_removed_only_after_its_backup_is_verified() {
    let mut cluster = with_kv(Cluster::start(3), "--node n3");
    let saved = cluster.folder().join("saved").display().to_string();
    assert_eq!(
        run_once(&cluster, &format!("{saved} --every 1h")).error,
        None
    );
    cluster.create_fsm("newer", "kv", &[]);
    ok(&cluster, "fsm place newer --node n3");
    ok(&cluster, "apply newer put boat new");
    ok(&cluster, "backup saved --fsm newer");
    cluster.kill(3);
    cluster.wait_for_leader();

    for problem in [
        "kv: no majority",
        "newer: no majority of the voters is reachable, no usable replica is reachable, and",
    ] {
        let hint = remedy(&cluster, problem);
        assert!(
            hint.find("backup verify").unwrap() < hint.find("fsm remove").unwrap(),
            "{hint}"
        );
        follow(&cluster, &hint);
    }

    assert_eq!(ok(&cluster, "query kv get boat"), "paid");
    assert_eq!(ok(&cluster, "query newer get boat"), "new");
    remedy(&cluster, "pruning is suspended");
    ok(&cluster, "members remove n3");
}

#[test]
fn only_the_removal_of_an_unavailable_fsm_suspends_pruning() {
    let mut cluster = with_kv(Cluster::start(3), "--node n3");
    let is_suspended = |cluster: &Cluster| {
        cluster
            .run(cluster.client().backup_status())
            .unwrap()
            .pruning_suspended
    };
    cluster.create_fsm("healthy", "kv", &[]);
    let saved = cluster.folder().join("saved").display().to_string();
    run_once(&cluster, &format!("{saved} --every 1h --keep 1"));
    ok(&cluster, "fsm remove healthy");
    assert!(!is_suspended(&cluster));

    cluster.kill(3);
    cluster.wait_for_leader();
    ok(&cluster, "members remove n3 --no-wait --force");
    ok(&cluster, "fsm remove kv");

    assert!(is_suspended(&cluster));
    assert_eq!(run_once(&cluster, "--now").error, None);
    ok(&cluster, "restore saved --fsm kv");
    assert_eq!(ok(&cluster, "query kv get boat"), "paid");
}

#[test]
fn an_fsm_is_salvaged_from_the_folder_of_a_removed_node() {
    let mut cluster = with_kv(Cluster::start(3), "--node n2,n3");
    cluster.create_fsm("sole", "kv", &[]);
    ok(&cluster, "fsm place sole --node n3");
    ok(&cluster, "apply sole put boat kept");
    lose_node_3(&mut cluster);
    has(
        &by(&cluster, TOKEN, "fsm recover kv", CONFLICT),
        "n3 --no-wait --force`",
    );
    let report = follow(&cluster, &remedy(&cluster, "a replica survives on n2"));
    has(&report, "ONLY ON THE LOST NODES: sole");
    cluster.start_node(3);
    cluster.wait_for_exit(3);
    has(&cluster.log(3), "keep its data directory");
    let hint = remedy(&cluster, "sole: no majority");
    assert!(hint.starts_with("keep the data directory of n3"), "{hint}");

    // Stopping the other nodes stands in for the manual's machine without a network.
    cluster.kill(1);
    cluster.kill(2);
    ok(
        &cluster,
        &format!("recover {} --yes", cluster.data(3).display()),
    );
    cluster.start_node(3);
    cluster.wait_for_leader();
    ok(&cluster, "backup saved --fsm sole");
    cluster.kill(3);
    cluster.start_node(1);
    cluster.start_node(2);
    cluster.wait_for_leader();
    follow(&cluster, &hint);

    assert_eq!(ok(&cluster, "query sole get boat"), "kept");
}

#[test]
fn a_sole_replica_without_its_snapshot_is_replaced_only_if_a_backup_exists() {
    let mut cluster = with_kv(
        Cluster::start_with(1, "[snapshot]\nretained_entries = 0\n"),
        "--all",
    );
    ok(&cluster, "backup elsewhere");
    ok(&cluster, "snapshot take kv");
    ok(&cluster, "apply kv put oar paid");
    cluster.stop(1);
    for file in files(&cluster.data(1).join("snapshots")) {
        std::fs::remove_file(file).unwrap();
    }
    cluster.start_node(1);
    let hint = remedy(&cluster, "kv: missing an intact snapshot");
    let group = json(&cluster, "fsm show kv")["group"].as_u64().unwrap();
    let saved = cluster.folder().join("saved");
    assert!(
        !cluster
            .coracle(&[
                "restore",
                saved.to_str().unwrap(),
                "--fsm",
                "kv",
                "--replace"
            ])
            .status
            .success()
    );
    assert_eq!(json(&cluster, "fsm show kv")["group"], group);
    std::fs::rename(cluster.folder().join("elsewhere"), saved).unwrap();

    follow(&cluster, &hint);

    assert_eq!(ok(&cluster, "query kv get boat"), "paid");
    eventually("the replaced group to be removed", || {
        let listed = ok(&cluster, "fsm list");
        if listed.contains("restoring-") {
            Err(listed)
        } else {
            Ok(())
        }
    });
}

#[test]
fn raising_a_low_index_keeps_the_commands_since_the_restore() {
    let cluster = with_kv(Cluster::start(1), "--all");
    ok(&cluster, "fsm create high kv --index-above 5000");
    let file = cluster.folder().join("high.snapshot").display().to_string();
    ok(&cluster, &format!("snapshot save high {file}"));
    let warning = cluster
        .coracle(&["snapshot", "restore", "kv", &file])
        .stderr;
    ok(&cluster, "apply kv put oar paid");

    follow(&cluster, &String::from_utf8_lossy(&warning));

    assert_eq!(ok(&cluster, "query kv get oar"), "paid");
    assert!(last_index(&cluster, "kv") > 5000);
}
