//! Golden bytes of the native protocol.

use std::sync::Arc;
use std::time::Duration;

use coracle_golden::check;

use super::*;
use crate::{Code, Consistency, Problem, QueryOptions, SessionId};

const SESSION: SessionId = SessionId {
    group: 9,
    since: 300,
    nonce: 0xabcd,
};

fn written(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}

fn body(frame: &[u8]) -> Bytes {
    Head::peek(frame)
        .and_then(|head| head.take(&mut frame.into()))
        .expect("a frame")
}

#[test]
fn requests_have_their_golden_bytes() {
    let request = |subject: &str, ask| Request {
        timeout: Some(Duration::from_secs(5)),
        subject: subject.into(),
        ask,
    };
    let bodies: Arc<[Bytes]> = ["get a".into(), Bytes::new()].into();
    let run = Run {
        session: SESSION,
        first: 5,
        acknowledged: 3,
        strict: true,
        bodies: Arc::clone(&bodies),
    };
    let options = QueryOptions {
        consistency: Consistency::Stale,
        min_index: Some(301),
        max_staleness: None,
    };
    check(
        "golden/requests.v1.hex",
        &[
            ("hello", request("token", Ask::Hello)),
            ("open", request("kv", Ask::Open)),
            ("apply", request("kv", Ask::Apply(run))),
            ("query", request("kv", Ask::Query(options, bodies))),
        ],
        |request| written(|out| request.encode(7, out)),
        |frame| Request::decode(body(frame)).expect("a request"),
    );
}

#[test]
fn responses_have_their_golden_bytes() {
    let problem = |code| Box::new(Problem::new(code, "why"));
    let answers = Answers {
        node: Some(2),
        term: Some(4),
        staleness: None,
        withheld: false,
        each: vec![
            Answer::Forgotten(6),
            Answer::Replayed(301, "yes".into()),
            Answer::Ok(302, "yes".into()),
            Answer::Refused(302, "no".into()),
            Answer::Failed(problem(Code::Trap)),
        ],
    };
    check(
        "golden/responses.v1.hex",
        &[
            ("welcome", Response::Welcome(2)),
            ("opened", Response::Opened(Some(SESSION))),
            ("no-sessions", Response::Opened(None)),
            ("answers", Response::Answers(answers)),
            ("problem", Response::Problem(problem(Code::OutOfOrder))),
        ],
        |response| written(|out| response.encode(7, out)),
        |frame| Response::decode(body(frame)).expect("a response"),
    );
}
