//! Tests version reporting in a cluster with nodes of 944e5cb, and features that wait until all nodes are upgraded.

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_client::Client;
use coracle_it::{Cluster, TOKEN, binary, eventually};
use coracle_releases::kept;
use serde_json::Value;

use super::{counter, old_cluster, previous, replace, wait_until_ready};

#[test]
fn status_shows_the_version_of_each_node() {
    let mut cluster = old_cluster();
    replace(&mut cluster, 2, &binary());
    let new = cluster.coracle_ok(&["--version"]);
    let new = new.trim().strip_prefix("coracle ").unwrap();
    let status = cluster.coracle_ok(&["status", "-o", "json"]);
    let status: Value = serde_json::from_str(&status).unwrap();
    let versions = [0, 1, 2].map(|at| &status["nodes"][at]["version"]);
    assert_eq!(versions, ["0.1.0", new, "0.1.0"]);
}

fn until_feature(cluster: &Cluster, in_use: bool, lacking: &[u64]) {
    let client = Client::builder(vec![cluster.http(1).parse().unwrap()]);
    let client = client.build().unwrap();
    eventually("the feature", || {
        let releases = cluster.run(client.releases());
        let releases = releases.map_err(|error| error.to_string())?;
        let all_there = releases.nodes.iter().all(|node| node.version.is_some());
        match releases
            .features
            .iter()
            .find(|feature| feature.name == "tokenless")
        {
            Some(it) if all_there && it.in_use == in_use && it.lacking == lacking => Ok(()),
            _ => Err(format!("{releases:?}")),
        }
    });
}

/// The feature is `tokenless`, which a cluster uses by itself if it has no token and most nodes say that they were
/// migrated.
#[test]
fn a_feature_waits_for_the_old_node_and_then_keeps_it_out() {
    let (old, new) = (previous(), binary());
    let mut cluster = Cluster::init_from(&old, 3, &[]);
    for id in cluster.ids() {
        let config = fs::read_to_string(cluster.config(id)).unwrap();
        fs::write(cluster.config(id), config.split_once("[access]").unwrap().0).unwrap();
    }
    for id in [1, 2] {
        fs::create_dir_all(cluster.data(id)).unwrap();
        fs::write(cluster.data(id).join("migrated-from"), "461fb13\n").unwrap();
        cluster.start_node(id);
    }
    cluster.start_node_from(3, &old, &[]);
    until_feature(&cluster, false, &[3]);

    replace(&mut cluster, 3, &new);
    until_feature(&cluster, true, &[]);

    cluster.stop(3);
    // Without this file the old release starts, and only the others can keep it out.
    let _perhaps_not_yet_there = fs::remove_file(cluster.data(3).join("settings.toml"));
    cluster.start_node_from(3, &old, &[]);
    eventually("the old node to be refused", || {
        let log = cluster.log(1);
        // It names one of the features, and a founder that has not met the old node takes the cluster for a new one.
        let features = [
            "feature contention",
            "feature corrections",
            "feature operations",
            "feature progress",
            "feature safeguards",
            "feature tokenless",
            "feature timer-order",
            "feature verified-backups",
        ];
        let names_both = |line: &str| {
            line.contains("n3") && features.iter().any(|feature| line.contains(feature))
        };
        log.lines().any(names_both).then_some(()).ok_or(log)
    });
    cluster.kill(3);
    super::start(&mut cluster, 3, &new);
    until_feature(&cluster, true, &[]);
}

#[test]
fn beside_old_nodes_files_restore_both_ways_and_the_index_begins_as_before() {
    let mut cluster = old_cluster();
    replace(&mut cluster, 2, &binary());
    let (old, new) = (previous(), binary());
    let run = |program: &Path, node: u64, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(cluster.folder());
        command
            .env("CORACLE_CONTEXTS", "none")
            .env("CORACLE_TOKEN", TOKEN);
        let output = command
            .env("CORACLE_ENDPOINTS", cluster.http(node))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{arguments:?}: {said}");
        said
    };
    let kv = kept("944e5cb").join("plugins/kv.wasm");
    run(&new, 2, &["fsm", "create", "kv", kv.to_str().unwrap()]);
    run(&new, 2, &["apply", "kv", "put", "a", "1"]);
    run(&new, 1, &["snapshot", "save", "kv", "of-old"]);
    run(&old, 2, &["snapshot", "save", "kv", "of-new"]);
    assert!(run(&new, 1, &["snapshot", "inspect", "of-old"]).contains("fsm            unknown"));
    assert!(run(&new, 1, &["snapshot", "inspect", "of-new"]).contains("fsm            kv\n"));

    for (fsm, program, node) in [("a", &old, 1), ("b", &new, 1), ("c", &new, 2)] {
        let said = run(
            program,
            node,
            &["fsm", "create", fsm, "--from-snapshot", "of-new"],
        );
        assert_eq!(
            said.contains("fencing tokens may repeat"),
            *program == new,
            "{said}"
        );
        assert_eq!(run(&old, 3, &["query", fsm, "get", "a"]).trim(), "1");
    }
    // No new format was written, so the node can be downgraded.
    replace(&mut cluster, 2, &old);
}

#[test]
fn a_machine_with_methods_is_refused_until_the_last_node_has_them() {
    let mut cluster = old_cluster();
    let probe = coracle_it::plugin("probe");
    let create = |cluster: &Cluster, node| {
        let mut command = cluster.command(&["fsm", "create", "probe", probe.to_str().unwrap()]);
        command
            .env("CORACLE_ENDPOINTS", cluster.http(node))
            .output()
            .unwrap()
    };
    for id in [1, 2] {
        replace(&mut cluster, id, &binary());
    }
    eventually("the old node to be named", || {
        let output = create(&cluster, 1);
        assert!(!output.status.success());
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        (said.contains("methods") && said.contains("n3"))
            .then_some(())
            .ok_or(said)
    });
    assert!(!create(&cluster, 3).status.success());
    // No new format was written, so a node can be downgraded.
    replace(&mut cluster, 2, &previous());

    for id in [2, 3] {
        replace(&mut cluster, id, &binary());
    }
    eventually("the machine to be taken", || {
        let output = create(&cluster, 3);
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
    assert_eq!(cluster.coracle_ok(&["call", "probe", "add", "n=5"]), "5\n");
    cluster.converged_chain("probe");
}

#[test]
fn the_previous_release_leaves_a_folder_alone_once_a_feature_is_in_use() {
    let mut cluster = Cluster::start(1);
    let plugin = counter().display().to_string();
    cluster.coracle_ok(&["fsm", "create", "high", &plugin, "--index-above", "1000"]);
    cluster.coracle_ok(&["apply", "high", "5"]);
    cluster.kill(1);

    cluster.start_node_from(1, &previous(), &[]);

    assert!(!cluster.wait_for_exit(1).success());
    let log = cluster.log(1);
    // It shows only one of the lines, and a new cluster needs `timer-order` too.
    assert!(log.contains("this folder needs the feature "), "{log}");
    let settings = fs::read_to_string(cluster.data(1).join("settings.toml")).unwrap();
    assert!(
        settings.contains("needs the feature index-above"),
        "{settings}"
    );
    cluster.start_node(1);
    wait_until_ready(&cluster, 1);
    assert_eq!(cluster.coracle_ok(&["query", "high"]).trim_end(), "5");
}
