//! What the routes of links check, pass on and show.

use std::sync::Mutex;

use coracle_client::{FsmLinks, IncomingLink, OutgoingLink, SetLink};
use tokio::time::Instant;

use super::*;
use crate::api::{Caller, Future, LinkService};

/// Notes what it is asked. Every fsm sends to `vault`, and receives from `till`.
#[derive(Debug, Default)]
pub(super) struct FakeLinks(Mutex<Vec<String>>);

impl FakeLinks {
    fn note(&self, fsm: String, what: &str) -> Future<FsmLinks> {
        self.0.lock().expect("lock").push(format!("{fsm} {what}"));
        let (mut outgoing, mut incoming) = (OutgoingLink::default(), IncomingLink::default());
        (outgoing.to, incoming.from) = (Some("vault".into()), Some("till".into()));
        outgoing.last_error = Some("vault has no leader".into());
        outgoing.last_reason = Some("overdrawn".into());
        let mut unrouted = OutgoingLink::default();
        unrouted.last_reason.clone_from(&outgoing.last_reason);
        let mut links = FsmLinks::default();
        (links.fsm, links.outgoing, links.incoming) =
            (fsm, vec![outgoing, unrouted], vec![incoming]);
        Box::pin(std::future::ready(Ok(links)))
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().expect("lock"))
    }
}

impl LinkService for FakeLinks {
    fn list(self: Arc<Self>, fsm: String, _: Instant) -> Future<FsmLinks> {
        self.note(fsm, "list")
    }

    fn link(
        self: Arc<Self>,
        _: Caller,
        fsm: String,
        link: String,
        wanted: SetLink,
        _: Instant,
    ) -> Future<FsmLinks> {
        self.note(
            fsm,
            &format!("link {link} {}", wanted.to.unwrap_or_default()),
        )
    }

    fn unlink(
        self: Arc<Self>,
        fsm: String,
        link: String,
        give_up: bool,
        _: Instant,
    ) -> Future<FsmLinks> {
        self.note(fsm, &format!("unlink {link} {give_up}"))
    }

    fn unlink_sender(
        self: Arc<Self>,
        fsm: String,
        sender: String,
        link: String,
        give_up: bool,
        _: Instant,
    ) -> Future<FsmLinks> {
        self.note(fsm, &format!("end {sender} {link} {give_up}"))
    }

    fn retry(self: Arc<Self>, fsm: String, link: String, _: Instant) -> Future<FsmLinks> {
        self.note(fsm, &format!("retry {link}"))
    }

    fn drop_answers(self: Arc<Self>, fsm: String, link: String, _: Instant) -> Future<FsmLinks> {
        self.note(fsm, &format!("drop {link}"))
    }
}

async fn ask(server: &Server, token: &str, line: &str, body: &str) -> Answer {
    let who = format!("Authorization: Bearer {token}\r\n");
    server.request_by(&who, line, &[], body).await
}

#[tokio::test]
async fn each_method_of_the_client_reaches_the_service_with_whole_names() {
    let server = Server::start(HttpLimits::default()).await;
    let (client, fsm, mut wanted) = (server.client(), "shop/a", SetLink::default());
    wanted.to = Some("b".into());
    client.link(fsm, "out", &wanted).await.unwrap();
    client.links(fsm).await.unwrap();
    client.retry_link(fsm, "out").await.unwrap();
    client.drop_answers(fsm, "out").await.unwrap();
    client.unlink(fsm, "out", false).await.unwrap();
    client
        .unlink_sender(fsm, "shop/b", "in", true)
        .await
        .unwrap();
    let asked = [
        "link out shop/b",
        "list",
        "retry out",
        "drop out",
        "unlink out false",
        "end shop/b in true",
    ];
    assert_eq!(
        server.service.links.take(),
        asked.map(|call| format!("{fsm} {call}"))
    );
}

#[tokio::test]
async fn a_link_takes_a_right_on_both_ends_and_stays_within_its_tenant() {
    let server = Server::start(HttpLimits::default()).await;
    for (token, fsm, to, status) in [
        ("deploy-kv", "kv", "kv", "200"),
        ("admin-kv", "kv", "vault", "403"),
        ("admin-kv", "vault", "kv", "403"),
        ("deploy-shop", "shop%2Fa", "b", "200"),
        ("write-shop", "shop%2Fa", "b", "403"),
        ("admin", "shop%2Fa", "default/kv", "400"),
        ("admin", "kv", "shop/b", "400"),
    ] {
        let line = format!("PUT /v1/fsms/{fsm}/links/out");
        let answer = ask(&server, token, &line, &format!(r#"{{"to":"{to}"}}"#)).await;
        assert_eq!(answer.status(), status, "{token}: {fsm} to {to}");
        assert_eq!(server.service.links.take().is_empty(), status != "200");
    }
}

#[tokio::test]
async fn a_request_that_is_unclear_changes_nothing() {
    let server = Server::start(HttpLimits::default()).await;
    for (line, body) in [
        ("PUT /v1/fsms/kv/links/a%20b", ""),
        ("PUT /v1/fsms/kv/links/%2E%2E", ""),
        (
            "PUT /v1/fsms/kv/links/a",
            r#"{"resend":true,"give_up":true}"#,
        ),
        ("PUT /v1/fsms/kv/links/a", r#"{"to":"b","ordered":true}"#),
        ("PUT /v1/fsms/kv/links/a", r#"{"giveup":true}"#),
        ("DELETE /v1/fsms/kv/links/a?give-up=true", ""),
        ("DELETE /v1/fsms/kv/senders/shop%2Fb/a", ""),
    ] {
        let answer = server.request(line, &[], body).await;
        assert_eq!(answer.problem().code, Code::BadRequest, "{line} {body}");
    }
    assert!(server.service.links.take().is_empty());
}

#[tokio::test]
async fn a_token_for_one_fsm_learns_no_more_of_others_than_its_log_would_tell() {
    let server = Server::start(HttpLimits::default()).await;
    for (token, sees) in [
        ("read", [true, true, true]),
        ("deploy-kv", [false, true, true]),
        ("write-kv", [false, false, false]),
    ] {
        let answer = ask(&server, token, "GET /v1/fsms/kv/links", "").await;
        assert_eq!(answer.status(), "200");
        let seen = ["vault", "till", "overdrawn"].map(|text| answer.body().contains(text));
        assert_eq!(seen, sees, "{token}");
    }
}

#[test]
fn the_audit_trail_has_the_choice_and_neither_path_nor_secret() {
    let body =
        br#"{"url":"https://pay.example:8443/sesame","secret":"whsec_sesame","resend":true}"#;
    let subject = crate::api::http::links::subject(body).unwrap();
    assert_eq!(subject, "to https://pay.example:8443, secret, resend");
}
