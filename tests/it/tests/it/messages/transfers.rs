//! Each message is applied once and answered once, whatever happens to the nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coracle_client::FsmState;
use coracle_it::{Cluster, eventually};
use serde_json::{Value, json};

use super::{
    answered, assert_moved, command, drained, linked, query, to, transfer, wait_for_metric, when,
};
use crate::backups::{has, ok};
use crate::rollback::{crash, expect};

#[test]
fn a_transfer_arrives_or_is_refunded_and_each_ending_is_answered_in_order() {
    let cluster = linked(1, "");
    transfer(&cluster, "ann", 5);
    transfer(&cluster, "nobody", 7);
    transfer(&cluster, "nobody", 7);
    // The last two are a query and a timer method, which no message reaches.
    for method in ["mark", "trap", "mark", "total", "note"] {
        command(
            &cluster,
            "bank",
            "ask",
            json!({"link": "savings", "method": method}),
        )
        .unwrap();
    }
    let unlinked = command(&cluster, "savings", "transfer", to("ann", 9));
    has(&unlinked.unwrap_err().to_string(), "coracle fsm link");

    assert_moved(&cluster, 5);
    let outcomes = [
        "refused", "refused", "ok", "failed", "ok", "refused", "refused",
    ];
    assert_eq!(answered(&cluster, "outcome"), outcomes);
    assert_eq!(
        json!(answered(&cluster, "result")[2..5]),
        json!([1, null, 2])
    );
    assert_eq!(answered(&cluster, "reason")[0], "no such account");
    assert_eq!(
        query(&cluster, "savings", "callers"),
        json!({"fsm:bank": 1})
    );
}

/// Waits until some more transfers have been refunded, which takes both directions.
fn wait_for_refunds(cluster: &Cluster) {
    let refunded = || {
        query(cluster, "bank", "books")["refunded"]
            .as_u64()
            .unwrap()
    };
    let goal = refunded() + 40;
    when("refunds", || Ok(refunded()), |count| *count >= goal);
}

#[test]
fn money_is_kept_through_kills_elections_upgrades_and_moves() {
    let mut cluster = linked(3, "\n[snapshot]\nentries = 50\nretained_entries = 0\n");
    let is_over = Arc::new(AtomicBool::new(false));
    let clients = [to("ann", 3), to("nobody", 2)].map(|arguments| {
        let (bank, is_over) = (cluster.client().fsm("bank"), Arc::clone(&is_over));
        cluster.runtime().spawn(async move {
            let mut acknowledged = 0;
            loop {
                // Retry with the same key until the outcome is known, so that the count is exact.
                let key = format!("{}-{acknowledged}", arguments["amount"]);
                while bank
                    .command_with_key::<Value>("transfer", &arguments, &key)
                    .await
                    .is_err()
                {}
                acknowledged += 1;
                if is_over.load(Ordering::Relaxed) {
                    return acknowledged;
                }
            }
        })
    });
    for fsm in ["bank", "savings"] {
        wait_for_refunds(&cluster);
        expect(&cluster, &format!("upgrade {fsm} @teller-v2"), 0, &[]);
        let next = cluster.wait_for_fsm_leader(fsm) % 3 + 1;
        ok(&cluster, &format!("leader transfer n{next} --fsm {fsm}"));
        wait_for_refunds(&cluster);
        cluster.kill(next);
        wait_for_refunds(&cluster);
        cluster.start_node(next);
        ok(&cluster, "health --wait 1m");
    }
    crash(&mut cluster, &[1, 2, 3], "bank");
    ok(&cluster, "health --wait 1m");
    // Each end comes to a node that has dropped its replica, and that has none of the other.
    for (fsm, from, node) in [
        ("bank", 3, 1),
        ("savings", 1, 2),
        ("bank", 1, 3),
        ("savings", 2, 1),
    ] {
        ok(&cluster, &format!("fsm place {fsm} --node n{node}"));
        eventually("the replica to leave", || {
            match cluster.fsm_status(from, fsm)?.state {
                FsmState::Elsewhere => Ok(()),
                state => Err(state.to_string()),
            }
        });
        wait_for_refunds(&cluster);
    }
    is_over.store(true, Ordering::Relaxed);
    when(
        "the clients to end",
        || Ok(clients.iter().all(|client| client.is_finished())),
        |finished| *finished,
    );
    let [taken, bounced]: [u64; 2] = clients.map(|client| cluster.run(client).unwrap());

    assert_moved(&cluster, 3 * taken);
    assert_eq!(query(&cluster, "bank", "books")["refunded"], 2 * bounced);
    assert_eq!(drained(&cluster, "bank", "savings").sent, taken + bounced);
    assert_eq!(
        query(&cluster, "savings", "callers"),
        json!({"fsm:bank": taken})
    );
}

#[test]
fn linked_fsms_sleep_and_a_message_wakes_its_receiver() {
    let mut cluster = linked(1, "\n[snapshot]\nsleep_after_ms = 1\n");
    for round in 1..=2 {
        wait_for_metric(&cluster, "coracle_fsm_memory_bytes", 0);
        transfer(&cluster, "ann", 5);
        transfer(&cluster, "nobody", 7);
        // Poll a metric, because a query would wake the fsms.
        wait_for_metric(&cluster, "coracle_link_messages_total", 2 * round);
        assert_moved(&cluster, 5 * u64::from(round));
        crash(&mut cluster, &[1], "bank");
    }
}
