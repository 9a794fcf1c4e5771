//! Tests that invalid requests get a descriptive error and do not affect the node.

use std::io::{Read, Write};
use std::net::TcpStream;

use coracle_it::{Cluster, TOKEN};

/// A raw HTTP exchange: status line and body.
fn http(cluster: &Cluster, id: u64, head: &str, body: &[u8]) -> (u16, String) {
    let address = cluster.http(id).trim_start_matches("http://").to_owned();
    let mut stream = TcpStream::connect(&address).unwrap();
    let request = format!(
        "{head}\r\nHost: {address}\r\nConnection: close\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    // A server that refuses early may not read the whole body.
    let _ = stream.write_all(body);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let status = answer
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok())
        .unwrap_or(0);
    (status, answer)
}

#[test]
fn bad_requests_are_refused_by_name_and_the_node_goes_on() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let zeros = "0".repeat(64);
    let cases: [(&str, &[u8], u16, &str); 10] = [
        ("POST /v1/fsms/none/apply HTTP/1.1", b"put a 1", 404, "none"),
        ("POST /v1/fsms/NO!/apply HTTP/1.1", b"put a 1", 400, "NO!"),
        ("GET /v1/nothing HTTP/1.1", b"", 404, "/v1/nothing"),
        ("DELETE /v1/status HTTP/1.1", b"", 405, "DELETE"),
        ("PUT /v1/fsms/x HTTP/1.1", b"{\"plugin\":", 400, "json"),
        ("PUT /v1/plugins/xyz HTTP/1.1", b"abc", 400, "xyz"),
        (
            &format!("PUT /v1/plugins/{zeros} HTTP/1.1"),
            b"abc",
            400,
            "sha",
        ),
        ("POST /v1/fsms/kv/apply HTTP/1.1", b"fly me", 422, "refused"),
        (
            "POST /v1/fsms/kv/query HTTP/1.1",
            b"get missing",
            422,
            "refused",
        ),
        (
            "POST /v1/fsms/kv/query HTTP/1.1\r\nCoracle-Consistency: maybe",
            b"get a",
            400,
            "maybe",
        ),
    ];

    for (head, body, status, word) in cases {
        let (got, answer) = http(&cluster, 1, head, body);
        assert_eq!(got, status, "{head}: {answer}");
        assert!(
            answer.to_lowercase().contains(&word.to_lowercase()),
            "{head}: {answer}"
        );
    }

    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
}

#[test]
fn a_node_says_what_it_runs() {
    let cluster = Cluster::start(1);
    let (status, answer) = http(&cluster, 1, "GET /v1/version HTTP/1.1", b"");
    assert_eq!(status, 200, "{answer}");
    let release = format!(r#""node":1,"version":"{}""#, env!("CARGO_PKG_VERSION"));
    assert!(answer.contains(&release), "{answer}");
}

#[test]
fn an_oversized_command_is_refused_and_nothing_is_lost() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
    let mut body = b"put big ".to_vec();
    body.resize(40 << 20, b'x');

    let (status, answer) = http(&cluster, 1, "POST /v1/fsms/kv/apply HTTP/1.1", &body);

    assert_eq!(status, 413, "{}", &answer[..answer.len().min(400)]);
    assert_eq!(
        cluster.coracle_ok(&["query", "kv", "get", "a"]).trim_end(),
        "1"
    );
}

#[test]
fn what_is_no_plugin_is_refused_with_the_reason() {
    let cluster = Cluster::start(1);
    let folder = cluster.folder();
    let text = folder.join("text.wasm");
    std::fs::write(&text, "this is not wasm").unwrap();
    let module = folder.join("module.wasm");
    std::fs::write(&module, b"\0asm\x01\0\0\0").unwrap();

    for (file, word) in [(&text, "wasm"), (&module, "module")] {
        let output = cluster.coracle(&["fsm", "create", "x", file.to_str().unwrap()]);
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success());
        assert!(message.contains(word), "{message}");
    }
}

#[test]
fn a_plugin_that_traps_when_it_is_described_is_refused() {
    let cluster = Cluster::start(1);
    let plugin = coracle_it::plugin("hostile-describe-trap");

    let output = cluster.coracle(&["plugin", "add", plugin.to_str().unwrap()]);

    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success());
    assert!(message.contains("describe"), "{message}");
}

#[test]
fn garbage_on_the_quic_port_does_no_harm() {
    let cluster = Cluster::start(1);
    let http_port: u16 = cluster.http(1).rsplit(':').next().unwrap().parse().unwrap();
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();

    for length in [0_usize, 1, 20, 1200, 1400] {
        let garbage: Vec<u8> = (0..length).map(|i| (i * 37) as u8).collect();
        socket
            .send_to(&garbage, ("127.0.0.1", http_port - 1))
            .unwrap();
    }

    cluster.create_fsm("kv", "kv", &[]);
    cluster.coracle_ok(&["apply", "kv", "put", "a", "1"]);
}

#[test]
fn a_download_is_resumed_only_if_the_snapshot_is_the_same() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let get = |headers: &str| {
        let head = format!("GET /v1/fsms/kv/snapshots/latest HTTP/1.1{headers}");
        http(&cluster, 1, &head, b"")
    };
    let [old, new] = ["1", "2"].map(|value| {
        cluster.coracle_ok(&["apply", "kv", "put", "a", value]);
        cluster.coracle_ok(&["snapshot", "take", "kv"]);
        let answer = get("").1;
        let etag = answer.lines().find_map(|line| line.strip_prefix("etag: "));
        etag.unwrap().to_owned()
    });
    for (headers, status) in [
        (format!("\r\nRange: bytes=9-\r\nIf-Range: {new}"), 206),
        (format!("\r\nRange: bytes=9-\r\nIf-Range: {old}"), 200),
        (format!("\r\nIf-Match: {old}"), 412),
        (format!("\r\nIf-None-Match: {new}"), 304),
    ] {
        assert_eq!(get(&headers).0, status, "{headers}");
    }
    let (status, answer) = get("\r\nRange: bytes=999999999-");
    assert!(
        status == 416 && answer.contains("content-range: bytes */"),
        "{answer}"
    );
}

#[test]
fn an_answer_arrives_however_the_client_sends() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    // This client reads only after sending everything and closing its write side.
    let ask = |head: &str, body: &[u8]| {
        let mut stream = TcpStream::connect(cluster.addresses(1).1).unwrap();
        let length = body.len();
        write!(stream, "{head}\r\nHost: localhost\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {length}\r\n\r\n").unwrap();
        stream.write_all(body).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    };
    let apply = "POST /v1/fsms/kv/apply HTTP/1.1";
    assert!(ask(&format!("{apply}\r\nIdempotency-Key: k1"), b"put a 1").ends_with("ok"));
    let again = ask(&format!("{apply}\r\nIdempotency-Key: \"k1\""), b"put a 1");
    assert!(again.contains("idempotency-replayed: true"), "{again}");
    for (head, status) in [
        ("POST /v1/nothing HTTP/1.1", "404"),
        ("POST /v1/status HTTP/1.1", "405"),
        ("POST /v1/fsms/kv/query HTTP/1.1\r\nOrigin: null", "403"),
        (&format!("{apply}\r\nOrigin: null"), "403"),
    ] {
        assert_eq!(&ask(head, &vec![b'x'; 12 << 20])[9..12], status, "{head}");
    }
}

#[test]
fn what_has_no_entity_tag_matches_none_and_is_left_alone() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let ask = |line: &str, tag: &str, body: &[u8]| {
        let head = format!("{line} HTTP/1.1\r\nIf-Match: {tag}");
        http(&cluster, 1, &head, body).0
    };
    assert_eq!(ask("POST /v1/fsms/kv/apply", "*", b"put a 1"), 200);
    assert_eq!(ask("POST /v1/fsms/kv/apply", "\"x\"", b"put a 2"), 412);
    assert_eq!(ask("DELETE /v1/fsms/kv", "\"x\"", b""), 412);
    assert_eq!(cluster.coracle_ok(&["query", "kv", "get", "a"]).trim(), "1");
}

#[test]
fn a_client_that_hangs_up_keeps_no_slot_for_all_of_its_timeout() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let address = cluster.http(1).trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!(
        "POST /v1/fsms/kv/query HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {TOKEN}\r\n\
         Coracle-Timeout: 10m\r\nCoracle-Min-Index: 999999999\r\nContent-Length: 5\r\n\r\nget a"
    );
    stream.write_all(request.as_bytes()).unwrap();
    // The request for the metrics is one of them.
    let in_progress = |count: u64| {
        let line = format!("\ncoracle_http_inflight {count}\n");
        coracle_it::eventually(&line, || {
            let metrics = cluster.run(cluster.client().metrics()).unwrap();
            metrics
                .contains(&line)
                .then_some(())
                .ok_or_else(String::new)
        });
    };
    in_progress(2);
    drop(stream);
    in_progress(1);
}
