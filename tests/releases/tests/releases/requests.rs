//! Requests that 461fb13 served and 944e5cb refused are served again.

use coracle_it::Cluster;
use coracle_releases::http::ask;
use serde_json::json;

#[test]
fn a_limit_may_be_null_and_a_line_of_json_with_a_key_is_one_command() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let node = cluster.http(1);
    let usual = ask(node, "GET /v1/fsms/kv", &[], b"").json();
    let create = |limits| {
        let body = json!({ "plugin": usual["plugin"], "limits": limits }).to_string();
        ask(node, "PUT /v1/fsms/new", &[], body.as_bytes())
    };

    let misspelt = create(json!({ "memory": null }));
    assert_eq!(misspelt.status, 400);
    assert!(misspelt.text().contains("there is no limit memory;"));
    let created = create(json!({ "memory_bytes": null, "log_bytes": 7 })).json();
    assert_eq!(
        created["limits"]["memory_bytes"], usual["limits"]["memory_bytes"],
        "{created}"
    );
    assert_eq!(created["limits"]["log_bytes"], 7);

    let headers = ["Content-Type: application/x-ndjson", "Idempotency-Key: k"];
    let apply = |body| ask(node, "POST /v1/fsms/kv/apply", &headers, body);
    let batch = apply(b"put a 1\nput b 2\n");
    assert_eq!(batch.status, 400);
    assert!(batch.text().contains("a batch has no idempotency key"));
    let (first, again) = (apply(b"put a {}\n"), apply(b"put a {}\n"));
    assert_eq!((first.status, first.text().as_str()), (200, "ok"));
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!(first.header("coracle-index"), again.header("coracle-index"));
}
