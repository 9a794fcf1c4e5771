//! Requests that 461fb13 served and 944e5cb refused are served again.

use std::fs;

use coracle_it::{Cluster, eventually, plugin};
use coracle_releases::http::{ask, ask_bare};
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
    assert!(
        batch
            .text()
            .contains("a batch cannot have an idempotency key")
    );
    let (first, again) = (apply(b"put a {}\n"), apply(b"put a {}\n"));
    assert_eq!((first.status, first.text().as_str()), (200, "ok"));
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!(first.header("coracle-index"), again.header("coracle-index"));
}

#[test]
fn without_a_token_lines_of_json_are_one_command() {
    let mut cluster = Cluster::init(1);
    let config = fs::read_to_string(cluster.config(1)).unwrap();
    fs::write(cluster.config(1), config.split_once("[access]").unwrap().0).unwrap();
    fs::create_dir_all(cluster.data(1)).unwrap();
    fs::write(cluster.data(1).join("migrated-from"), "461fb13\n").unwrap();
    fs::remove_file(cluster.folder().join("contexts.toml")).unwrap();
    cluster.start_node(1);
    eventually("an fsm", || {
        let mut create = cluster.command(&["fsm", "create", "kv", plugin("kv").to_str().unwrap()]);
        let created = create.env_remove("CORACLE_TOKEN").output().unwrap();
        created
            .status
            .success()
            .then_some(())
            .ok_or(format!("{created:?}"))
    });
    let (node, lines) = (cluster.http(1), ["Content-Type: application/x-ndjson"]);

    let applied = ask_bare(node, "POST /v1/fsms/kv/apply", &lines, b"put a {}\n[]");

    assert_eq!(applied.text(), "ok");
    assert!(applied.header("coracle-index").is_some());
    let found = ask_bare(node, "POST /v1/fsms/kv/query", &[], b"get a");
    assert_eq!(found.text(), "{}\n[]");
}
