//! Clients that misbehave, beside one that means no harm.

use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use coracle_it::{Cluster, TOKEN};

use crate::runner;

/// More than the limit of requests in progress.
const REQUESTS: usize = 1500;

/// Sends a request, and returns the connection on which the response will arrive.
fn ask(cluster: &Cluster, fsm: &str, headers: &str) -> TcpStream {
    let address = cluster.http(1).trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("it listens");
    let request = format!(
        "POST /v1/fsms/{fsm}/query HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Authorization: Bearer {TOKEN}\r\n\
         Coracle-Consistency: stale\r\n{headers}Content-Length: 5\r\n\r\nget a"
    );
    stream.write_all(request.as_bytes()).expect("it is taken");
    stream
}

/// Sends a query for an index that will not be reached for a long time.
fn wait(cluster: &Cluster, fsm: &str) -> TcpStream {
    let future = "Coracle-Min-Index: 1000000000\r\nCoracle-Timeout: 60s\r\n";
    ask(cluster, fsm, future)
}

/// Returns the node's response to a request for another fsm.
fn neighbour_hears(cluster: &Cluster) -> String {
    let mut stream = ask(cluster, "kv", "");
    let patience = Some(Duration::from_secs(5));
    stream.set_read_timeout(patience).expect("a duration");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

/// The `number`th way to spell a name in a path.
fn spelled(name: &str, number: usize) -> String {
    let mut path = String::new();
    for (place, byte) in name.bytes().enumerate() {
        match number >> place & 1 {
            0 => path.push(byte.into()),
            _ => write!(path, "%{byte:02x}").expect("text"),
        }
    }
    path
}

#[test]
fn an_fsm_has_no_more_places_if_its_name_is_spelled_in_many_ways() {
    let _turn = runner::turn();
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    cluster.create_fsm("greedy-one", "kv", &[]);
    let waiting = (0..REQUESTS).map(|number| wait(&cluster, &spelled("greedy-one", number)));
    let _waiting: Vec<TcpStream> = waiting.collect();
    let answer = neighbour_hears(&cluster);
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[test]
fn many_fsms_leave_a_place_for_another_one() {
    let _turn = runner::turn();
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    let names: Vec<String> = (0..12).map(|number| format!("greedy-{number}")).collect();
    for name in &names {
        cluster.create_fsm(name, "kv", &[]);
    }
    // A request over the limit gets an error, and its connection is closed.
    let each = |name: &String| -> Vec<TcpStream> {
        (0..REQUESTS / 2).map(|_| wait(&cluster, name)).collect()
    };
    let _waiting: Vec<_> = names.iter().map(each).collect();
    let answer = neighbour_hears(&cluster);
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}
