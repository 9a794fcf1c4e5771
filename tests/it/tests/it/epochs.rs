//! A cluster is upgraded node by node to a build that runs another engine epoch.

use coracle_client::Code;
use coracle_it::{Cluster, eventually, failpoints_binary, plugin};

/// The environment that selects the test-only epoch in a failpoints build. In that epoch a host call costs 100,000 fuel
/// instead of 100.
const UPGRADED: [(&str, &str); 1] = [("CORACLE_TEST_EPOCH", "1")];

/// Runs a command that calls the host once, and returns its error code, if any.
fn time(cluster: &Cluster) -> Option<Code> {
    let applied = cluster.run(cluster.client().apply("h", "time".into()));
    applied.err().and_then(|error| error.code())
}

#[test]
fn an_fsm_moves_to_a_new_epoch_when_all_nodes_run_it_and_waits_on_a_node_that_does_not() {
    let mut cluster = Cluster::start(3);
    let hostile = plugin("hostile");
    let hostile = hostile.to_str().unwrap();
    let limit = "command_fuel=100000";
    cluster.coracle_ok(&["fsm", "create", "h", hostile, "--limit", limit]);

    for id in [1, 2] {
        cluster.stop(id);
        cluster.start_node_from(id, &failpoints_binary(), &UPGRADED);
        cluster.wait_for_leader();
        assert_eq!(time(&cluster), None, "node 3 does not know the fifth epoch");
    }
    cluster.stop(3);
    cluster.start_node_from(3, &failpoints_binary(), &UPGRADED);
    eventually("the fsm to move to the fifth epoch", || {
        match time(&cluster) {
            Some(Code::Fuel) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });

    // The older build cannot apply the log. It reports the reason and does not affect other nodes.
    cluster.stop(3);
    cluster.start_node(3);
    eventually("node 3 to say what it needs", || {
        let log = cluster.log(3);
        let says =
            log.contains("engine epoch 5 is not supported by this binary, which runs 1, 2, 3, 4");
        says.then_some(()).ok_or(log)
    });
    cluster.coracle_ok(&["apply", "h", "ok"]);

    cluster.stop(3);
    cluster.start_node_from(3, &failpoints_binary(), &UPGRADED);
    cluster.coracle_ok(&["apply", "h", "ok"]);
    cluster.converged_chain("h");
}
