//! Tests that a well-behaved client is served next to thousands of misbehaving clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use coracle_client::{ClientError, QueryOptions};
use coracle_it::{Cluster, eventually};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

/// More connections than a node takes.
const MANY: usize = 2100;

/// The authorization header, without which requests would be rejected early.
const KNOWN: &str =
    "Host: 127.0.0.1\r\nAuthorization: Bearer cra100112233445566778899aabbccddeeff\r\n";

/// Bytes of the value that is asked for and of the largest command.
const LARGE: usize = 15 << 20;

/// The number of rounds in which the well-behaved client must be served.
const ROUNDS: usize = 8;

/// Time for a probe, as supervisors give it.
const PROBE: Duration = Duration::from_secs(10);

/// How much more memory a node may take because of its clients, whatever they do.
const MOST_BYTES: u64 = 1 << 30;

/// The additional memory that a node may retain after the clients disconnect.
const LEFT_BYTES: u64 = 256 << 20;

/// What a misbehaving client does after sending its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Then {
    /// Keeps the connection open without reading or writing.
    Stays,
    /// Reads what comes, and begins again when nothing more does.
    Reads,
    /// Hangs up and begins again.
    Leaves,
}

/// A description, the number of connections, the bytes sent on each, and the follow-up behaviour.
type Idea = (&'static str, usize, Vec<u8>, Then);

fn ideas() -> Vec<Idea> {
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\n{KNOWN}\r\n").into_bytes();
    let last = |path: &str| {
        let head = format!("GET {path} HTTP/1.1\r\n{KNOWN}Connection: close\r\n\r\n");
        head.into_bytes()
    };
    // Builds a request whose body lacks its last `missing` bytes.
    let send = |line: &str, body: &[u8], length: usize, missing: usize| {
        let head = format!("{line} HTTP/1.1\r\n{KNOWN}Content-Length: {length}\r\n\r\n");
        let mut said = head.into_bytes();
        said.extend_from_slice(body);
        said.resize(said.len() - body.len() + length - missing, b'x');
        said
    };
    let apply = "POST /v1/fsms/kv/apply";
    let large = "POST /v1/fsms/large/query";
    let never = "POST /v1/fsms/spins/query HTTP/1.1\r\nCoracle-Timeout: 10m\r\nCoracle-Min-Index: 999999999\r\nX:";
    let plugin = format!("PUT /v1/plugins/{}", "0".repeat(64));
    let image = format!("PUT /v1/images/{}/0", "0".repeat(64));
    let settings = br#"{"set":{"snapshot.entries":7}}"#;
    let half_head = b"GET /livez HTTP/1.1\r\nHo".to_vec();
    let long_head = [&half_head[..], &[b'o'; 60 << 10]].concat();
    let download = get("/v1/fsms/large/snapshots/latest");
    vec![
        ("say nothing", MANY, Vec::new(), Then::Stays),
        ("send half a head", MANY, half_head, Then::Stays),
        ("send a head without end", MANY, long_head, Then::Stays),
        ("come and go", 200, Vec::new(), Then::Leaves),
        (
            "keep back the end of a command",
            MANY,
            send(apply, b"put a", 9, 1),
            Then::Stays,
        ),
        (
            "keep back the end of a large command",
            500,
            send(apply, b"put a ", LARGE, 1),
            Then::Stays,
        ),
        (
            "keep back the end of a plugin",
            60,
            send(&plugin, b"", 30 << 20, 1),
            Then::Stays,
        ),
        (
            "keep back the end of a part of an image",
            400,
            send(&image, b"", 4 << 20, 1),
            Then::Stays,
        ),
        (
            "never read a large answer",
            500,
            send(large, b"get it", 6, 0),
            Then::Stays,
        ),
        ("never read a snapshot", MANY, download, Then::Stays),
        (
            "fetch a snapshot again and again",
            100,
            last("/v1/fsms/large/snapshots/latest"),
            Then::Reads,
        ),
        (
            "ask a thousand times and read nothing",
            MANY,
            get("/v1/status").repeat(1000),
            Then::Stays,
        ),
        (
            "follow what happens and never read it",
            MANY,
            get("/v1/events"),
            Then::Stays,
        ),
        ("follow what happens", MANY, get("/v1/events"), Then::Reads),
        (
            "wait for an answer that never comes",
            MANY,
            send(never, b"ok", 2, 0),
            Then::Stays,
        ),
        (
            "ask much of one that is busy, and leave",
            50,
            send("POST /v1/fsms/spins/query", b"", 1 << 20, 0),
            Then::Leaves,
        ),
        (
            "read the metrics all the time",
            200,
            last("/metrics"),
            Then::Reads,
        ),
        (
            "change settings all the time",
            200,
            send("PATCH /v1/config", settings, settings.len(), 0),
            Then::Leaves,
        ),
    ]
}

/// Many connections that all send the same bytes.
struct Crowd {
    runtime: Runtime,
    /// How often one of them has connected.
    came: Arc<AtomicUsize>,
}

impl Crowd {
    fn gather(address: &str, connections: usize, says: Vec<u8>, then: Then) -> Self {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build();
        let crowd = Self {
            runtime: runtime.expect("a runtime"),
            came: Arc::default(),
        };
        let says: Arc<[u8]> = says.into();
        for _ in 0..connections {
            let (address, says) = (address.to_owned(), Arc::clone(&says));
            let came = Arc::clone(&crowd.came);
            crowd.runtime.spawn(async move {
                while let Ok(stream) = TcpStream::connect(&address).await {
                    came.fetch_add(1, Ordering::Relaxed);
                    talk(stream, &says, then).await;
                }
            });
        }
        eventually("all to connect", || {
            match crowd.came.load(Ordering::Relaxed) {
                came if came >= connections => Ok(()),
                came => Err(format!("{came} of {connections} have")),
            }
        });
        crowd
    }

    fn leave(self) {
        self.runtime.shutdown_background();
    }
}

async fn talk(mut stream: TcpStream, says: &[u8], then: Then) {
    let said = stream.write_all(says).await;
    match then {
        Then::Stays => std::future::pending().await,
        Then::Reads if said.is_ok() => {
            let mut buffer = vec![0; 64 << 10];
            while stream.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
        }
        Then::Reads | Then::Leaves => {}
    }
}

/// Retries until a connection succeeds. The flood sometimes fills the kernel's accept queue, which drops any new
/// connection. The kernel retries after one second, and a client gives up after two.
fn reach<T>(
    cluster: &Cluster,
    ask: impl AsyncFn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let began = Instant::now();
    loop {
        match cluster.run(ask()) {
            Err(ClientError::Unreachable { .. }) if began.elapsed() < PROBE => {}
            answer => return answer,
        }
    }
}

/// Checks that a well-behaved client is served on new connections.
fn is_served(cluster: &Cluster, round: usize) -> Result<(), String> {
    let client = cluster.client();
    let value = format!("{round}");
    let answered = reach(cluster, async || {
        client.status().await?;
        client.apply("kv", format!("put k {value}").into()).await?;
        let options = QueryOptions::default();
        client.query("kv", "get k".into(), options).await
    });
    let read = answered.map_err(|error| error.to_string())?.reply;
    match read == value.as_bytes() {
        true => is_live(cluster),
        false => Err(format!("{read:?} and not {value}")),
    }
}

fn address(cluster: &Cluster) -> &str {
    cluster.http(1).trim_start_matches("http://")
}

fn is_live(cluster: &Cluster) -> Result<(), String> {
    let asked = async {
        let mut stream = TcpStream::connect(address(cluster)).await?;
        let request = "GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok::<_, std::io::Error>(answer)
    };
    match cluster.run(async { tokio::time::timeout(PROBE, asked).await }) {
        Ok(Ok(answer)) if answer.starts_with("HTTP/1.1 200") => Ok(()),
        answer => Err(format!("a probe was answered with {answer:?}")),
    }
}

/// Memory of the node's process.
fn memory(cluster: &Cluster) -> Result<u64, String> {
    let metrics = reach(cluster, async || cluster.client().metrics().await);
    let metrics = metrics.map_err(|error| error.to_string())?;
    let mut lines = metrics.lines();
    let bytes = lines.find_map(|line| line.strip_prefix("coracle_process_resident_memory_bytes "));
    bytes
        .and_then(|bytes| bytes.parse().ok())
        .ok_or_else(|| "no such metric".into())
}

#[test]
fn a_crowd_that_misbehaves_keeps_nobody_out_and_takes_no_more_memory_than_it_may() {
    let cluster = Cluster::start_with(1, "\n[limits]\ncommand_bytes = 16_000_000\n");
    let limit = |name: &str| format!("{name}=16000000");
    let plugin = |name: &str| coracle_it::plugin(name).display().to_string();
    let (kv, hostile) = (plugin("kv"), plugin("hostile"));
    cluster.coracle_ok(&["fsm", "create", "kv", &kv]);
    let (commands, replies) = (limit("command_bytes"), limit("reply_bytes"));
    let groups = limit("group_reply_bytes");
    let large = [
        "fsm", "create", "large", &kv, "--limit", &commands, "--limit", &replies, "--limit",
        &groups,
    ];
    cluster.coracle_ok(&large);
    cluster.coracle_ok(&[
        "fsm",
        "create",
        "spins",
        &hostile,
        "--config",
        "query-spin=true",
    ]);
    let put = [&b"put it "[..], &vec![b'x'; LARGE]].concat();
    let put = cluster.run(cluster.client().apply("large", put.into()));
    put.expect("it is stored");
    cluster.coracle_ok(&["snapshot", "take", "large"]);

    let mut wrong = Vec::new();
    for (tries, connections, says, then) in ideas() {
        let before = memory(&cluster).expect("a quiet node");
        let crowd = Crowd::gather(address(&cluster), connections, says, then);
        let mut most = before;
        for round in 0..ROUNDS {
            match is_served(&cluster, round).and_then(|()| memory(&cluster)) {
                Ok(bytes) => most = most.max(bytes),
                Err(reason) => wrong.push(format!("{tries}: {reason}")),
            }
        }
        if most > before + MOST_BYTES {
            wrong.push(format!("{tries}: {} MiB more", (most - before) >> 20));
        }
        crowd.leave();
        eventually("the memory to come back", || match memory(&cluster)? {
            left if left <= before + LEFT_BYTES => Ok(()),
            left => Err(format!("{tries}: {} MiB are left", (left - before) >> 20)),
        });
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
