//! Tests that a retry with the same idempotency key returns the original reply, even after a schema change.

use std::fs;

use coracle_it::{Cluster, plugin};
use serde_json::json;

use crate::backups::ok;
use crate::probe::{Answer, http};

fn call(cluster: &Cluster, node: u64, method: &str, key: &str, body: &str) -> Answer {
    let head = format!("POST /v1/fsms/meter/call/{method}\r\nIdempotency-Key: {key}");
    http(cluster, node, &head, body)
}

/// Replaces every occurrence of a name with one of equal length, so that offsets stay valid.
fn rename(bytes: &mut [u8], old: &str, new: &str) {
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(old.as_bytes()) {
            bytes[at..at + old.len()].copy_from_slice(new.as_bytes());
        }
    }
}

#[test]
fn after_an_upgrade_that_renames_a_method_or_an_argument() {
    let cluster = Cluster::start(2);
    cluster.create_fsm("meter", "meter", &[]);
    let calls = [
        ("count_up", "", json!(1), 404),
        ("rent", r#"{"period_ms":3600000}"#, json!(3_600_000), 400),
    ];
    for (method, body, first, _) in &calls {
        assert_eq!(call(&cluster, 1, method, method, body).body, *first);
    }
    let mut bytes = fs::read(plugin("meter")).unwrap();
    rename(&mut bytes, "count_up", "increase");
    rename(&mut bytes, "period_ms", "length_ms");
    fs::write(cluster.folder().join("renamed.wasm"), bytes).unwrap();
    ok(&cluster, "upgrade meter renamed.wasm");

    for node in cluster.ids() {
        ok(
            &cluster,
            &format!("barrier meter --endpoint {}", cluster.http(node)),
        );
        for (method, body, first, status) in &calls {
            let again = call(&cluster, node, method, method, body);
            assert_eq!(again.body, *first, "{again:?}");
            assert!(
                again.head.contains("idempotency-replayed: true"),
                "{again:?}"
            );
            assert_eq!(call(&cluster, node, method, "new", body).status, *status);
        }
    }
    assert_eq!(ok(&cluster, "call meter count_up --key count_up"), "1");
    assert_eq!(ok(&cluster, "call meter total"), "1");
}

#[test]
fn after_a_rollback_to_a_plugin_without_methods() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("meter", "counter", &[]);
    ok(
        &cluster,
        &format!("upgrade meter {}", plugin("meter").display()),
    );
    assert_eq!(call(&cluster, 1, "count_up", "once", "").body, 1);
    ok(&cluster, "fsm rollback meter --code --yes");

    let again = call(&cluster, 1, "count_up", "once", "");
    assert_eq!(again.body, 1, "{again:?}");
    let new = call(&cluster, 1, "count_up", "new", "");
    assert_eq!(new.code(), (400, "no-methods"));
}
