//! Tests the event stream of a node.

use std::collections::BTreeSet;

use coracle_client::{EventFilter, EventKind, EventStream, Happening};
use coracle_it::{Cluster, eventually};

fn follow(cluster: &Cluster, kinds: &[EventKind], from: Option<u64>) -> EventStream {
    let filter = EventFilter {
        kinds: kinds.iter().copied().collect::<BTreeSet<_>>(),
        fsm: Some("kv".into()),
    };
    let client = cluster.client_of(&[1]);
    cluster.run(client.events(&filter, from)).unwrap()
}

fn next(cluster: &Cluster, stream: &mut EventStream) -> (u64, Happening) {
    let event = cluster.run(stream.next()).unwrap().unwrap();
    assert_eq!(event.fsm.as_deref(), Some("kv"));
    (event.id, event.what)
}

#[test]
fn the_life_of_an_fsm_is_told_in_order_and_followed_again_after_a_break() {
    let cluster = Cluster::start(1);
    let mut stream = follow(&cluster, &[EventKind::Fsm, EventKind::Snapshot], None);
    cluster.create_fsm("kv", "kv", &[]);
    let mut started = false;
    let mut last = 0;
    while !started {
        let (id, what) = next(&cluster, &mut stream);
        started = matches!(what, Happening::FsmStarted { .. });
        last = id;
    }
    drop(stream);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.coracle_ok(&["snapshot", "kv"]);

    let mut stream = follow(&cluster, &[EventKind::Snapshot], Some(last));
    let (_, what) = next(&cluster, &mut stream);
    assert!(matches!(what, Happening::SnapshotTaken { .. }), "{what:?}");
}

#[test]
fn a_new_leader_is_told_to_the_command_line_as_one_object_a_line() {
    let cluster = Cluster::start(1);
    let lines = cluster.coracle_ok(&[
        "events", "-o", "json", "--kinds", "leader", "--after", "1", "--count", "2",
    ]);

    let types: Vec<String> = lines
        .lines()
        .map(|line| {
            let event: serde_json::Value = serde_json::from_str(line).unwrap();
            event["type"].as_str().unwrap().to_owned()
        })
        .collect();
    // This node's event ids start far above 1, so the stream reports the earlier events as missed.
    assert_eq!(types, ["lagged", "leader_changed"]);
}

#[test]
fn an_admin_sees_the_audit_trail_among_the_events_and_what_comes_after_it() {
    let cluster = Cluster::start(1);
    let start = follow(&cluster, &[], None)
        .began_after()
        .unwrap()
        .to_string();
    cluster.coracle_ok(&["tenant", "create", "shop"]);
    cluster.coracle_ok(&["config", "set", "metrics.max_fsms", "7"]);
    let kinds = [
        "events",
        "--kinds",
        "audit,node",
        "--after",
        &start,
        "--count",
        "4",
    ];
    let text = cluster.coracle_ok(&kinds);
    assert!(
        text.contains("/v1/tenants/shop") && text.contains("config_changed"),
        "{text}"
    );
    for line in cluster
        .coracle_ok(&[&kinds[..], &["-o", "json"]].concat())
        .lines()
    {
        assert_eq!(line.matches("time_ms").count(), 1, "{line}");
    }
}

#[test]
fn a_stream_that_is_resumed_on_another_node_says_that_it_has_a_gap() {
    let cluster = Cluster::start(2);
    let follow = |id, from| {
        let client = cluster.client_of(&[id]);
        eventually("a stream", || {
            let stream = cluster.run(client.events(&EventFilter::default(), from));
            stream.map_err(|error| error.to_string())
        })
    };
    for (first, then) in [(1, 2), (2, 1)] {
        let mut resumed = follow(then, follow(first, None).began_after());
        let event = cluster.run(resumed.next()).unwrap().unwrap();
        assert_eq!(event.what, Happening::Lagged { missed: None });
    }
}
