//! Tests that refused timers and failed messages are kept on real nodes, until an operator retries or drops them.

use coracle_client::{FailedWork, FailedWorkOptions};
use coracle_it::{Cluster, TOKEN, plugin};
use serde_json::json;

use super::{FORBIDDEN, create, drained, fails_with, said, wait_for_finding, when};
use crate::backups::{by, has, ok};
use crate::probe;

fn kept(cluster: &Cluster, fsm: &str, count: usize) -> Vec<FailedWork> {
    let (client, options) = (cluster.client(), FailedWorkOptions::default());
    let look = || cluster.run(client.failed_work(fsm, &options));
    when("the failed work", look, |page| page.items.len() == count).items
}

/// Writes a copy of the plugin `probe` in which a method has another name, and returns its path.
fn renamed(cluster: &Cluster, from: &[u8; 4], to: &[u8; 4]) -> String {
    let mut bytes = std::fs::read(plugin("probe")).unwrap();
    while let Some(start) = bytes.windows(from.len()).position(|found| found == from) {
        bytes[start..start + from.len()].copy_from_slice(to);
    }
    let file = cluster.folder().join("renamed.wasm");
    std::fs::write(&file, bytes).unwrap();
    file.display().to_string()
}

#[test]
fn a_failed_message_outlives_its_leader_and_its_receiver_and_is_delivered_on_request() {
    let mut cluster = Cluster::start(3);
    ok(&cluster, "health --wait 1m");
    create(&cluster, "bank");
    // This plugin lacks the method that the messages call.
    cluster.create_fsm("savings", "probe", &[]);
    ok(&cluster, "fsm link bank savings");
    ok(&cluster, "call bank flood link=savings count=3 bytes=2");
    let messages = kept(&cluster, "bank", 3);
    let first = &messages[0];
    assert_eq!(
        [
            first.link.as_deref().unwrap(),
            &first.outcome,
            &first.method,
            &first.arguments
        ],
        ["savings", "refused", "sink", r#"{"pad":"xx"}"#]
    );
    assert_eq!(drained(&cluster, "bank", "savings").failed_messages, 3);
    wait_for_finding(&cluster, "bank: messages or timers have not succeeded");

    ok(&cluster, "snapshot take bank");
    let leader = cluster.wait_for_fsm_leader("bank");
    cluster.kill(leader);
    cluster.start_node(leader);
    ok(&cluster, "health --wait 1m");
    ok(&cluster, "fsm remove savings");
    assert_eq!(kept(&cluster, "bank", 3), messages);
    has(
        &said(&cluster, "failed retry bank --all").0,
        "3 messages found a link missing",
    );

    let writer = cluster.coracle_ok(&[
        "token", "create", "access", "walt", "--role", "write", "--fsm", "bank",
    ]);
    for line in [
        "failed list bank",
        "failed retry bank --all",
        "failed drop bank --all",
    ] {
        by(&cluster, writer.trim(), line, FORBIDDEN);
    }
    by(&cluster, TOKEN, "failed drop bank", 2);
    ok(&cluster, &format!("failed drop bank --id {}", first.id));
    for verb in ["drop", "retry"] {
        let line = format!("failed {verb} bank --id {}", first.id);
        has(
            &by(&cluster, TOKEN, &line, 1),
            "has no failed work with the id",
        );
    }
    has(
        &said(&cluster, "failed list bank --limit 1").0,
        "there are 2 items",
    );

    create(&cluster, "savings");
    ok(&cluster, "fsm link bank savings");
    ok(
        &cluster,
        &format!("failed retry bank --id {}", messages[1].id),
    );
    assert_eq!(drained(&cluster, "bank", "savings").outcomes["ok"], 1);
    ok(&cluster, "fsm link bank savings --retry");
    assert_eq!(drained(&cluster, "bank", "savings").outcomes["ok"], 2);
    kept(&cluster, "bank", 0);
}

#[test]
fn a_refused_timer_passes_a_probation_and_keeps_its_method_until_it_is_dropped() {
    let cluster = probe::start(1, "");
    let without_tick = renamed(&cluster, b"tick", b"tock");
    ok(
        &cluster,
        &format!(
            "upgrade probe {without_tick} --probation 0% --probation-for 5s --probation-calls 1"
        ),
    );
    probe::call(
        &cluster,
        "schedule",
        json!({"method": "nope", "id": 1, "ms": 0}),
    );
    let timers = kept(&cluster, "probe", 1);
    assert_eq!([&timers[0].outcome, &timers[0].reason], ["refused", "no"]);
    has(&ok(&cluster, "timers probe"), "refused");
    let history = || Ok(ok(&cluster, "fsm history probe"));
    when("the probation to pass", history, |shown| {
        shown.contains("passed")
    });

    ok(&cluster, "snapshot save probe saved");
    ok(&cluster, "fsm create copy --from-snapshot saved");
    assert_eq!(kept(&cluster, "copy", 1), timers);
    has(
        &said(&cluster, "failed retry probe --method nope").0,
        "is retrying 1 timer",
    );
    assert_eq!(kept(&cluster, "probe", 1), timers);

    probe::call(
        &cluster,
        "schedule",
        json!({"method": "ring", "id": 2, "ms": 3_600_000}),
    );
    let upgrade = format!("upgrade probe {}", renamed(&cluster, b"nope", b"nopf"));
    fails_with(
        &cluster,
        &format!("{upgrade} --plan"),
        "it has no method `nope`",
    );
    fails_with(&cluster, &format!("{upgrade} --force"), "--drop-timers");
    assert_eq!(kept(&cluster, "probe", 1), timers);
    ok(&cluster, &format!("{upgrade} --drop-timers"));
    kept(&cluster, "probe", 0);
    has(&ok(&cluster, "timers probe"), "ring");
    has(&ok(&cluster, "fsm history probe -o json"), "timers of nope");
}
