//! Healthy nodes, which must serve requests.

use coracle_client::FsmState;
use serde_json::json;

use crate::fsms;
use crate::http::Request;
use crate::rows::{Serves, listeners::listen};
use crate::sheet::Sheet;
use crate::stage::{ASKED, LEADER, Stage, each};

#[test]
fn leader() {
    let mut stage = Stage::new();
    stage.asked = LEADER;
    listen(&stage);
    stage.move_on();
    stage.let_lead(LEADER);
    Sheet::fill(&stage, Serves::ItsFiles, &[]).judge(&stage);
}

#[test]
fn follower() {
    let stage = Stage::new();
    listen(&stage);
    stage.move_on();
    stage.let_lead(LEADER);
    Sheet::fill(&stage, Serves::ItsFiles, &[]).judge(&stage);
}

#[test]
fn without_a_replica() {
    let stage = Stage::new();
    listen(&stage);
    each(&fsms::all(), |fsm| {
        let line = format!("PUT /v1/fsms/{fsm}/placement");
        stage.leader.change(&line, &json!({"nodes": [1, 2]}))
    });
    stage.wait_for(&fsms::all(), FsmState::Elsewhere);
    stage.move_on();
    Sheet::fill(&stage, Serves::TheCluster, &[]).judge(&stage);
}

/// Requests arrive while the node transfers its leaderships.
#[test]
fn draining() {
    let stage = Stage::new();
    stage.move_on();
    stage.let_lead(ASKED);
    listen(&stage);
    let asked = stage.node(ASKED);
    let sheet = std::thread::scope(|scope| {
        scope.spawn(|| asked.must(Request::new("POST /v1/node/drain")));
        Sheet::fill(&stage, Serves::ItsFiles, &[])
    });
    assert_ne!(stage.leader.leader_of(Some(fsms::READS)), Some(ASKED));
    asked.must(Request::new("POST /v1/node/undrain"));
    sheet.judge(&stage);
}
