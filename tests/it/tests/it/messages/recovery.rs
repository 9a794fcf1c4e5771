//! Linked fsms that have lost their majority.

use coracle_client::LinkState;
use coracle_it::Cluster;

use super::{MONEY, assert_moved, link_when, linked, query, transfer};
use crate::advice::{follow, lose_node_3, remedy};
use crate::backups::{has, ok};

/// `bank` has moved 5 to `savings`. Both had replicas on n2 and on n3, which is lost.
fn without_majorities() -> Cluster {
    let mut cluster = linked(3, "");
    ok(&cluster, "fsm place bank --node n2,n3");
    ok(&cluster, "fsm place savings --node n2,n3");
    ok(&cluster, "fsm place savings --replicas 2");
    transfer(&cluster, "ann", 5);
    assert_moved(&cluster, 5);
    lose_node_3(&mut cluster);
    ok(&cluster, "members remove n3 --no-wait");
    cluster
}

#[test]
fn recovered_fsms_hold_their_link_and_resume_it_exactly() {
    let cluster = without_majorities();
    let report = ok(&cluster, "fsm recover bank --yes");
    has(&report, "separately: savings");
    link_when(&cluster, "bank", "savings", |link| {
        link.state == LinkState::Held
    });
    transfer(&cluster, "ann", 2);
    follow(&cluster, &remedy(&cluster, "savings: no majority"));
    assert_eq!(query(&cluster, "savings", "total"), MONEY + 5);

    follow(&cluster, &report);

    assert_moved(&cluster, 7);
    ok(&cluster, "health --wait 2m");
}

#[test]
fn one_command_removes_a_lost_sender() {
    let cluster = without_majorities();
    ok(&cluster, "fsm recover savings --yes");

    ok(&cluster, "fsm remove bank");

    assert!(!ok(&cluster, "fsm list").contains("bank"));
    assert_eq!(query(&cluster, "savings", "total"), MONEY + 5);
}
