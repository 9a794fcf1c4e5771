//! An upgrade or rollback does not begin after its client has been interrupted.

use std::io::{BufRead, BufReader, Read};
use std::net::{Shutdown, TcpListener};
use std::thread;

use coracle_client::{Client, DigestHex, Rollback, Way, header};
use coracle_it::Cluster;
use serde_json::json;

use crate::probe::send;

#[test]
fn only_a_request_that_asks_for_it_is_aborted_when_its_connection_closes() {
    let mut cluster = Cluster::start(2);
    cluster.create_fsm("kv", "kv", &[]);
    let plugin = cluster.run(cluster.client().get_fsm("kv")).unwrap().plugin;
    let body = json!({ "plugin": plugin }).to_string();
    // Without a quorum, the upgrade waits until its timeout.
    cluster.kill(2);
    let response = |extra: &str| {
        let head = format!("POST /v1/fsms/kv/upgrade\r\nCoracle-Timeout: 3s{extra}");
        let mut stream = send(&cluster, 1, &head, &body);
        stream.shutdown(Shutdown::Write).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    };

    assert_eq!(response("\r\nCoracle-Abort-On-Close: true"), "");
    assert!(response("").starts_with("HTTP/1.1 50"));
}

/// Returns the head of the first request that `act` sends.
fn head_of(act: impl AsyncFnOnce(Client)) -> Vec<String> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let server = thread::spawn(move || {
        let lines = BufReader::new(listener.accept().unwrap().0).lines();
        Vec::from_iter(lines.map(Result::unwrap).take_while(|it| !it.is_empty()))
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let builder = Client::builder(vec![endpoint.parse().unwrap()]).retries(false);
    runtime.block_on(async { act(builder.build().unwrap()).await });
    server.join().unwrap()
}

#[test]
fn the_client_asks_for_an_abort_of_upgrades_and_rollbacks() {
    let upgrade = head_of(async |client| {
        client.upgrade("kv", DigestHex([0; 32])).await.unwrap_err();
    });
    let rollback = head_of(async |client| {
        let rollback = Rollback::new(Way::Replay, true);
        client.roll_back("kv", &rollback).await.unwrap_err();
    });

    for head in [upgrade, rollback] {
        let wanted = format!("{}: true", header::ABORT_ON_CLOSE);
        assert!(head.contains(&wanted), "{head:?}");
    }
}
