//! Several clusters in one repository.

use coracle_it::{Cluster, TOKEN};

use super::schedule::{listed, run_once};
use super::{by, has, json, ok};

#[test]
fn a_drill_prunes_only_its_own_and_is_taken_only_while_its_ancestor_is_silent() {
    let real = Cluster::start(1);
    real.create_fsm("kv", "kv", &[]);
    ok(&real, "apply kv put who real");
    let [place, key] =
        ["saved", "cluster/ca.key"].map(|name| real.folder().join(name).display().to_string());
    let schedule = format!("{place} --keep 1");
    let first = run_once(&real, &schedule).backup.unwrap();

    let (drill, _) = Cluster::restore(&[&place, "--ca-key", &key]);
    ok(&drill, "apply kv put who drill");
    run_once(&drill, &schedule);
    let its = run_once(&drill, "--now").backup.unwrap();
    assert_eq!(listed(&real, "saved"), [first, its.clone()]);
    assert_eq!(json(&real, "backup verify saved")["id"], its);
    for target in ["--fsm kv --as back", "--new-cluster next --hosts next.test"] {
        let refusal = by(&real, TOKEN, &format!("restore saved {target}"), 1);
        has(&refusal, "different clusters");
        assert!(!refusal.contains(&format!("--id {its}")), "{refusal}");
    }
    ok(&drill, &format!("restore {place} --fsm kv --as back"));
    assert_eq!(ok(&drill, "query back get who"), "drill");

    let later = run_once(&real, "--now").backup.unwrap();
    for line in ["restore saved --fsm kv --as either", "backup verify saved"] {
        let refusal = by(&real, TOKEN, line, 1);
        has(&refusal, &its);
        has(&refusal, &later);
    }
    let all = json(&real, "backup list saved")["backups"].take();
    let [of_drill, of_real] = [0, 1].map(|at| all[at]["identity"].as_str().unwrap());
    assert_eq!(all[0]["ancestor"], of_real);
    ok(
        &real,
        &format!("restore saved --fsm kv --as chosen --cluster {of_real}"),
    );
    assert_eq!(ok(&real, "query chosen get who"), "real");
    let mistaken = format!("backup prune saved --cluster {of_real} --all");
    has(
        &by(&real, TOKEN, &mistaken, 2),
        &format!("specify {of_drill}"),
    );
    assert_eq!(
        ok(&real, &format!("{mistaken} --ancestor --dry-run")),
        later
    );
    ok(
        &real,
        &format!("backup prune saved --cluster {of_drill} --all"),
    );
    assert_eq!(listed(&real, "saved"), [later]);
}

#[test]
fn a_cluster_that_is_founded_again_under_its_name_leaves_the_old_backups() {
    let (mut ids, folder) = (Vec::new(), tempfile::tempdir().unwrap());
    let place = folder.path().join("saved").display().to_string();
    for _ in 0..2 {
        let mut cluster = Cluster::init_with(1, &["--cluster", "prod"]);
        cluster.start_node(1);
        cluster.wait_for_leader();
        ids.extend(run_once(&cluster, &format!("{place} --keep 1 --verify-every 1h")).backup);
        assert_eq!(listed(&cluster, &place), ids);
    }
}

#[test]
fn a_drill_leaves_the_context_of_a_cluster_that_was_restored_before() {
    let lost = Cluster::start(1);
    ok(&lost, "backup saved");
    for (folder, host) in [("real", "real"), ("first", "drill"), ("second", "drill")] {
        let new = format!("--new-cluster {folder} --hosts {host}.test");
        ok(
            &lost,
            &format!("restore saved {new} --ca-key cluster/ca.key"),
        );
    }
    let contexts = ok(&lost, "context list");
    for (host, count) in [("real.test", 1), ("drill.test", 2)] {
        assert_eq!(contexts.matches(host).count(), count, "{contexts}");
    }
}

#[test]
fn a_later_fsm_with_the_same_name_gets_the_saved_data_only_on_request() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put who ann");
    ok(&cluster, "backup saved");
    ok(&cluster, "fsm remove kv");
    // The restored fsm is still the saved one, although it has another group.
    ok(&cluster, "restore saved");
    ok(&cluster, "restore saved --replace");

    ok(&cluster, "fsm remove kv");
    cluster.create_fsm("kv", "kv", &[]);
    ok(&cluster, "apply kv put who bob");
    let refusal = by(&cluster, TOKEN, "restore saved --replace", 1);
    has(&refusal, "--fsm kv --as kv --replace");
    assert_eq!(ok(&cluster, "query kv get who"), "bob");
    ok(&cluster, "restore saved --fsm kv --as kv --replace");
    assert_eq!(ok(&cluster, "query kv get who"), "ann");
}
