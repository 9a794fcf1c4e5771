//! Tests that watchers cannot exhaust the connections needed by commands, probes and admins.

use std::net::TcpStream;

use coracle_it::{Cluster, TOKEN, eventually};

use super::stream::Stream;
use crate::backups::ok;
use crate::probe::{self, Answer, http, metric, send, until_watchers};

/// The requests that keep a connection open, with their bodies.
const LASTING: [(&str, &str); 4] = [
    ("GET /v1/fsms/probe/watch", ""),
    ("GET /v1/events", ""),
    (
        "POST /v1/fsms/probe/call/wait_for\r\nCoracle-Wait: 500s",
        r#"{"total":1000}"#,
    ),
    (
        "GET /v1/fsms/probe/wait?topic=never&index=2\r\nCoracle-Wait: 500s",
        "",
    ),
];

/// Returns the response status, if it has arrived.
fn status(stream: &TcpStream) -> Option<String> {
    let mut head = [0; 12];
    stream.set_nonblocking(true).unwrap();
    let count = stream.peek(&mut head);
    stream.set_nonblocking(false).unwrap();
    (count.ok()? == head.len()).then(|| String::from_utf8_lossy(&head[9..]).into_owned())
}

/// The number of refusals after which a node counts as full. A request in flight, such as this test's query of the
/// metrics, briefly reduces the capacity for lasting requests.
const MAX_REFUSALS: usize = 5;

/// Repeats a request until the node keeps rejecting it as `busy`. Returns the accepted connections.
fn fill(cluster: &Cluster, (head, body): (&str, &str), limit: usize) -> Vec<TcpStream> {
    let (mut kept, mut refusals) = (Vec::new(), 0);
    loop {
        let stream = send(cluster, 1, head, body);
        let is_let_in = eventually("a place or a refusal", || match status(&stream) {
            Some(status) => Ok(status == "200"),
            // An accepted waiter gets no response yet.
            None if metric(cluster, 1, "coracle_watchers ") > kept.len() as f64 => Ok(true),
            None => Err("it has neither".to_owned()),
        });
        if !is_let_in {
            assert_eq!(Answer::read(stream).code(), (503, "busy"), "{head}");
            refusals += 1;
            if refusals == MAX_REFUSALS {
                return kept;
            }
            continue;
        }
        kept.push(stream);
        assert!(kept.len() < limit, "{head} has taken all connections");
    }
}

fn others_get_in_with(limit: usize) {
    let cluster = probe::start(1, &format!("\n[limits]\nhttp_connections = {limit}\n"));
    for request in LASTING {
        let kept = fill(&cluster, request, limit);
        assert!(kept.len() >= limit / 2, "only {} are let in", kept.len());

        ok(&cluster, "call probe put key=a value=b");
        ok(&cluster, "call probe get key=a");
        ok(&cluster, "status");
        ok(&cluster, "token create access anna --role read");
        for line in ["GET /livez", "GET /readyz", "GET /metrics"] {
            assert_eq!(http(&cluster, 1, line, "").status, 200, "{line}");
        }

        drop(kept);
        until_watchers(&cluster, 1, 0);
        eventually("the streams of events to end", || {
            match metric(&cluster, 1, "coracle_event_subscribers ") {
                0.0 => Ok(()),
                left => Err(format!("{left} are left")),
            }
        });
    }
}

#[test]
fn further_watchers_get_busy_and_all_others_get_in() {
    others_get_in_with(32);
}

#[test]
fn others_get_in_with_very_few_connections_too() {
    others_get_in_with(4);
}

#[test]
fn probes_that_come_together_wait_for_the_connections_that_watchers_leave() {
    let cluster = probe::start(1, "\n[limits]\nhttp_connections = 4\n");
    let _watches = [(); 2].map(|()| Stream::open(&cluster, 1, TOKEN, LASTING[0].0));

    for _ in 0..20 {
        let probes = [(); 4].map(|()| send(&cluster, 1, "GET /livez", ""));
        assert_eq!(probes.map(|probe| Answer::read(probe).status), [200; 4]);
    }
}
