//! Nodes that clients reach, and other nodes do not.

use std::process::Command;

use coracle_it::{Hosts, skip};

use crate::fsms::EVENTS;
use crate::rows::{Serves, listeners::listen};
use crate::sheet::Sheet;
use crate::stage::{ASKED, LEADER, Stage};

/// Runs the test again in a network of its own. Returns that network in the inner run, and `None` in the outer one.
fn own_network() -> Option<Hosts> {
    if Command::new("nft").arg("--version").output().is_err() {
        skip("`nft` is not installed");
        return None;
    }
    Hosts::enter()
}

fn cut(network: &Hosts, stage: &Stage) {
    let (quic, _) = stage.cluster.addresses(ASKED);
    let (_, port) = quic.split_once(':').unwrap();
    network.shell(&format!(
        "nft 'add table ip cut; add chain ip cut arriving {{ type filter hook input priority 0; }}; \
         add rule ip cut arriving udp sport {port} drop; add rule ip cut arriving udp dport {port} drop'"
    ));
}

fn mend(network: &Hosts, stage: &Stage) {
    let applied = |node| {
        stage
            .cluster
            .fsm_status(node, EVENTS)
            .unwrap()
            .applied_index
    };
    assert!(applied(ASKED) < applied(LEADER), "the line is not cut");
    network.shell("nft delete table ip cut");
}

#[test]
fn cut_off() {
    let Some(network) = own_network() else {
        return;
    };
    let stage = Stage::new();
    listen(&stage);
    cut(&network, &stage);
    stage.move_on();
    let sheet = Sheet::fill(&stage, Serves::Nothing, &[]);
    mend(&network, &stage);
    sheet.judge(&stage);
}

/// Requests arrive before the node steps down, so it accepts entries that it cannot commit.
#[test]
fn cut_off_as_a_leader() {
    let Some(network) = own_network() else {
        return;
    };
    let stage = Stage::new();
    stage.move_on();
    stage.let_lead(ASKED);
    listen(&stage);
    cut(&network, &stage);
    let sheet = Sheet::fill(&stage, Serves::Nothing, &[]);
    mend(&network, &stage);
    sheet.judge(&stage);
}
