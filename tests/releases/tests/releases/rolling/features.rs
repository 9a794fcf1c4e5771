//! What the nodes say of each other in a mixed cluster, and what waits for the last old one.

use std::fs;

use coracle_client::Client;
use coracle_it::{Cluster, binary, eventually};
use serde_json::Value;

use super::{old_cluster, previous, replace};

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
        let all_there = releases.nodes.iter().all(|it| it.version.is_some());
        match releases.features.iter().find(|it| it.name == "tokenless") {
            Some(it) if all_there && it.in_use == in_use && it.lacking == lacking => Ok(()),
            _ => Err(format!("{releases:?}")),
        }
    });
}

/// The feature is `tokenless`, which a cluster uses by itself if it has no token and most nodes say that they were migrated.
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
    cluster.start_node_from(3, &old, &[]);
    eventually("the old node to be refused", || {
        let log = cluster.log(1);
        let names_both = |line: &str| line.contains("n3") && line.contains("feature tokenless");
        log.lines().any(names_both).then_some(()).ok_or(log)
    });
    cluster.kill(3);
    super::start(&mut cluster, 3, &new);
    until_feature(&cluster, true, &[]);
}
