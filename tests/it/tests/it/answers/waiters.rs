//! No waiter is tried again after its connection has closed.

use std::net::Shutdown;

use coracle_it::Cluster;
use serde_json::json;

use crate::backups::ok;
use crate::probe::{self, Answer, http, send, until_watchers};

#[test]
fn a_worker_that_has_hung_up_takes_no_job() {
    let cluster = Cluster::start(2);
    cluster.create_fsm("jobs", "queue", &[]);
    // If a disconnected waiter takes the job anyway, the job soon returns and shows a second attempt.
    let (call, apply) = (r#"{"seconds":1}"#, r#"take {"seconds":1}"#);
    let cases = [
        (1, "call/take", call, Shutdown::Both),
        (2, "call/take", call, Shutdown::Both),
        (
            1,
            "call/take\r\nIdempotency-Key: gone",
            call,
            Shutdown::Both,
        ),
        (2, "apply", apply, Shutdown::Both),
        // No node can tell this from a client that is gone.
        (1, "call/take", call, Shutdown::Write),
    ];

    for (node, way, body, how) in cases {
        let wait = |way, body| {
            let head = format!("POST /v1/fsms/jobs/{way}\r\nCoracle-Wait: 500s");
            send(&cluster, node, &head, body)
        };
        let gone = wait(way, body);
        until_watchers(&cluster, node, 1);
        let living = wait("call/take", r#"{"seconds":3600}"#);
        until_watchers(&cluster, node, 2);

        gone.shutdown(how).unwrap();
        ok(&cluster, "call jobs push job=paint");

        let taken = Answer::read(living).body;
        let taken = [&taken["job"], &taken["tries"]];
        assert_eq!(taken, [&json!("paint"), &json!(1)], "{way} at n{node}");
        if how == Shutdown::Write {
            assert_eq!(Answer::read(gone).code(), (422, "not-yet"));
        }
        until_watchers(&cluster, node, 0);
    }
    let stats = http(&cluster, 1, "POST /v1/fsms/jobs/call/stats", "").body;
    assert_eq!(stats, json!({"dead": 0, "ready": 0, "taken": cases.len()}));
}

#[test]
fn a_query_waits_no_longer_once_its_client_has_hung_up() {
    let cluster = probe::start(1, "");
    let head = "POST /v1/fsms/probe/call/reached\r\nCoracle-Wait: 500s";
    let gone = send(&cluster, 1, head, r#"{"total":1}"#);
    until_watchers(&cluster, 1, 1);

    gone.shutdown(Shutdown::Write).unwrap();

    assert_eq!(Answer::read(gone).code(), (422, "not-yet"));
    until_watchers(&cluster, 1, 0);
}
