//! The native protocol of clients, and the bodies of batches.

use std::cell::Cell;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use coracle_client::wire::{Answer, Answers, Ask, Head, PREFACE, Request, Response, Run};
use coracle_client::{Code, Problem, QueryOptions, SessionId};
use coracle_fuzz::{Tape, damaged, input, peak_bytes};
use coracle_node::api::http::fuzzing;
use coracle_transport::Protocol;

use crate::http_connection::{limits, runtime};
use crate::http_service::Echo;

const SESSION: SessionId = SessionId {
    group: 9,
    since: 300,
    nonce: 7,
};

fn written(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}

fn requests() -> [Vec<u8>; 4] {
    let bodies: Arc<[Bytes]> = ["get a".into(), Bytes::new()].into();
    let run = Run {
        session: SESSION,
        first: 5,
        acknowledged: 3,
        strict: true,
        bodies: Arc::clone(&bodies),
    };
    let asks = [
        Ask::Hello,
        Ask::Open,
        Ask::Apply(run),
        Ask::Query(QueryOptions::default(), bodies),
    ];
    asks.map(|ask| {
        written(|out| {
            Request {
                timeout: None,
                subject: "kv".into(),
                ask,
            }
            .encode(1, out)
        })
    })
}

#[test]
fn frames() {
    let problem = Box::new(Problem::new(Code::Trap, "why"));
    let each = vec![
        Answer::Ok(7, "yes".into()),
        Answer::Forgotten(3),
        Answer::Failed(problem.clone()),
    ];
    let responses = [
        Response::Opened(Some(SESSION)),
        Response::Answers(Answers {
            each,
            ..Answers::default()
        }),
        Response::Problem(problem),
    ];
    let frames = requests()
        .into_iter()
        .chain(responses.map(|response| written(|out| response.encode(1, out))));
    let mut seeds: Vec<_> = frames.map(|frame| frame[Head::BYTES..].to_vec()).collect();
    seeds.push(SESSION.to_string().into());
    fuzz!(20_000, 256, |tape: &[u8]| {
        let bytes = Bytes::from(input(&mut Tape::new(tape), &seeds));
        let ((request, response), peak) = peak_bytes(|| {
            (
                Request::decode(bytes.clone()),
                Response::decode(bytes.clone()),
            )
        });
        assert!(
            peak <= (32 << 10) + 64 * bytes.len(),
            "{peak} bytes of memory"
        );
        if let Ok(request) = request {
            assert_eq!(written(|out| request.encode(1, out))[Head::BYTES..], bytes);
        }
        if let Ok(response) = response {
            let again = Bytes::from(written(|out| response.encode(1, out))).slice(Head::BYTES..);
            assert_eq!(Response::decode(again), Ok(response));
        }
        if let Ok(session) = String::from_utf8_lossy(&bytes).parse::<SessionId>() {
            assert_eq!(session.to_string(), bytes);
        }
    });
}

#[test]
fn connection() {
    let (runtime, requests, answers) = (runtime(), requests(), Cell::new(0_u64));
    fuzz!(400, 300, |tape: &[u8]| {
        let tape = &mut Tape::new(tape);
        let mut pieces = vec![PREFACE.to_vec()];
        pieces.extend((tape.byte() > 32).then(|| requests[0].clone()));
        for _ in 0..tape.below(6) {
            let good = requests[tape.below(requests.len())].clone();
            pieces.push(if tape.byte() < 128 {
                good
            } else {
                damaged(tape, good)
            });
        }
        let talk = fuzzing::converse(
            Arc::new(Echo),
            limits(),
            (&pieces, Protocol::Native),
            1 << 20,
        );
        let (said, peak) = peak_bytes(|| runtime.block_on(talk));
        assert!(peak <= 2 << 20, "{peak} bytes of memory");
        let mut said = BytesMut::from(&said[..]);
        while let Some(frame) = Head::peek(&said).and_then(|head| head.take(&mut said)) {
            let response = Response::decode(frame).expect("a node says only responses");
            answers.set(answers.get() + u64::from(matches!(response, Response::Answers(_))));
        }
    });
    assert!(answers.get() > 0, "some runs are answered");
}

#[test]
fn batches() {
    const LIMIT: usize = 8;
    let runtime = runtime();
    let seeds = [
        b"put a 1\r\n\n \n12345678\r\nlast".to_vec(),
        b"\x02\0\0\0\x01\0\0\0a\0\0\0\0\0\0\0\0".to_vec(),
        b"\xef\xbb\xbfput a \rput b\r\r\n".to_vec(),
        b"\xff\xfea\0\x3d\xd8\xf6\xde\r\0\n\0b\0".to_vec(),
        b"\0\0\0a\0\0\0\n\0\0\0b".to_vec(),
    ];
    let read = |body: &[u8], size, packed| {
        runtime.block_on(fuzzing::read_batch(
            body.chunks(size).map(<[u8]>::to_vec).collect(),
            packed,
            LIMIT,
        ))
    };
    assert_eq!(
        read(&seeds[0], 1, false),
        (
            vec![
                "put a 1".into(),
                " ".into(),
                "12345678".into(),
                "last".into()
            ],
            true
        )
    );
    assert_eq!(
        read(&seeds[1], 1, true),
        (vec!["a".into(), "".into()], true)
    );
    fuzz!(5_000, 128, |tape: &[u8]| {
        let tape = &mut Tape::new(tape);
        let (size, packed, body) = (1 + tape.below(9), tape.byte() < 128, input(tape, &seeds));
        let whole = read(&body, usize::MAX, packed);
        assert!(whole.0.iter().all(|command| command.len() <= LIMIT));
        assert_eq!(read(&body, size, packed), whole, "however it is cut");
    });
}
