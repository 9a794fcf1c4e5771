//! Helpers for the tests of methods, timers, watches and waits: an fsm of the `probe` plugin, and raw HTTP.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use coracle_client::{Called, ClientError, Fsm, FsmEvent, QueryOptions, Watch, WatchFrom};
use coracle_it::{Cluster, TOKEN, eventually};
use serde_json::Value;

/// How long a busy machine may take to bring an event or an answer.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with the fsm `probe`.
pub(crate) fn start(nodes: u64, settings: &str) -> Cluster {
    let cluster = Cluster::start_with(nodes, settings);
    cluster.create_fsm("probe", "probe", &[]);
    cluster
}

/// Creates an fsm of the plugin [`parrot`](coracle_hostile::parrot), and returns the path of that.
pub(crate) fn create_parrot(cluster: &Cluster, name: &str, schema: &str) -> String {
    let file = cluster.folder().join(format!("{name}.wasm"));
    let plugin = coracle_hostile::component(&coracle_hostile::parrot(schema));
    std::fs::write(&file, plugin).unwrap();
    let file = file.display().to_string();
    cluster.coracle_ok(&["fsm", "create", name, &file]);
    file
}

/// Returns a handle to the fsm `probe` that uses all nodes.
pub(crate) fn probe(cluster: &Cluster) -> Fsm {
    cluster.client().fsm("probe")
}

pub(crate) fn try_call(
    cluster: &Cluster,
    method: &str,
    arguments: Value,
) -> Result<Called<Value>, ClientError> {
    cluster.run(probe(cluster).command(method, arguments))
}

pub(crate) fn call(cluster: &Cluster, method: &str, arguments: Value) -> Value {
    try_call(cluster, method, arguments).unwrap().value
}

/// What the query `state` answers.
pub(crate) fn state(cluster: &Cluster) -> Called<Value> {
    eventually("the state", || {
        let state = cluster.run(probe(cluster).query("state", (), QueryOptions::default()));
        state.map_err(|error| error.to_string())
    })
}

/// Waits until a member of the state has this value.
pub(crate) fn until(cluster: &Cluster, member: &str, wanted: &Value) {
    eventually(&format!("{member} to be {wanted}"), || {
        let state = state(cluster).value;
        (state[member] == *wanted)
            .then_some(())
            .ok_or(state.to_string())
    });
}

/// Watches one topic, or all of them if `topic` is empty.
pub(crate) fn watch(cluster: &Cluster, nodes: &[u64], topic: &str, from: WatchFrom) -> Watch {
    let fsm = cluster.client_of(nodes).fsm("probe");
    let topics = Vec::from_iter(Some(topic).filter(|topic| !topic.is_empty()));
    cluster.run(fsm.watch(&topics, from)).unwrap()
}

pub(crate) fn try_next(cluster: &Cluster, watch: &mut Watch) -> Result<FsmEvent, ClientError> {
    let next = cluster.run(async { tokio::time::timeout(ANSWER_TIMEOUT, watch.next()).await });
    next.expect("an event or an error")
}

pub(crate) fn next(cluster: &Cluster, watch: &mut Watch) -> FsmEvent {
    try_next(cluster, watch).unwrap()
}

/// Sends a request with the admin's token. `head`: its first line without the version, and further headers.
pub(crate) fn send(cluster: &Cluster, node: u64, head: &str, body: &str) -> TcpStream {
    let address = cluster.http(node).trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
    let (line, headers) = head.split_at(head.find("\r\n").unwrap_or(head.len()));
    let request = format!(
        "{line} HTTP/1.1{headers}\r\nHost: {address}\r\nConnection: close\r\n\
         Authorization: Bearer {TOKEN}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

/// An answer over HTTP.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: Value,
}

impl Answer {
    pub(crate) fn read(mut stream: TcpStream) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Self {
            status: head[9..12].parse().unwrap(),
            head: head.to_owned(),
            body: serde_json::from_str(body).unwrap_or_default(),
        }
    }

    /// The status, and the exact code of the problem.
    pub(crate) fn code(&self) -> (u16, &str) {
        let kind = self.body["type"].as_str().unwrap_or_default();
        (self.status, kind.rsplit(':').next().unwrap())
    }
}

pub(crate) fn http(cluster: &Cluster, node: u64, head: &str, body: &str) -> Answer {
    Answer::read(send(cluster, node, head, body))
}

/// The value of a series among the metrics of a node.
pub(crate) fn metric(cluster: &Cluster, node: u64, series: &str) -> f64 {
    let text = cluster.run(cluster.client_of(&[node]).metrics()).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(series));
    line.unwrap().trim().parse().unwrap()
}

/// Waits until a node has `count` watchers and waiters.
pub(crate) fn until_watchers(cluster: &Cluster, node: u64, count: u32) {
    eventually("the watchers", || {
        match metric(cluster, node, "coracle_watchers ") {
            now if now == f64::from(count) => Ok(()),
            now => Err(format!("there are {now}, not {count}")),
        }
    });
}
