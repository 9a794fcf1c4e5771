//! Nodes that reach the leader, but whose own replicas cannot serve.

use coracle_client::{FsmState, MemberRole};
use coracle_it::{Cluster, eventually, failpoints_binary};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::fsms::{self, READS, TABLES, UPGRADED};
use crate::leader::transfer;
use crate::rows::{Serves, listeners::listen};
use crate::sheet::Sheet;
use crate::stage::{ASKED, Stage, each};
use crate::trial::holds;

/// Throttles transfers, because most of these conditions end once a plugin or snapshot arrives.
fn send_slowly(stage: &Stage) {
    stage.set("snapshot.rate_bytes", &json!(16384));
}

fn send_freely(stage: &Stage) {
    stage.set("snapshot.rate_bytes", &Value::Null);
}

/// Applies a command that contains `word` and enough padding to make snapshot transfers slow. Returns its log index.
fn apply_large(stage: &Stage, fsm: &str, word: &str) -> u64 {
    let noise = (0..512_u16).map(|number| format!("{:x}", Sha256::digest(number.to_le_bytes())));
    let text = word.to_owned() + &noise.collect::<String>();
    let command = match fsm {
        UPGRADED => format!("put {}", json!({"key": text, "value": text})),
        TABLES => {
            let row = json!({"table": "padding", "key": "large", "value": text});
            format!("put {row}")
        }
        _ => format!("transfer {}", transfer(&text)),
    };
    let response = stage.leader.apply(fsm, &format!("{word}burden"), &command);
    assert_eq!(response.status, 200, "{}", response.text());
    response.number("coracle-index").unwrap()
}

fn restart(stage: &mut Stage, config: &str) {
    stage.cluster.kill(ASKED);
    std::fs::write(stage.cluster.config(ASKED), config).unwrap();
    stage.cluster.start_node(ASKED);
}

/// Returns the fsms that still exist after `Stage::move_on`.
fn remaining() -> Vec<&'static str> {
    let mut names = fsms::all();
    names.retain(|name| *name != fsms::REMOVED);
    names
}

#[track_caller]
fn is_still(stage: &Stage, state: FsmState) {
    let now = stage.cluster.fsm_status(ASKED, READS).unwrap().state;
    assert_eq!(now, state, "the condition has not lasted");
}

/// Requests arrive as soon as the node accepts connections.
#[test]
fn joining() {
    let mut stage = Stage::with(2, |_| {});
    stage.move_on();
    send_slowly(&stage);
    let ticket = stage.cluster.ticket(MemberRole::Voter);
    stage.cluster.start_joining(&ticket);
    let (_, address) = stage.cluster.addresses(ASKED);
    eventually("the new node to listen", || {
        std::net::TcpStream::connect(&address).map_err(|error| error.to_string())
    });
    let sheet = Sheet::fill(&stage, Serves::Commands, &[]);
    let state = stage.cluster.fsm_status(ASKED, READS).unwrap().state;
    assert_ne!(state, FsmState::Running, "the condition has not lasted");
    send_freely(&stage);
    sheet.judge(&stage);
}

#[test]
fn without_the_plugin() {
    let mut stage = Stage::new();
    stage.cluster.kill(ASKED);
    std::fs::remove_dir_all(stage.cluster.data(ASKED).join("plugins")).unwrap();
    stage.move_on();
    send_slowly(&stage);
    stage.cluster.start_node(ASKED);
    stage.wait_for(&remaining(), FsmState::AwaitingPlugin);
    let sheet = Sheet::fill(&stage, Serves::Commands, &[]);
    is_still(&stage, FsmState::AwaitingPlugin);
    send_freely(&stage);
    sheet.judge(&stage);
}

#[test]
fn waiting_for_memory() {
    let mut stage = Stage::new();
    let config = std::fs::read_to_string(stage.cluster.config(ASKED)).unwrap();
    restart(
        &mut stage,
        &format!("{config}[limits]\nguest_memory_bytes = 1048576\n"),
    );
    stage.move_on();
    stage.wait_for(&remaining(), FsmState::Waiting);
    let sheet = Sheet::fill(&stage, Serves::Commands, &[]);
    is_still(&stage, FsmState::Waiting);
    restart(&mut stage, &config);
    sheet.judge(&stage);
}

/// The node's replicas are stale, and the leader has compacted the entries that they need.
#[test]
fn behind() {
    let mut stage = Stage::new();
    stage.cluster.stop(ASKED);
    stage.set("snapshot.retained_entries", &json!(0));
    each(&fsms::all(), |fsm| {
        apply_large(&stage, fsm, "");
        let line = format!("POST /v1/fsms/{fsm}/snapshot");
        let index = stage.leader.change(&line, &json!({}))["index"].as_u64();
        // These fsms retain their log for a rollback.
        if fsms::ROLLBACKS.contains(fsm) {
            return;
        }
        eventually("the log to be compacted", || {
            let first = stage.cluster.fsm_status(1, fsm)?.first_index;
            holds(Some(first) >= index, || format!("{fsm} begins at {first}"))
        });
    });
    stage.move_on();
    send_slowly(&stage);
    stage.cluster.start_node(ASKED);
    stage.wait_for(&[READS], FsmState::Running);
    let sheet = Sheet::fill(&stage, Serves::Commands, &[]);
    assert!(stage.is_behind(), "the condition has not lasted");
    send_freely(&stage);
    sheet.judge(&stage);
}

fn start_with_failpoints(cluster: &mut Cluster) {
    let file = cluster.folder().join("failpoint");
    let variables = [("CORACLE_FAILPOINTS", file.to_str().unwrap())];
    cluster.start_node_from(ASKED, &failpoints_binary(), &variables);
}

/// Makes the target node fail on the next entry that it applies. Returns false if that entry belonged to another group.
fn halt(stage: &Stage, fsm: &str, word: &str) -> bool {
    std::fs::write(
        stage.cluster.folder().join("failpoint"),
        "before-apply error",
    )
    .unwrap();
    let index = apply_large(stage, fsm, word);
    eventually("the command to be tried", || {
        let status = stage.cluster.fsm_status(ASKED, fsm)?;
        let is_halted = status.state == FsmState::Halted;
        holds(is_halted || status.applied_index >= index, || {
            format!("{status:?}")
        })?;
        Ok(is_halted)
    })
}

#[test]
fn halted() {
    let mut stage = Stage::with(3, start_with_failpoints);
    for round in 1.. {
        stage.wait_until_caught_up();
        listen(&stage);
        stage.settle();
        if fsms::all()
            .iter()
            .all(|fsm| halt(&stage, fsm, &format!("round-{round}-")))
        {
            break;
        }
        assert!(round < 15, "another group is halted instead, each time");
        stage.cluster.kill(ASKED);
        start_with_failpoints(&mut stage.cluster);
    }
    send_slowly(&stage);
    stage.move_on();
    let sheet = Sheet::fill(&stage, Serves::Commands, &[]);
    is_still(&stage, FsmState::Halted);
    send_freely(&stage);
    stage.cluster.kill(ASKED);
    stage.cluster.start_node(ASKED);
    sheet.judge(&stage);
}

#[test]
fn quarantined() {
    let stage = Stage::with(3, |cluster| {
        cluster.start_node_from(ASKED, &failpoints_binary(), &[("CORACLE_TEST_ASTRAY", "3")]);
    });
    listen(&stage);
    send_slowly(&stage);
    each(&fsms::all(), |fsm| apply_large(&stage, fsm, "astray~"));
    // Its `put` does not reply with what it has read, but this refusal does.
    stage.leader.apply(UPGRADED, "echo", "put \"astray~\"");
    stage.wait_for(&fsms::all(), FsmState::Quarantined);
    stage.move_on();
    // A watcher that has had events from a diverged replica is reset.
    let sheet = Sheet::fill(&stage, Serves::Queries, &["reset"]);
    is_still(&stage, FsmState::Quarantined);
    send_freely(&stage);
    sheet.judge(&stage);
}
