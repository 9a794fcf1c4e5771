//! Tests that tables are unavailable until the last 0.2.0 node is upgraded.

use coracle_it::{Cluster, binary, eventually, plugin};

use super::{admin, create, lead, old_cluster, previous, replace};

/// Runs the command line against one node. The error is what it has printed.
pub(super) fn ask(cluster: &Cluster, node: u64, line: &[&str]) -> Result<(), String> {
    let mut command = cluster.command(line);
    let output = command
        .env("CORACLE_ENDPOINTS", cluster.http(node))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    output.status.success().then_some(()).ok_or(said)
}

#[test]
fn tables_their_limit_and_their_quota_are_refused_beside_an_old_node() {
    let mut cluster = old_cluster();
    create(&cluster, &admin(&cluster), "count");
    let rows = plugin("rows");
    let lines = [
        ["fsm", "create", "rows", rows.to_str().unwrap()],
        ["fsm", "limits", "count", "store_bytes=1000"],
        ["tenant", "create", "small", "store_bytes=1000"],
    ];
    for id in [1, 2] {
        replace(&mut cluster, id, &binary());
    }
    lead(&cluster, 1);
    for line in &lines {
        eventually("the old node to be named", || {
            let said = ask(&cluster, 1, line).unwrap_err();
            (said.contains("store") && said.contains("n3"))
                .then_some(())
                .ok_or(said)
        });
        ask(&cluster, 3, line).unwrap_err();
    }
    // No new format was written, so a node can be downgraded.
    replace(&mut cluster, 2, &previous());

    for id in [2, 3] {
        replace(&mut cluster, id, &binary());
    }
    for line in &lines {
        eventually("the feature `store`", || ask(&cluster, 3, line));
    }
    cluster.coracle_ok(&["call", "rows", "put", "table=t", "key=k", "value=v"]);
    assert_eq!(
        cluster.coracle_ok(&["call", "rows", "count", "table=t"]),
        "1\n"
    );
    cluster.converged_chain("rows");
}
