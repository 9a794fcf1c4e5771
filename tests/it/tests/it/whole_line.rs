//! A smoke test: three real nodes keep a plugin's state through a kill and an upgrade. It is the last step of `cargo
//! xtask test`.

use coracle_it::{Cluster, Load, plugin};

#[test]
fn three_nodes_run_a_plugin_through_a_kill_and_an_upgrade_and_lose_nothing() {
    let mut cluster = Cluster::start(3);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "boat", "coracle"]);
    let load = Load::start(&cluster, "kv");
    load.wait_for(30);

    let leader = cluster.wait_for_fsm_leader("kv");
    let before = cluster.fsm_status(leader, "kv").unwrap().plugin;
    cluster.kill(leader);
    load.wait_for(30);
    cluster.start_node(leader);
    cluster.coracle_ok(&["upgrade", "kv", plugin("kv-v2").to_str().unwrap()]);
    load.wait_for(30);

    load.check(&cluster);
    cluster.converged_chain("kv");
    assert_ne!(cluster.fsm_status(leader, "kv").unwrap().plugin, before);
    let boat = cluster.coracle_ok(&["query", "kv", "get", "boat"]);
    assert_eq!(boat.trim_end(), "coracle");
    // Only the new plugin knows this query.
    cluster.coracle_ok(&["query", "kv", "ver", "boat"]);
}
