//! Tests how a stalled link is reported, and the commands that resolve it.

use coracle_client::{LinkState, SetLink};
use coracle_it::{Cluster, plugin};
use serde_json::{Value, json};

use super::{
    CONFLICT, MONEY, NOT_FOUND, answered, assert_moved, command, create, drained, fails_with,
    link_when, linked, query, refused, to, transfer, wait_for_finding, wait_for_metric, when,
};
use crate::advice::quoted_commands;
use crate::backups::{self, has, ok};
use crate::probe::{ANSWER_TIMEOUT, until_watchers};
use crate::rollback::{crash, expect};

/// Only n1 has `bank`, whose queue holds three transfers. Only n3 has `savings`, and is down.
fn without_the_receiver() -> Cluster {
    let mut cluster = linked(3, "");
    ok(&cluster, "fsm link bank savings --queue-bytes 1KiB");
    ok(&cluster, "fsm place bank --node n1");
    ok(&cluster, "fsm place savings --node n3");
    cluster.kill(3);
    cluster.wait_for_leader();
    cluster
}

#[test]
fn a_full_queue_is_reported_and_holds_up_only_its_senders_until_it_drains() {
    let mut cluster = without_the_receiver();
    (0..3).for_each(|_| transfer(&cluster, "ann", 1));
    crash(&mut cluster, &[1], "bank");
    let full = command(&cluster, "bank", "transfer", to("ann", 1)).unwrap_err();
    assert_eq!(full.exact_code(), Some("not-yet"), "{full}");
    assert_eq!(query(&cluster, "bank", "total"), MONEY - 3);
    command(&cluster, "bank", "mark", json!({})).unwrap();

    let link = link_when(&cluster, "bank", "savings", |link| {
        link.full && link.last_error.is_some()
    });
    assert_eq!(
        (link.state, link.backlog, link.queue_bytes),
        (LinkState::Open, 3, 1024)
    );
    let status = cluster
        .run(cluster.client_of(&[1]).status_report())
        .unwrap();
    let shown = status.links.iter().find_map(|links| links.link("savings"));
    assert_eq!(shown.unwrap().backlog, 3);
    wait_for_finding(&cluster, "bank: its link savings has a full queue");
    wait_for_metric(&cluster, "coracle_link_full", 1);
    let metrics = wait_for_metric(&cluster, "coracle_link_backlog_messages", 3);
    crate::metrics::assert_declared(&metrics, |name| name.starts_with("coracle_link_"));

    let bank = cluster.client_of(&[1]).fsm("bank").waiting(ANSWER_TIMEOUT);
    let waits = async move { bank.command::<Value>("transfer", to("ann", 10)).await };
    let waiter = cluster.runtime().spawn(waits);
    until_watchers(&cluster, 1, 1);
    cluster.start_node(3);
    cluster.run(waiter).unwrap().unwrap();
    assert_moved(&cluster, 13);
    wait_for_metric(&cluster, "coracle_link_full", 0);
    ok(&cluster, "health --wait 1m");
}

#[test]
fn a_queue_grows_without_its_receiver_and_does_not_shrink_below_its_backlog() {
    let mut cluster = without_the_receiver();
    (0..3).for_each(|_| transfer(&cluster, "ann", 1));
    ok(&cluster, "fsm link bank savings --queue-bytes 4KiB");
    (0..3).for_each(|_| transfer(&cluster, "ann", 1));
    let shrink = "fsm link bank savings --queue-bytes 1KiB";
    has(&refused(&cluster, shrink, CONFLICT), "cannot shrink");
    cluster.start_node(3);
    assert_moved(&cluster, 6);
    ok(&cluster, shrink);
}

#[test]
fn a_code_rollback_reports_a_waiting_timer_whose_arguments_would_be_rejected() {
    let cluster = Cluster::start(1);
    // In the old plugin's schema, the parameter `count` of `flood` is `times`.
    let (mut bytes, old) = (
        std::fs::read(plugin("teller")).unwrap(),
        cluster.folder().join("old.wasm"),
    );
    let start = bytes.windows(10).position(|names| names == b"floodcount");
    bytes[start.unwrap()..][..10].copy_from_slice(b"floodtimes");
    std::fs::write(&old, bytes).unwrap();
    ok(&cluster, &format!("fsm create bank {}", old.display()));
    expect(&cluster, "upgrade bank @teller", 0, &[]);
    // Restoring the receiver holds the link, so its queue stays full.
    create(&cluster, "savings");
    ok(
        &cluster,
        "fsm link bank out --to savings --queue-bytes 1KiB",
    );
    let file = cluster.folder().join("savings.snapshot");
    for verb in ["save", "restore"] {
        ok(
            &cluster,
            &format!("snapshot {verb} savings {}", file.display()),
        );
    }
    command(
        &cluster,
        "bank",
        "flood",
        json!({"link": "out", "count": 3}),
    )
    .unwrap();
    command(&cluster, "bank", "send_later", json!({"link": "out"})).unwrap();
    link_when(&cluster, "bank", "out", |link| link.full);

    let loss = "calls of `flood` would fail and stay dormant";
    expect(&cluster, "fsm rollback bank --code", CONFLICT, &[loss]);
}

#[test]
fn a_backlog_keeps_its_link_and_both_fsms_until_it_is_given_up() {
    let mut cluster = without_the_receiver();
    transfer(&cluster, "nobody", 5);
    let hints = [
        "fsm unlink bank savings",
        "fsm remove bank",
        "fsm remove savings",
    ]
    .map(|line| refused(&cluster, line, CONFLICT));
    let give_up = quoted_commands(&hints[0])[0];
    for hint in &hints {
        assert_eq!(quoted_commands(hint)[0], give_up, "{hint}");
    }

    ok(&cluster, give_up);

    assert_eq!(answered(&cluster, "outcome"), ["unknown"]);
    command(&cluster, "bank", "transfer", to("ann", 1)).unwrap_err();
    assert_eq!(query(&cluster, "bank", "total"), MONEY - 5);
    cluster.start_node(3);
    wait_until_unlinked(&cluster, "savings");
}

fn wait_until_unlinked(cluster: &Cluster, fsm: &str) {
    when(
        "the links to go",
        || cluster.run(cluster.client().links(fsm)),
        |links| links.is_empty(),
    );
}

#[test]
fn a_link_ends_at_either_side_and_no_new_fsm_of_the_same_name_inherits_it() {
    let cluster = linked(1, "");
    for (round, line) in (1..).zip([
        "fsm unlink savings savings --from bank",
        "fsm remove savings",
    ]) {
        ok(&cluster, "fsm link bank savings");
        transfer(&cluster, "ann", 5);
        assert_moved(&cluster, 5 * round);
        ok(&cluster, line);
        wait_until_unlinked(&cluster, "bank");
    }
    refused(&cluster, "fsm link bank savings", NOT_FOUND);
    create(&cluster, "savings");
    command(&cluster, "bank", "transfer", to("ann", 1)).unwrap_err();
    assert_eq!(
        backups::json(&cluster, "fsm links savings")["incoming"],
        json!([])
    );
}

#[test]
fn an_interrupted_removal_of_a_link_ends_by_itself_and_fails_no_backup() {
    let cluster = Cluster::start_as_upgraded();
    ok(&cluster, "health --wait 1m");
    for fsm in ["bank", "savings", "shop"] {
        create(&cluster, fsm);
    }
    ok(&cluster, "fsm link bank savings");
    ok(&cluster, "fsm link shop savings");
    transfer(&cluster, "ann", 5);
    assert_moved(&cluster, 5);
    for line in [
        "fsm place bank --node n3",
        "fsm place savings --node n1",
        "fsm place shop --node n1",
        "leader transfer n1",
    ] {
        ok(&cluster, line);
    }

    // The removal waits for `bank`, closes its link, and then finds that of `shop` changed.
    cluster.pause(3);
    let client = cluster.client_of(&[1]);
    // Without a connection to n3, n1 cannot enable the feature `operations`, and removes the fsm step by step.
    when(
        "n3 to be disconnected",
        || cluster.run(client.releases()),
        |releases| {
            releases
                .nodes
                .iter()
                .any(|node| node.node == 3 && node.version.is_none())
        },
    );
    let removal = async move { client.remove_fsm("savings").await };
    let removal = cluster.runtime().spawn(removal);
    let client = cluster.client_of(&[1]);
    when(
        "the removal to begin",
        || cluster.run(client.audit_trail()),
        |trail| {
            trail
                .deeds
                .iter()
                .any(|record| record.operation == "removeFsm")
        },
    );
    for bytes in [4096, 8192] {
        let mut resize = SetLink::default();
        resize.queue_bytes = Some(bytes);
        cluster
            .run(client.link("shop", "savings", &resize))
            .unwrap();
    }
    cluster.resume(3);
    let refused = cluster.run(removal).unwrap().unwrap_err();
    has(&refused.to_string(), "link savings of shop");

    wait_until_unlinked(&cluster, "bank");
    ok(&cluster, "health --wait 1m");
    ok(&cluster, "backup saved");
    ok(&cluster, "backup verify saved");
    command(&cluster, "shop", "transfer", to("ann", 2)).unwrap();
    ok(&cluster, "fsm link bank savings");
    transfer(&cluster, "ann", 1);
    drained(&cluster, "shop", "savings");
    drained(&cluster, "bank", "savings");
    assert_eq!(query(&cluster, "savings", "total"), MONEY + 8);
}

#[test]
fn an_answer_that_its_method_refuses_stays_until_it_is_retried_or_dropped() {
    let mut cluster = linked(1, "");
    for flag in ["--retry", "--drop-answers"] {
        ok(&cluster, "call bank be_stubborn on=true");
        transfer(&cluster, "nobody", 7);
        wait_for_finding(&cluster, "bank: its link savings has dormant answers: 1");
        wait_for_metric(&cluster, "coracle_link_dormant_answers", 1);
        let deaf = plugin("teller-deaf");
        fails_with(
            &cluster,
            &format!("upgrade bank {} --force", deaf.display()),
            "refund",
        );
        ok(&cluster, "snapshot bank");
        crash(&mut cluster, &[1], "bank");
        ok(&cluster, "call bank be_stubborn on=false");
        assert_eq!(query(&cluster, "bank", "total"), MONEY - 7);

        ok(&cluster, &format!("fsm link bank savings {flag}"));

        link_when(&cluster, "bank", "savings", |link| link.answers == 0);
        assert_eq!(query(&cluster, "bank", "books")["refunded"], 7, "{flag}");
    }
}

#[test]
fn clients_cannot_fill_a_queue_against_incoming_messages_and_a_waiting_message_is_reported() {
    let mut cluster = without_the_receiver();
    cluster.start_node(3);
    create(&cluster, "shop");
    ok(&cluster, "fsm link shop savings --to bank");
    let relay = |cluster: &Cluster| ok(cluster, "call shop relay link=savings hops=2");
    relay(&cluster);
    drained(&cluster, "shop", "savings");
    drained(&cluster, "bank", "savings");
    cluster.kill(3);
    (0..3).for_each(|_| transfer(&cluster, "ann", 1));

    relay(&cluster);
    relay(&cluster);

    link_when(&cluster, "bank", "savings", |link| {
        link.full && link.backlog == 4
    });
    link_when(&cluster, "shop", "savings", |link| link.backlog == 1);
    cluster.start_node(3);
    assert_eq!(drained(&cluster, "shop", "savings").outcomes["ok"], 3);
    assert!(!drained(&cluster, "bank", "savings").full);
}
