//! Linked fsms that have lost their majority.

use coracle_client::LinkState;
use coracle_it::{Cluster, eventually};

use super::{MONEY, assert_moved, link_when, linked, query, transfer};
use crate::advice::{follow, lose_node_3, remedy, wait_until_current};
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

#[test]
fn an_offline_recovery_lists_the_links_of_a_lost_fsm_and_its_advice_resumes_them() {
    let mut cluster = linked(3, "");
    ok(&cluster, "fsm place savings --node n1,n2");
    transfer(&cluster, "ann", 5);
    assert_moved(&cluster, 5);
    ok(&cluster, "backup saved");
    ok(&cluster, "fsm link savings refunds --to bank");
    wait_until_current(&cluster, 3, "bank");
    eventually("n3 to know the new link and to lack savings", || {
        let links = cluster.run(cluster.client_of(&[3]).links("savings"));
        let links = links.map_err(|error| error.to_string())?;
        let applied = cluster.fsm_status(3, "savings")?.applied_index;
        (links.link("refunds").is_some() && applied == 0)
            .then_some(())
            .ok_or_else(|| format!("{links:?} at {applied}"))
    });
    for id in 1..=3 {
        cluster.kill(id);
    }

    let folder = cluster.data(3).display().to_string();
    let report = cluster.coracle_ok(&["recover", &folder, "--yes"]);

    has(&report, "savings: savings of bank, refunds of savings.");
    cluster.start_node(3);
    cluster.wait_for_leader();
    remedy(&cluster, "savings: waiting for a restore");
    ok(&cluster, "restore saved --fsm savings");
    transfer(&cluster, "ann", 2);
    for line in report.lines() {
        if let Some(command) = line.strip_prefix("  coracle ") {
            ok(&cluster, command);
        }
    }
    assert_moved(&cluster, 7);
}
