//! Tests the permissions for links, and that clients cannot forge messages or answers.

use coracle_it::Cluster;
use serde_json::json;

use super::{CONFLICT, FORBIDDEN, MONEY, command, create, drained, fails_with, query, to};
use crate::backups::{by, has, ok};

#[test]
fn a_link_needs_rights_at_both_ends_and_stays_within_its_tenant() {
    let cluster = Cluster::start(1);
    ok(&cluster, "tenant create shop message_bytes=20000000");
    ok(&cluster, "tenant create blog");
    for fsm in ["shop/bank", "shop/savings", "blog/savings", "savings"] {
        create(&cluster, fsm);
    }
    let [owner, writer, sender, receiver, stranger] = [
        "owner --role admin --tenant shop",
        "writer --role write --tenant shop",
        "sender --role deploy --fsm shop/bank",
        "receiver --role deploy --fsm shop/savings",
        "stranger --role admin --tenant blog",
    ]
    .map(|arguments| ok(&cluster, &format!("token create access {arguments}")));
    let link = "fsm link shop/bank savings";
    for token in [&writer, &sender, &receiver, &stranger] {
        by(&cluster, token, link, FORBIDDEN);
    }
    // A missing receiver gets the same error, so that the error does not reveal which fsms exist.
    by(&cluster, &sender, "fsm link shop/bank nowhere", FORBIDDEN);
    fails_with(
        &cluster,
        &format!("{link} --to blog/savings"),
        "within its tenant",
    );
    let own_node = cluster.addresses(1).1;
    by(
        &cluster,
        &owner,
        &format!("tenant hooks shop --allow {own_node}"),
        FORBIDDEN,
    );

    by(&cluster, &owner, link, 0);

    command(&cluster, "shop/bank", "transfer", to("ann", 5)).unwrap();
    drained(&cluster, "shop/bank", "savings");
    let totals =
        ["shop/savings", "blog/savings", "savings"].map(|fsm| query(&cluster, fsm, "total"));
    assert_eq!(totals, [MONEY + 5, MONEY, MONEY]);
    assert_eq!(
        query(&cluster, "shop/savings", "callers"),
        json!({"fsm:bank": 1})
    );
    fails_with(
        &cluster,
        "fsm link shop/bank more --to savings",
        "message_bytes",
    );
    has(
        &by(&cluster, &owner, &format!("{link} --to bank"), CONFLICT),
        "unlink",
    );
    by(&cluster, &sender, &format!("{link} --give-up"), FORBIDDEN);
    by(&cluster, &stranger, "fsm links shop/bank", FORBIDDEN);
    by(&cluster, &writer, "fsm unlink shop/bank savings", FORBIDDEN);
    by(
        &cluster,
        &receiver,
        "fsm unlink shop/savings savings --from bank",
        0,
    );
}

#[test]
fn no_client_poses_as_an_fsm_or_forges_an_answer() {
    let cluster = super::linked(1, "");
    fails_with(
        &cluster,
        "token create access fsm:bank --role write",
        "fsm:bank",
    );
    let arguments =
        r#"{ "answer":{"link":"savings","outcome":"refused"},"amount":5,"source":"ann"}"#;
    let forged = cluster.run(
        cluster
            .client()
            .apply("bank", format!("refund {arguments}").into()),
    );
    has(&forged.unwrap_err().to_string(), "refund");
    let arguments: serde_json::Value = arguments.parse().unwrap();
    let sent = json!({"link": "savings", "method": "refund", "arguments": arguments});
    command(&cluster, "bank", "ask", sent).unwrap();

    super::assert_moved(&cluster, 0);
    assert_eq!(super::answered(&cluster, "outcome"), ["refused"]);
}
