//! Any bytes on a connection to a node, read by the HTTP server itself.

use std::sync::Arc;

use coracle_fuzz::{Tape, damaged, peak_bytes};
use coracle_node::api::http::{HttpLimits, fuzzing};
use coracle_transport::Protocol;

use crate::http_service::Echo;

/// Bytes of one command, query or plugin here.
const BODY_BYTES: usize = 4 << 10;

/// Memory of one connection: a head of 64 KiB and how it is kept, bodies and the pipes.
const CONNECTION_BYTES: usize = 3 << 20;

/// Requests on one connection.
const MAX_REQUESTS: usize = 4;

/// Pieces in which they arrive.
const MAX_PIECES: usize = 4;

/// Bytes of all answers: of each a head and the body that was sent.
const MAX_SAID: usize = 256 << 10;

const REQUESTS: &[&str] = &[
    "POST /v1/fsms/kv/apply HTTP/1.1\r\nauthorization: Bearer a\r\nhost: n1\r\ncontent-length: 9\r\n\r\nput a one",
    "POST /v1/fsms/kv/apply HTTP/1.1\r\nauthorization: Bearer a\r\nhost: n1\r\nidempotency-key: k\r\ncoracle-timeout: 1s\r\ntransfer-encoding: chunked\r\n\r\n3\r\nput\r\n4;x=y\r\n a 1\r\n0\r\n\r\n",
    "POST /v1/fsms/kv/apply HTTP/1.1\r\nauthorization: Bearer a\r\ncontent-type: application/x-ndjson\r\ncoracle-session: 1-2-00000000000000000000000000000003\r\ncoracle-omitted: 5\r\ncontent-length: 5\r\n\r\na\n\nb\n",
    "POST /v1/fsms/kv/query HTTP/1.1\r\nauthorization: Bearer a\r\ncoracle-consistency: lease\r\ncontent-length: 5\r\n\r\nget a",
    "POST /v1/fsms/kv/call/add HTTP/1.1\r\nauthorization: Bearer a\r\ncoracle-wait: 0s\r\ncontent-length: 9\r\n\r\n{\"n\":[1]}",
    "GET /v1/fsms/kv/watch?topic=a%2F&topic=b&after=9-300-7-00000000000000ff HTTP/1.1\r\nauthorization: Bearer a\r\n\r\n",
    "GET /v1/fsms/kv/wait?topic=a&index=7 HTTP/1.1\r\nauthorization: Bearer a\r\ncoracle-wait: 1s\r\n\r\n",
    "PUT /v1/fsms/kv HTTP/1.1\r\nauthorization: Bearer a\r\nexpect: 100-continue\r\ncontent-length: 2\r\n\r\n{}",
    "GET /v1/events?kinds=leader-changed&from=7 HTTP/1.1\r\nauthorization: Bearer a\r\nlast-event-id: 3\r\n\r\n",
    "GET /v1/fsms/kv/snapshots/9 HTTP/1.1\r\nauthorization: Bearer a\r\nrange: bytes=5-9\r\nconnection: close\r\n\r\n",
    "PUT /v1/plugins/0707070707070707070707070707070707070707070707070707070707070707 HTTP/1.1\r\nauthorization: Bearer a\r\ncontent-length: 4294967295\r\n\r\nx",
    "POST /v1/members/3/promote HTTP/1.0\r\nconnection: keep-alive\r\ncontent-length: 0\r\n\r\n",
    "HEAD /livez HTTP/1.1\r\nauthorization: Bearer a\r\nupgrade: h2c\r\nconnection: upgrade\r\n\r\n",
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "DELETE /v1/fsms/%6b%76 HTTP/1.1\r\nauthorization: Bearer a\r\n\r\n",
    "GET /metrics HTTP/1.1\r\nauthorization: Bearer a\r\naccept-encoding: gzip\r\n\r\n",
];

/// Returns a request that exceeds one of the limits.
fn excess(tape: &mut Tape<'_>) -> Vec<u8> {
    let much = 1 << tape.below(18);
    match tape.byte() % 4 {
        0 => format!("GET /{} HTTP/1.1\r\n\r\n", "a".repeat(much)),
        1 => format!("GET /livez HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(much / 6)),
        2 => format!(
            "POST /v1/fsms/kv/apply HTTP/1.1\r\nauthorization: Bearer a\r\ncontent-length: {much}\r\n\r\n{}",
            "a".repeat(much)
        ),
        _ => format!(
            "POST /v1/fsms/kv/apply HTTP/1.1\r\nauthorization: Bearer a\r\ntransfer-encoding: chunked\r\n\r\n{}",
            "1\r\na\r\n".repeat(much / 6)
        ),
    }
    .into_bytes()
}

/// Returns a client's bytes, split at random offsets.
fn pieces(tape: &mut Tape<'_>) -> Vec<Vec<u8>> {
    let mut said = Vec::new();
    for _ in 0..1 + tape.below(MAX_REQUESTS) {
        let request = match tape.byte() {
            ..32 => tape.bytes(64).to_vec(),
            32..64 => excess(tape),
            _ => {
                let good = tape.pick(REQUESTS).as_bytes().to_vec();
                damaged(tape, good)
            }
        };
        said.extend(request);
    }
    let mut pieces = Vec::new();
    for _ in 1..MAX_PIECES {
        let rest = said.split_off(tape.below(said.len() + 1));
        pieces.push(std::mem::replace(&mut said, rest));
    }
    pieces.push(said);
    pieces
}

pub(crate) fn runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().build().expect("a runtime")
}

pub(crate) fn limits() -> HttpLimits {
    HttpLimits {
        command_bytes: BODY_BYTES,
        plugin_bytes: BODY_BYTES,
        ..HttpLimits::default()
    }
}

#[test]
fn connection() {
    let (runtime, limits) = (runtime(), limits());
    let answers = std::cell::Cell::new(0_u64);
    fuzz!(1_000, 300, |tape: &[u8]| {
        let pieces = pieces(&mut Tape::new(tape));

        let talk = fuzzing::converse(Arc::new(Echo), limits, (&pieces, Protocol::Http1), MAX_SAID);
        let (said, peak) = peak_bytes(|| runtime.block_on(talk));
        assert!(peak <= CONNECTION_BYTES, "{peak} bytes of memory");
        assert!(said.len() < MAX_SAID, "it goes on talking");
        assert!(
            said.is_empty() || said.starts_with(b"HTTP/1."),
            "an answer, or a closed connection"
        );
        answers.set(answers.get() + u64::from(!said.is_empty()));
    });
    assert!(answers.get() > 0, "some requests are answered");
}

/// The start of an HTTP/2 connection: the preface and an empty settings frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Headers of requests, in HPACK: `GET /livez`, and a command.
const HEADERS: &[&[u8]] = &[
    b"\x82\x86\x44\x06/livez",
    b"\x83\x86\x44\x12/v1/fsms/kv/apply\x40\x0dauthorization\x08Bearer a",
];

/// A frame of any kind, for one of a few streams.
fn frame(tape: &mut Tape<'_>) -> Vec<u8> {
    const HEADERS_FRAME: u8 = 1;
    const END_STREAM_AND_HEADERS: u8 = 5;
    let stream = 2 * tape.below(4) as u8 + tape.byte() % 8 / 7 + 1;
    let (kind, flags, payload) = match tape.byte() {
        ..160 => {
            let headers = tape.pick(HEADERS).to_vec();
            (
                HEADERS_FRAME,
                END_STREAM_AND_HEADERS,
                damaged(tape, headers),
            )
        }
        _ => (tape.byte() % 11, tape.byte(), tape.bytes(64).to_vec()),
    };
    let length = (payload.len() as u32).to_be_bytes();
    let head = [
        length[1], length[2], length[3], kind, flags, 0, 0, 0, stream,
    ];
    [&head[..], &payload].concat()
}

#[test]
fn http2() {
    let (runtime, limits) = (runtime(), limits());
    let answers = std::cell::Cell::new(0_u64);
    fuzz!(1_000, 300, |tape: &[u8]| {
        let mut tape = Tape::new(tape);
        let mut pieces = vec![PREFACE.to_vec()];
        pieces.extend((0..1 + tape.below(8)).map(|_| frame(&mut tape)));

        let talk = fuzzing::converse(Arc::new(Echo), limits, (&pieces, Protocol::Http2), MAX_SAID);
        let (said, peak) = peak_bytes(|| runtime.block_on(talk));
        assert!(peak <= CONNECTION_BYTES, "{peak} bytes of memory");
        assert!(said.len() < MAX_SAID, "it goes on talking");
        let mut rest = &said[..];
        while let [a, b, c, kind, ..] = *rest {
            answers.set(answers.get() + u64::from(kind == 1));
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            rest = rest.get(9 + length..).unwrap_or_default();
        }
    });
    assert!(answers.get() > 0, "some requests are answered");
}
