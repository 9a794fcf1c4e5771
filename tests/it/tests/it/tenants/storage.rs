//! Storage beyond routes and limits counts toward the tenant's quotas.

use coracle_it::{Cluster, eventually, plugin};

use super::said;
use crate::backups::{has, ok};
use crate::discards::variant;

fn used(cluster: &Cluster, quota: &str) -> u64 {
    let mut tenant = cluster.run(cluster.client().get_tenant("shop")).unwrap();
    tenant.used.remove(quota).unwrap_or(0)
}

fn wait_for_usage(cluster: &Cluster, quota: &str, is_expected: impl Fn(u64) -> bool) {
    eventually(quota, || {
        let bytes = used(cluster, quota);
        is_expected(bytes).then_some(()).ok_or(bytes.to_string())
    });
}

fn refusal(cluster: &Cluster, line: &str) -> String {
    let output = cluster.coracle(&Vec::from_iter(line.split(' ')));
    assert!(!output.status.success(), "{line}");
    said(&output)
}

#[test]
fn restored_queues_grow_only_within_the_quota() {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop message_bytes=20000");
    cluster.create_fsm("shop/z", "teller", &[]);
    ok(&cluster, "fsm link shop/z z --queue-bytes 10000");
    ok(&cluster, "snapshot save shop/z file");
    for copy in ["a", "b"] {
        ok(
            &cluster,
            &format!("fsm create shop/{copy} --from-snapshot file"),
        );
    }
    assert_eq!(used(&cluster, "message_bytes"), 20_000);
    ok(&cluster, "call shop/a flood link=z count=1 bytes=100");
    let send = "call shop/b flood link=z count=1 bytes=100";
    let link = "fsm link shop/b z --to shop/z --queue-bytes 10000 --give-up";
    has(&refusal(&cluster, send), "--queue-bytes");
    has(&refusal(&cluster, link), "message_bytes");

    // The held queue of the copy does not keep the link of the original from coming back.
    ok(&cluster, "backup saved");
    ok(&cluster, "fsm remove shop/z");
    ok(&cluster, "tenant quota shop message_bytes=15000");
    ok(&cluster, "restore saved");
    assert_eq!(used(&cluster, "message_bytes"), 20_000);

    ok(&cluster, "tenant quota shop message_bytes=20000");
    ok(&cluster, "fsm unlink shop/a z --give-up");
    ok(&cluster, "fsm remove shop/z");
    wait_for_usage(&cluster, "message_bytes", |bytes| bytes < 10_000);
    cluster.create_fsm("shop/z", "teller", &[]);
    ok(&cluster, link);
    ok(&cluster, send);
}

#[test]
fn retained_tables_count_without_stopping_an_upgrade() {
    const LIMIT: u64 = 17_000;
    let cluster = Cluster::start(1);
    ok(&cluster, &format!("tenant create shop store_bytes={LIMIT}"));
    let [old, new] = ["depot", "depot-v2"].map(|name| plugin(name).display().to_string());
    ok(
        &cluster,
        &format!("fsm create shop/depot {old} --limit store_bytes={LIMIT}"),
    );
    ok(&cluster, "call shop/depot add count=100");
    ok(&cluster, &format!("upgrade shop/depot {new}"));
    wait_for_usage(&cluster, "store_bytes", |bytes| bytes > LIMIT);

    // The first write releases the retained table.
    ok(&cluster, "call shop/depot weigh id=1 kilograms=1000");
    wait_for_usage(&cluster, "store_bytes", |bytes| bytes == LIMIT);
}

#[test]
fn table_files_kept_for_a_rollback_count_once_the_fsm_has_replaced_them() {
    const VALUE_BYTES: u64 = 100_000;
    const FILL: &str = "call shop/rows fill table=orders from=0 count=100 bytes=1000";
    let cluster = Cluster::start_with(1, "[store]\nflush_bytes = 16384\n");
    ok(&cluster, "tenant create shop");
    cluster.create_fsm("shop/rows", "rows", &[]);
    ok(&cluster, FILL);
    let reserved = used(&cluster, "snapshot_bytes");
    ok(
        &cluster,
        &format!(
            "upgrade shop/rows {}",
            variant(&cluster, "rows", 1, 1).display()
        ),
    );
    wait_for_usage(&cluster, "snapshot_bytes", |bytes| bytes > reserved);
    assert!(used(&cluster, "snapshot_bytes") < reserved + VALUE_BYTES / 2);

    // This many flushes force a merge, while their log entries are far smaller than the table.
    for _ in 0..25 {
        ok(&cluster, FILL);
    }
    ok(&cluster, "snapshot take shop/rows");
    wait_for_usage(&cluster, "snapshot_bytes", |bytes| {
        bytes > reserved + VALUE_BYTES / 2
    });
}
