//! Who is served when there are more clients than connections.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::super::HttpLimits;
use super::fake::SNAPSHOT_BYTES;
use super::{ADMIN, Server};

const CONNECTIONS: usize = 8;

/// More than what is under way between the node and a client that does not read.
const STEP_BYTES: usize = 2 << 20;

async fn start() -> Server {
    let limits = HttpLimits {
        requests: 2,
        connections: CONNECTIONS,
        ..HttpLimits::default()
    };
    Server::start(limits).await
}

async fn say(server: &Server, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.address).await.expect("connect");
    // The node may hang up at any time.
    let _ended = stream.write_all(text.as_bytes()).await;
    stream
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n{ADMIN}\r\n")
}

#[tokio::test]
async fn clients_that_say_nothing_or_send_slowly_keep_nobody_out() {
    let server = start().await;
    let mut silent = Vec::new();
    for head in [
        "",
        "GET /live",
        &get("/v1/fsms/kv/snapshots/latest"),
        &format!("POST /v1/fsms/kv/apply HTTP/1.1\r\n{ADMIN}Content-Length: 9\r\n\r\nput"),
    ] {
        for _ in 0..CONNECTIONS {
            silent.push(say(&server, head).await);
        }
    }
    for _ in 0..20 {
        assert_eq!(server.request("GET /livez", &[], "").await.status(), "200");
        let applied = server.request("POST /v1/fsms/kv/apply", &[], "x").await;
        assert_eq!(applied.status(), "200");
    }
}

#[tokio::test]
async fn a_client_that_takes_what_it_is_sent_stays_however_many_say_nothing() {
    let server = start().await;
    let mut download = say(&server, &get("/v1/fsms/kv/snapshots/latest")).await;
    let (mut silent, mut taken, mut part) = (Vec::new(), 0, vec![0; STEP_BYTES]);
    while taken < SNAPSHOT_BYTES {
        download.read_exact(&mut part).await.expect("it goes on");
        taken += part.len();
        for _ in 0..CONNECTIONS {
            silent.push(say(&server, "").await);
        }
        assert_eq!(server.request("GET /livez", &[], "").await.status(), "200");
    }
}

#[tokio::test]
async fn a_client_that_follows_the_events_stays_however_many_say_nothing() {
    let server = start().await;
    let mut follower = say(&server, &get("/v1/events")).await;
    let mut head = [0; 12];
    follower.read_exact(&mut head).await.expect("an answer");
    assert_eq!(&head, b"HTTP/1.1 200");
    let mut silent = Vec::new();
    for _ in 0..2 * CONNECTIONS {
        silent.push(say(&server, "").await);
    }
    server.service.events.close();
    let mut rest = String::new();
    let told = follower.read_to_string(&mut rest).await;
    told.expect("it is still there");
    assert!(rest.contains("goaway"), "{rest}");
}
