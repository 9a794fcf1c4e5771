//! Counters lose no command while nodes of the last release and today's lag, join, lead and are replaced.

use std::path::Path;

use coracle_it::{Cluster, binary};

use super::load::{self, Load};
use super::{
    check, counter, deploy, join, lag, lead, loaded, previous, replace, replace_leader, shop_token,
    start,
};

/// Exercises a mixed-version cluster. Only `odd` runs `program`, so all of its traffic crosses between releases.
fn mixed(mut cluster: Cluster, load: Load, odd: u64, program: &Path) {
    lag(&mut cluster, &load, odd, program);
    join(&mut cluster, &load, program);
    // An empty custom section makes it another plugin.
    let next = cluster.folder().join("next.wasm");
    let bytes = [
        std::fs::read(counter()).unwrap(),
        b"\0\x05\x04next".to_vec(),
    ];
    std::fs::write(&next, bytes.concat()).unwrap();
    deploy(&cluster, &load, odd, 2, &next);
    deploy(&cluster, &load, 2, odd, &next);
    check(&cluster, load);
}

#[test]
fn a_new_node_works_among_old_ones() {
    let (mut cluster, load) = loaded();
    replace(&mut cluster, 1, &binary());
    mixed(cluster, load, 1, &binary());
}

#[test]
fn an_old_node_works_among_new_ones() {
    let (mut cluster, load) = loaded();
    for id in [1, 2] {
        replace(&mut cluster, id, &binary());
    }
    mixed(cluster, load, 3, &previous());
}

#[test]
fn a_cluster_is_upgraded_and_goes_back_without_a_failed_command() {
    let (old, new) = (previous(), binary());
    let (mut cluster, load) = loaded();
    for id in [1, 2, 3] {
        replace_leader(&mut cluster, &load, id, &new);
    }
    cluster.coracle_ok(&["cluster-version", "delay"]);

    // Write data on new nodes only, which the old nodes must read later.
    deploy(&cluster, &load, 1, 3, &counter());
    lag(&mut cluster, &load, 2, &new);
    let token = shop_token(&cluster, "made-by-new-nodes");

    for id in [1, 2] {
        replace_leader(&mut cluster, &load, id, &old);
    }
    // This directory has a journal that the old binary must replay.
    cluster.kill(3);
    start(&mut cluster, 3, &old);
    lead(&cluster, 3);
    load.goes_on(3);

    check(&cluster, load);
    let tenant = load::client(&cluster, &token).build().unwrap();
    cluster
        .run(tenant.apply("shop/by-session", "1".into()))
        .unwrap();
}
