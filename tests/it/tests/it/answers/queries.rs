//! A query that writes leaves no trace in an imaged fsm.

use coracle_it::Cluster;
use serde_json::json;

use crate::probe::http;

#[test]
fn no_command_is_repeated_on_what_a_query_has_written() {
    let cluster = Cluster::start(2);
    cluster.create_fsm("meter", "meter", &[]);
    // Each query has to run on the replica of the node that is asked.
    cluster.converged_chain("meter");
    let call = |node, method: &str, body: &str| {
        let head = format!("POST /v1/fsms/meter/call/{method}");
        http(&cluster, node, &head, body)
    };
    // Write a few bytes, enough to grow the memory, and a few bytes followed by a trap.
    let scribbles = [(1, false), (4 << 20, false), (100, true), (1, false)];
    let mut total = 0;

    for node in [1, 2, 1, 2] {
        for (bytes, trap) in scribbles {
            let arguments = json!({"bytes": bytes, "trap": trap}).to_string();
            let written = call(node, "scribble", &arguments);
            assert_eq!(written.status, if trap { 422 } else { 200 }, "{written:?}");
            total += 1;
            assert_eq!(call(node, "count_up", "").body, total);
            assert_eq!(call(node, "total", "").body, total, "{arguments}");
        }
        // The next queries begin from another image.
        cluster.run(cluster.client().snapshot("meter")).unwrap();
    }
    cluster.converged_chain("meter");
}
