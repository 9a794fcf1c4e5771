//! Commands and queries that say "not yet", on real nodes.

use std::collections::BTreeSet;

use coracle_it::{Cluster, plugin};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::probe::{self, ANSWER_TIMEOUT, Answer, call, http, send, state, until, until_watchers};

const WAIT_FOR: &str = "POST /v1/fsms/probe/call/wait_for";

#[test]
fn a_waiter_writes_nothing_while_it_waits_and_is_woken_after_the_loss_of_its_node() {
    let mut cluster = probe::start(3, "");
    until(&cluster, "starts", &json!(1));
    let fsm = cluster
        .client_of(&[1, 2])
        .fsm("probe")
        .waiting(ANSWER_TIMEOUT);
    let waits = async move { fsm.command::<u64>("wait_for", json!({"total": 2})).await };
    let waiter = cluster.runtime().spawn(waits);
    until_watchers(&cluster, 1, 1);
    let before = state(&cluster);
    assert_eq!(before.value["total"], 0, "its stake was undone");
    let put = probe::try_call(&cluster, "put", json!({"key": "a", "value": "b"})).unwrap();
    assert_eq!(
        state(&cluster).index,
        put.index,
        "another topic wakes nobody"
    );

    cluster.kill(1);
    until_watchers(&cluster, 2, 1);
    call(&cluster, "add", json!({"n": 2}));
    assert_eq!(cluster.run(waiter).unwrap().unwrap().value, 2);
}

#[test]
fn a_waiter_that_would_succeed_is_tried_whatever_became_of_those_before_it() {
    let cluster = probe::start(1, "");
    let head = format!("{WAIT_FOR}\r\nCoracle-Wait: 500s");
    let _hopeless = [(); 20].map(|()| send(&cluster, 1, &head, "{\"total\":1000}"));
    until_watchers(&cluster, 1, 20);
    let last = send(&cluster, 1, &head, "{\"total\":1}");
    until_watchers(&cluster, 1, 21);
    call(&cluster, "add", json!({"n": 1}));
    assert_eq!(Answer::read(last).body, 1);
}

#[test]
fn a_waiter_is_tried_again_after_a_restore_without_any_event() {
    let cluster = probe::start(1, "");
    call(&cluster, "add", json!({"n": 5}));
    let saved = cluster.folder().join("saved");
    let saved = saved.to_str().unwrap();
    cluster.coracle_ok(&["snapshot", "save", "probe", saved]);
    call(&cluster, "add", json!({"n": -5}));
    let waiter = send(
        &cluster,
        1,
        &format!("{WAIT_FOR}\r\nCoracle-Wait: 500s"),
        "{\"total\":5}",
    );
    until_watchers(&cluster, 1, 1);
    cluster.coracle_ok(&["snapshot", "restore", "probe", saved]);
    assert_eq!(Answer::read(waiter).body, 5);
}

#[test]
fn a_forgotten_waiter_takes_no_lock_that_its_client_was_refused_on_another_node() {
    let cluster = Cluster::start(2);
    cluster.coracle_ok(&["fsm", "create", "locks", plugin("lock").to_str().unwrap()]);
    let token = cluster.coracle_ok(&[
        "call",
        "locks",
        "acquire",
        "lock=a",
        "owner=ann",
        "seconds=600",
    ]);
    let acquire = |node, wait| {
        let head = "POST /v1/fsms/locks/call/acquire\r\nIdempotency-Key: bob-1";
        let head = format!("{head}\r\nCoracle-Wait: {wait}");
        send(&cluster, node, &head, r#"{"lock":"a","owner":"bob"}"#)
    };
    let forgotten = acquire(1, "500s");
    until_watchers(&cluster, 1, 1);
    assert_eq!(Answer::read(acquire(2, "100ms")).code(), (422, "not-yet"));

    let token = format!("token={}", token.trim());
    cluster.coracle_ok(&["call", "locks", "release", "lock=a", &token]);
    assert_eq!(Answer::read(forgotten).code(), (422, "not-yet"));
    let holder = http(
        &cluster,
        1,
        "POST /v1/fsms/locks/call/holder",
        r#"{"lock":"a"}"#,
    );
    assert_eq!((holder.status, holder.body), (200, Value::Null));
}

#[test]
fn a_lock_goes_from_waiter_to_waiter_and_comes_back_from_one_that_is_gone() {
    let cluster = Cluster::start(3);
    cluster.create_fsm("locks", "lock", &[]);
    cluster.coracle_ok(&[
        "call",
        "locks",
        "acquire",
        "lock=a",
        "owner=gone",
        "seconds=1",
    ]);
    let tokens = cluster.run(async {
        let mut clients = JoinSet::new();
        for node in [1, 2, 3].into_iter().cycle().take(9) {
            let locks = cluster
                .client_of(&[node])
                .fsm("locks")
                .waiting(ANSWER_TIMEOUT);
            clients.spawn(async move {
                let mut tokens = Vec::new();
                for _ in 0..5 {
                    let wanted = json!({"lock": "a", "owner": "one", "seconds": 600});
                    let token = locks.command::<u64>("acquire", wanted).await.unwrap().value;
                    let held = json!({"lock": "a", "token": token});
                    locks.command::<()>("release", held).await.unwrap();
                    tokens.push(token);
                }
                tokens
            });
        }
        clients.join_all().await.concat()
    });
    assert_eq!(BTreeSet::from_iter(tokens).len(), 45);
}

#[test]
fn a_query_waits_over_http_and_on_the_command_line_and_is_asked_again_only_after_an_event() {
    let cluster = probe::start(1, "");
    until(&cluster, "starts", &json!(1));
    // The entry that the queries see has an event on their topic.
    call(&cluster, "add", json!({"n": 1}));
    let (reached, two) = ("POST /v1/fsms/probe/call/reached", "{\"total\":2}");
    for head in [
        reached.to_owned(),
        format!("{reached}\r\nCoracle-Wait: 300ms"),
    ] {
        let answer = http(&cluster, 1, &head, two);
        assert_eq!(answer.code(), (422, "not-yet"));
        assert_eq!(answer.body["reply"], "total");
    }
    let tries =
        r#"coracle_method_calls_total{fsm="probe",method="reached",kind="query",result="refused"}"#;
    assert_eq!(probe::metric(&cluster, 1, tries), 2.0);

    let line = format!("reached {two}");
    let waiters = [(reached, two), ("POST /v1/fsms/probe/query", &line)]
        .map(|(head, body)| send(&cluster, 1, &format!("{head}\r\nCoracle-Wait: 500s"), body));
    let mut command = cluster.command(&["call", "probe", "reached", "total=2", "--wait", "60s"]);
    let command = command
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    until_watchers(&cluster, 1, 3);
    call(&cluster, "add", json!({"n": 1}));
    assert_eq!(waiters.map(|waiter| Answer::read(waiter).body), [2, 2]);
    assert_eq!(command.wait_with_output().unwrap().stdout, b"2\n");
}

#[test]
fn a_query_waits_also_at_a_node_that_brings_it_to_the_leader() {
    let cluster = probe::start(2, "");
    let follower = 3 - cluster.wait_for_fsm_leader("probe");
    let head =
        "POST /v1/fsms/probe/call/reached\r\nCoracle-Wait: 500s\r\nCoracle-Consistency: leader";
    let waiter = send(&cluster, follower, head, "{\"total\":1}");
    until_watchers(&cluster, follower, 1);
    call(&cluster, "add", json!({"n": 1}));
    assert_eq!(Answer::read(waiter).body, 1);
}

#[test]
fn waiters_learn_that_their_fsm_was_removed() {
    let cluster = probe::start(2, "");
    let mut waiters = Vec::new();
    for node in cluster.ids() {
        for method in ["wait_for", "reached"] {
            let head = format!("POST /v1/fsms/probe/call/{method}\r\nCoracle-Wait: 500s");
            waiters.push(send(&cluster, node, &head, r#"{"total":5}"#));
        }
        until_watchers(&cluster, node, 2);
    }
    cluster.coracle_ok(&["fsm", "remove", "probe"]);
    for answer in waiters.into_iter().map(Answer::read) {
        assert_eq!(answer.code().0, 404, "{}", answer.body);
    }
}
