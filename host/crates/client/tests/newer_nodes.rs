//! The client with a node that says what this release does not know.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use coracle_client::wire::{Answer, Answers, Ask, Head, PREFACE, Request, Response};
use coracle_client::{
    Client, ClientBuilder, ClientError, Code, CreateAccess, CreateTicket, Deed, DigestHex, Event,
    EventFilter, FsmState, Happening, MemberRole, Outcome, Problem, Role, SessionId, Stage,
};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

async fn node<F>(serve: impl Fn(TcpStream) -> F + Send + Sync + 'static) -> ClientBuilder
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            tokio::spawn(serve(listener.accept().await.unwrap().0));
        }
    });
    Client::builder(vec![endpoint.parse().unwrap()])
}

/// Answers one request, whose body must be empty.
async fn answer(connection: TcpStream, status: u16, body: String) {
    let mut lines = BufReader::new(connection).lines();
    while lines
        .next_line()
        .await
        .unwrap()
        .is_some_and(|line| !line.is_empty())
    {}
    let media = if status == 200 || !body.contains("outcome") {
        "json"
    } else {
        "problem+json"
    };
    let head =
        format!("HTTP/1.1 {status} x\r\nconnection: close\r\ncontent-type: application/{media}");
    let said = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    lines.get_mut().write_all(said.as_bytes()).await.unwrap();
}

async fn saying(status: u16, body: impl ToString) -> Client {
    let body = body.to_string();
    let node = node(move |connection| answer(connection, status, body.clone())).await;
    node.native(false).retries(false).build().unwrap()
}

fn problem(status: u16, outcome: &str, retryable: bool) -> Value {
    json!({
        "type": "about:blank", "title": "frozen", "status": status, "detail": "why", "code": "frozen",
        "outcome": outcome, "retryable": retryable, "since": [1],
    })
}

#[tokio::test]
async fn only_a_failed_probe_is_a_result_with_status_503() {
    let node = saying(503, json!({"ok": false, "checks": []})).await;
    assert!(!node.ready().await.unwrap().ok);

    let gateway = saying(503, json!({"message": "no healthy upstream"})).await;
    let lost = gateway.metrics().await.unwrap_err();
    assert!(matches!(lost, ClientError::NoAnswer(_)), "{lost}");
}

#[tokio::test]
async fn an_unknown_code_is_the_nearest_one_and_keeps_its_word() {
    for (status, word, retryable, code, outcome) in [
        (
            409,
            "not_applied",
            false,
            Code::Conflict,
            Outcome::NotApplied,
        ),
        (
            423,
            "not_applied",
            false,
            Code::BadRequest,
            Outcome::NotApplied,
        ),
        (
            503,
            "not_applied",
            true,
            Code::Unavailable,
            Outcome::NotApplied,
        ),
        (422, "applied", false, Code::Refused, Outcome::Applied),
        (504, "unknown", true, Code::OutcomeUnknown, Outcome::Unknown),
        (409, "in_part", false, Code::Internal, Outcome::Unknown),
    ] {
        let client = saying(status, problem(status, word, retryable)).await;
        let by_apply = client.apply("kv", "".into()).await.unwrap_err();
        let by_events = client.events(&EventFilter::default(), None).await;
        for error in [by_apply, by_events.unwrap_err()] {
            assert_eq!(
                (error.code(), error.outcome()),
                (Some(code), outcome),
                "{error}"
            );
            assert_eq!(error.problem().unwrap().exact_code(), "frozen");
        }
    }
}

#[tokio::test]
async fn a_new_code_travels_as_an_old_one() {
    let sent = Problem::new(Code::Conflict, "why").with_exact_code("frozen");
    let json = serde_json::to_value(&sent).unwrap();
    assert_eq!(json["code"], "conflict");
    let error = saying(409, json).await.status().await.unwrap_err();
    assert_eq!(error.problem(), Some(&sent));
    assert_eq!(sent.exact_code(), "frozen");
}

#[tokio::test]
async fn an_unknown_code_does_not_say_that_a_lost_attempt_had_no_effect() {
    let was_asked = Arc::new(AtomicBool::new(false));
    let node = node(move |mut connection| {
        let is_first = !was_asked.swap(true, Ordering::Relaxed);
        async move {
            match is_first {
                true => drop(connection.read_u8().await),
                false => {
                    answer(
                        connection,
                        409,
                        problem(409, "not_applied", false).to_string(),
                    )
                    .await
                }
            }
        }
    });
    let client = node.await.native(false).build().unwrap();
    let error = client.apply("kv", "".into()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unknown(_)), "{error}");
}

#[tokio::test]
async fn an_upload_is_not_tried_again_without_the_time_for_it() {
    let (second, has_answered) = (Duration::from_secs(1), Arc::new(AtomicBool::new(false)));
    let node = node(move |connection| {
        let (status, outcome) = match has_answered.swap(true, Ordering::SeqCst) {
            false => (503, "not_applied"),
            true => (504, "unknown"),
        };
        async move {
            tokio::time::sleep(second).await;
            answer(
                connection,
                status,
                problem(status, outcome, true).to_string(),
            )
            .await;
        }
    });
    let client = node.await.admin_timeout(3 * second).build().unwrap();

    let refused = client
        .put_plugin(Default::default(), |_| {})
        .await
        .unwrap_err();

    assert_eq!(refused.outcome(), Outcome::NotApplied);
}

#[tokio::test]
async fn unknown_states_and_roles_are_the_nearest_ones_and_keep_their_words() {
    // Each reply takes its own fields of these, and does not know the others.
    let thing = json!({
        "name": "kv", "group": 1, "plugin": "00".repeat(32), "state": "frozen", "term": 1, "applied_index": 1,
        "first_index": 1, "snapshot_index": 0, "chain": "", "chains": [], "node": 1, "stage": "linking", "seconds": 0,
        "role": "auditor", "becomes": "archive", "quic": "", "http": "", "priority": 4, "leads": false,
        "reachable": true, "fsms": 0, "id": "01", "principal": "ops", "expires": 1, "uses_left": 1,
    });
    let lists = json!({
        "node": 1, "term": 1, "view": 1, "cluster": "c", "index": 1, "pending": [],
        "fsms": [thing], "members": [thing], "tokens": [thing], "nodes": [thing],
    });
    let (client, plugin) = (saying(200, lists).await, DigestHex([0; 32]));
    assert_eq!(
        client.status().await.unwrap().fsms[0].state,
        FsmState::Waiting
    );
    assert_eq!(
        client.list_fsms().await.unwrap().fsms[0].state,
        FsmState::Waiting
    );
    assert_eq!(
        client.staging(plugin).await.unwrap().nodes[0].stage,
        Stage::Unknown
    );
    assert_eq!(client.access().await.unwrap().tokens[0].role, Role::Read);
    assert_eq!(
        client.tickets().await.unwrap().tickets[0].role,
        MemberRole::Learner
    );
    let members = client.exact().members().await.unwrap();
    let member = &members.members[0];
    assert_eq!(
        (member.role, member.becomes),
        (MemberRole::Learner, Some(MemberRole::Learner))
    );
    assert_eq!(members.word("/members/0/role"), Some("auditor"));
    let status = client.exact().status().await.unwrap();
    assert_eq!(status.word("/fsms/0/state"), Some("frozen"));
    assert_eq!(status.json()["cluster"], "c");

    let mut beside = thing;
    (beside["state"], beside["exact_state"]) = (json!("suspended"), json!("frozen"));
    let fsm = saying(200, beside)
        .await
        .exact()
        .get_fsm("kv")
        .await
        .unwrap();
    assert_eq!(
        (fsm.state, fsm.word("/state")),
        (FsmState::Suspended, Some("frozen"))
    );
}

#[test]
fn an_unknown_role_in_a_request_is_refused() {
    assert!(serde_json::from_value::<CreateTicket>(json!({"role": "archive"})).is_err());
    let access = json!({"principal": "ops", "role": "auditor"});
    assert!(serde_json::from_value::<CreateAccess>(access).is_err());
}

#[tokio::test]
async fn a_stream_goes_on_behind_unknown_events() {
    let said = r#"event: fsm
data: {"id":1,"time_ms":5,"node":1,"type":"fsm_frozen","until":9}

event: advice
data: no event

event: timer
data: {"id":2,"time_ms":5,"node":1,"type":"timer_fired"}

event: peer
data: {"id":3,"time_ms":5,"node":1,"type":"peer_up","peer":2,"round_trip_ms":1}

data: no event

"#;
    let (client, all) = (saying(200, said).await, EventFilter::default());
    let mut events = client.events(&all, None).await.unwrap();
    let missed = Happening::Lagged { missed: Some(1) };
    let first = events.next_exact().await.unwrap().unwrap();
    assert_eq!((first.id, &first.what), (1, &missed));
    assert_eq!(
        (first.word("/type"), &first.json()["until"]),
        (Some("fsm_frozen"), &json!(9))
    );
    for expected in [(2, missed), (3, Happening::PeerUp { peer: 2 })] {
        let event = events.next().await.unwrap().unwrap();
        assert_eq!((event.id, event.what), expected);
    }
    assert!(matches!(events.next().await, Err(ClientError::Protocol(_))));
}

#[tokio::test]
async fn an_event_of_the_audit_trail_has_both_of_its_times() {
    let deed = Deed {
        number: 1,
        time_ms: 4,
        principal: "ops".into(),
        token: "01".into(),
        from: "127.0.0.1".into(),
        operation: "createFsm".into(),
        target: "/v1/fsms/kv".into(),
        outcome: None,
    };
    let sent = Event {
        id: 1,
        time_ms: 5,
        node: 1,
        group: None,
        fsm: None,
        what: Happening::Administered(deed),
    };
    let said = format!(
        "event: audit\ndata: {}\n\n",
        serde_json::to_string(&sent).unwrap()
    );
    let client = saying(200, said.repeat(2)).await;
    let mut events = client.events(&EventFilter::default(), None).await.unwrap();
    assert_eq!(events.next().await.unwrap().as_ref(), Some(&sent));
    assert_eq!(
        events.next_exact().await.unwrap().unwrap().into_known(),
        sent
    );
}

fn frame(id: u32, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes(), &id.to_le_bytes(), body].concat()
}

/// What follows the head of its frame.
fn body(response: &Response) -> Vec<u8> {
    let mut bytes = Vec::new();
    response.encode(0, &mut bytes);
    bytes.split_off(Head::BYTES)
}

/// Answers with one status and these bytes.
fn answers(status: u8, bytes: Vec<u8>) -> Vec<u8> {
    let after_status = 8 + 4 + bytes.len();
    let mut body = body(&Response::Answers(Answers {
        each: vec![Answer::Ok(7, bytes.into())],
        ..Answers::default()
    }));
    let at = body.len() - after_status - 1;
    body[at] = status;
    body
}

/// Each response has a further field, and comes behind a frame of a new kind. The command says what else is new.
async fn native(mut connection: TcpStream) {
    let (mut buffer, session) = (
        BytesMut::new(),
        SessionId {
            group: 1,
            since: 1,
            nonce: 1,
        },
    );
    while buffer.len() < PREFACE.len() {
        assert!(connection.read_buf(&mut buffer).await.unwrap() > 0);
    }
    buffer.advance(PREFACE.len());
    loop {
        let next = Head::peek(&buffer).and_then(|head| Some((head.id, head.take(&mut buffer)?)));
        let Some((id, request)) = next else {
            match connection.read_buf(&mut buffer).await {
                Ok(1..) => continue,
                _ => return,
            }
        };
        let mut said = frame(id, b"\x63news");
        let response = match Request::decode(request).unwrap().ask {
            Ask::Hello => {
                said.clear();
                body(&Response::Welcome(1))
            }
            Ask::Open => body(&Response::Opened(Some(session))),
            Ask::Apply(run) if run.bodies[0] == "status" => answers(99, Vec::new()),
            Ask::Apply(run) if run.bodies[0] == "code" => {
                answers(2, problem(409, "not_applied", false).to_string().into())
            }
            Ask::Apply(_) | Ask::Query(..) => answers(0, b"yes".to_vec()),
        };
        said.extend(frame(id, &[&response[..], b"more"].concat()));
        connection.write_all(&said).await.unwrap();
    }
}

#[tokio::test]
async fn the_native_protocol_goes_on_behind_unknown_frames_fields_statuses_and_codes() {
    let client = node(native).await.retries(false).build().unwrap();
    let error = client.apply("kv", "status".into()).await.unwrap_err();
    assert_eq!(
        (error.code(), error.outcome()),
        (Some(Code::OutcomeUnknown), Outcome::Unknown)
    );
    let error = client.apply("kv", "code".into()).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::Conflict));
    assert_eq!(error.problem().unwrap().exact_code(), "frozen");
    assert_eq!(client.apply("kv", "put".into()).await.unwrap().reply, "yes");
    let asked = client.query("kv", "get".into(), Default::default()).await;
    assert_eq!(asked.unwrap().reply, "yes");
}
