//! Tests that watchers receive events without gaps or duplicates, or else an error.

use coracle_client::{Client, Code, FsmState, WatchFrom};
use coracle_it::{Cluster, eventually};
use serde_json::{Value, json};

use crate::access::id_of;
use crate::probe::{self, call, http, next, send, state, try_next, until_watchers, watch};

fn add(cluster: &Cluster) -> Value {
    call(cluster, "add", json!({"n": 1}))
}

#[test]
fn a_watcher_goes_on_from_a_query_and_through_the_loss_of_each_node() {
    let mut cluster = probe::start(3, "");
    add(&cluster);
    let seen = state(&cluster);
    add(&cluster);
    let mut totals = watch(&cluster, &[1, 2, 3], "total", WatchFrom::Index(seen.index));
    assert_eq!(next(&cluster, &mut totals).data, 2);
    for node in cluster.ids() {
        let before = add(&cluster);
        cluster.kill(node);
        let after = add(&cluster);
        assert_eq!(next(&cluster, &mut totals).data, before);
        assert_eq!(next(&cluster, &mut totals).data, after);
        cluster.start_node(node);
        cluster.converged_chain("probe");
    }

    let WatchFrom::Cursor(cursor) = totals.position() else {
        panic!("it has heard events");
    };
    add(&cluster);
    let words = ["watch", "probe", "total", "--after", cursor, "--count", "1"];
    let line = cluster.coracle_ok(&words);
    assert!(line.ends_with(" total 9\n"), "{line}");
}

#[test]
fn a_topic_selects_longer_ones_only_after_a_slash_or_as_a_prefix() {
    let cluster = probe::start(1, "");
    let index = state(&cluster).index.to_string();
    for key in ["user-17", "user-1", "user-1.old", "user-1/mail"] {
        call(&cluster, "put", json!({"key": key, "value": "x"}));
    }
    add(&cluster);
    for (selectors, keys) in [
        (&["key/user-1"][..], "user-1 user-1/mail"),
        (&["key/user-1."], "user-1.old"),
        (
            &["--prefix", "key/user-1"],
            "user-17 user-1 user-1.old user-1/mail",
        ),
    ] {
        let count = (keys.split(' ').count() + 1).to_string();
        let words = [
            "watch", "probe", "--index", &index, "--count", &count, "total",
        ];
        let lines = cluster.coracle_ok(&[&words, selectors].concat());
        let topics = lines
            .lines()
            .filter_map(|line| line.split_whitespace().nth(1));
        let topics = Vec::from_iter(topics).join(" ").replace("key/", "");
        assert_eq!(topics, format!("{keys} total"));
    }
}

#[test]
fn a_node_without_a_replica_serves_calls_watchers_and_waiters() {
    let cluster = probe::start(2, "");
    cluster.coracle_ok(&["fsm", "place", "probe", "--node", "n1"]);
    eventually("the fsm to leave node 2", || {
        match cluster.fsm_status(2, "probe")?.state {
            FsmState::Elsewhere => Ok(()),
            state => Err(state.to_string()),
        }
    });
    let mut totals = watch(&cluster, &[2], "total", WatchFrom::Now);
    let head = "POST /v1/fsms/probe/call/wait_for\r\nCoracle-Wait: 50s";
    let waiter = send(&cluster, 2, head, "{\"total\":3}");
    until_watchers(&cluster, 2, 2);
    assert_eq!(
        http(&cluster, 2, "POST /v1/fsms/probe/call/add", "{\"n\":3}").body,
        3
    );
    assert_eq!(next(&cluster, &mut totals).data, 3);
    assert_eq!(probe::Answer::read(waiter).body, 3);
}

#[test]
fn a_watcher_is_told_when_events_are_gone_or_the_state_was_replaced() {
    let cluster = probe::start(1, "");
    cluster.coracle_ok(&["fsm", "limits", "probe", "event_bytes=2000"]);
    let early = state(&cluster).index;
    call(
        &cluster,
        "emit",
        json!({"topic": "noise", "data": 1, "times": 100}),
    );
    let late = http(
        &cluster,
        1,
        &format!("GET /v1/fsms/probe/watch?index={early}"),
        "",
    );
    assert_eq!(late.code(), (409, "compacted"));

    let saved = cluster.folder().join("saved");
    let saved = saved.to_str().unwrap();
    cluster.coracle_ok(&["snapshot", "save", "probe", saved]);
    let mut totals = watch(&cluster, &[1], "total", WatchFrom::Now);
    add(&cluster);
    assert_eq!(next(&cluster, &mut totals).data, 1);
    cluster.coracle_ok(&["snapshot", "restore", "probe", saved]);
    let error = try_next(&cluster, &mut totals).unwrap_err();
    assert_eq!(error.exact_code(), Some("reset"), "{error}");

    let mut totals = watch(
        &cluster,
        &[1],
        "total",
        WatchFrom::Index(state(&cluster).index),
    );
    add(&cluster);
    assert_eq!(next(&cluster, &mut totals).data, 1);

    cluster.coracle_ok(&["fsm", "remove", "probe"]);
    let error = try_next(&cluster, &mut totals).unwrap_err();
    assert_eq!(error.code(), Some(Code::NotFound), "{error}");
}

#[test]
fn a_stream_ends_when_its_token_is_revoked_and_is_only_for_who_may_read() {
    let cluster = probe::start(1, "");
    cluster.create_fsm("other", "probe", &[]);
    let create = [
        "token", "create", "access", "ann", "--role", "read", "--fsm", "probe",
    ];
    let token = cluster.coracle_ok(&create);
    let client = Client::builder(vec![cluster.http(1).parse().unwrap()]);
    let client = client.token(token.trim()).build().unwrap();
    let open = |fsm| cluster.run(client.fsm(fsm).watch(&["total"], WatchFrom::Now));
    assert_eq!(open("other").unwrap_err().code(), Some(Code::Forbidden));

    let mut totals = open("probe").unwrap();
    cluster.coracle_ok(&["token", "revoke", &id_of(&cluster, "ann")]);
    let error = try_next(&cluster, &mut totals).unwrap_err();
    assert_eq!(error.code(), Some(Code::Unauthorized), "{error}");
    until_watchers(&cluster, 1, 0);
}

#[test]
fn a_node_with_watchers_and_waiters_stops_when_it_is_asked_to() {
    let mut cluster = probe::start(1, "");
    let _watcher = send(&cluster, 1, "GET /v1/fsms/probe/watch", "");
    let head = "POST /v1/fsms/probe/call/wait_for\r\nCoracle-Wait: 500s";
    let waiter = send(&cluster, 1, head, "{\"total\":3}");
    until_watchers(&cluster, 1, 2);
    assert!(cluster.stop(1).success());
    let answer = probe::Answer::read(waiter);
    assert_eq!(
        (answer.status, &answer.body["retryable"]),
        (503, &json!(true))
    );
}
