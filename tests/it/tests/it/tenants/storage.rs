//! Storage beyond routes and limits counts toward the tenant's quotas.

use coracle_client::UpgradePlan;
use coracle_it::{Cluster, eventually, plugin};

use super::said;
use crate::backups::{has, ok};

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
fn old_tables_count_without_stopping_an_upgrade() {
    const LOG_BYTES_PER_ROUND: u64 = 1000;
    let cluster = Cluster::start_with(1, "[store]\nflush_bytes = 16384\n");
    ok(&cluster, "tenant create shop");
    cluster.create_fsm("shop/depot", "depot", &[]);
    ok(&cluster, "call shop/depot add count=1500");
    let upgrade = format!("upgrade shop/depot {}", plugin("depot-v2").display());
    let plan: UpgradePlan =
        serde_json::from_str(&ok(&cluster, &format!("{upgrade} --plan -o json"))).unwrap();
    let needed = plan
        .limits
        .iter()
        .find(|limit| limit.name == "store_bytes")
        .unwrap()
        .after;
    let limit = needed + needed / 5;
    cluster
        .run(
            cluster
                .client()
                .set_limits("shop/depot", [("store_bytes".to_owned(), limit)].into()),
        )
        .unwrap();
    ok(&cluster, &format!("tenant quota shop store_bytes={limit}"));
    let reserved = used(&cluster, "snapshot_bytes");

    ok(&cluster, &upgrade);
    wait_for_usage(&cluster, "store_bytes", |bytes| bytes > limit);
    wait_for_usage(&cluster, "snapshot_bytes", |bytes| bytes > reserved);

    // The first write releases the retained table. After a merge, only the kept state links the old files.
    let mut without_files = used(&cluster, "snapshot_bytes");
    eventually("the old files to count", || {
        ok(&cluster, "call shop/depot weigh id=1 kilograms=1");
        ok(&cluster, "snapshot take shop/depot");
        without_files += LOG_BYTES_PER_ROUND;
        let bytes = used(&cluster, "snapshot_bytes");
        (bytes > without_files)
            .then_some(())
            .ok_or(bytes.to_string())
    });
    wait_for_usage(&cluster, "store_bytes", |bytes| bytes == limit);
}
