//! Tests that links are unavailable until the last 0.2.0 node is upgraded.

use coracle_it::{binary, eventually};

use super::tables::ask;
use super::{admin, create, lead, old_cluster, previous, replace};

#[test]
fn links_hook_hosts_and_their_quota_are_refused_beside_an_old_node() {
    let mut cluster = old_cluster();
    create(&cluster, &admin(&cluster), "count");
    for id in [1, 2] {
        replace(&mut cluster, id, &binary());
    }
    // A sender needs no new import, so it runs on the old node too.
    cluster.create_fsm("bank", "teller", &[]);
    cluster.coracle_ok(&["call", "bank", "open", "id=ann", "amount=9"]);
    cluster.coracle_ok(&["call", "bank", "open", "id=bob"]);
    lead(&cluster, 1);
    let host = cluster.addresses(1).1;
    let lines: [&[&str]; 3] = [
        &["fsm", "link", "bank", "savings", "--to", "bank"],
        &["tenant", "hooks", "default", "--allow", &host],
        &["tenant", "create", "small", "message_bytes=4096"],
    ];
    for line in lines {
        eventually("the old node to be named", || {
            let said = ask(&cluster, 1, line).unwrap_err();
            (said.contains("messages") && said.contains("n3"))
                .then_some(())
                .ok_or(said)
        });
        ask(&cluster, 3, line).unwrap_err();
    }
    // Both releases fail a send, with the same outcome.
    let transfer = [
        "call",
        "bank",
        "transfer",
        "source=ann",
        "target=bob",
        "amount=5",
    ];
    assert_eq!(cluster.coracle(&transfer).status.code(), Some(9));
    cluster.converged_chain("bank");
    // No new format was written, so a node can be downgraded.
    cluster.coracle_ok(&["snapshot", "bank"]);
    replace(&mut cluster, 2, &previous());
    cluster.converged_chain("bank");

    for id in [2, 3] {
        replace(&mut cluster, id, &binary());
    }
    for line in lines {
        eventually("the feature `messages`", || ask(&cluster, 3, line));
    }
    cluster.coracle_ok(&transfer);
    eventually("the money to arrive", || {
        let balance = cluster.coracle_ok(&["call", "bank", "balance", "id=bob"]);
        (balance == "5\n").then_some(()).ok_or(balance)
    });
    cluster.converged_chain("bank");
}
