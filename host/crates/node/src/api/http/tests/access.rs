//! Who is let in to do what.

use coracle_driver::directory::Role;

use super::super::operations;
use super::fake::SNAPSHOT_BYTES;
use super::*;
use crate::api::admission::Permission;

/// The answer's status; the rest may never end.
async fn status(server: &Server, who: &str, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(server.address).await.expect("connect");
    let method = method.to_uppercase();
    let request = format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{who}\r\n");
    stream.write_all(request.as_bytes()).await.expect("write");
    let mut head = [0; 12];
    stream.read_exact(&mut head).await.expect("an answer");
    String::from_utf8_lossy(&head[9..]).into_owned()
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

#[tokio::test]
async fn each_role_may_do_its_operations_and_no_others() {
    let server = Server::start(HttpLimits::default()).await;
    for operation in operations() {
        let (method, needs) = (operation.method, operation.policy.needs);
        let path = operation
            .path
            .replace("{fsm}", "kv")
            .replace("{tenant}", "shop")
            .replace(['{', '}'], "");
        let unknown = status(&server, "", method, &path).await;
        let open = needs == Permission::Nothing;
        assert_eq!(unknown != "401", open, "nobody: {method} {path}");
        for role in Role::ALL {
            let allowed = match needs {
                Permission::Nothing => true,
                Permission::Role(least)
                | Permission::Cluster(least)
                | Permission::InAnyScope(least) => role >= least,
            };
            let got = status(&server, &bearer(role.word()), method, &path).await;
            assert_eq!(got != "403", allowed, "{role:?}: {method} {path}: {got}");
            assert_ne!(got, "401", "{role:?}: {method} {path}");
            let there = |name| match needs {
                Permission::Nothing | Permission::InAnyScope(_) => true,
                Permission::Cluster(_) => false,
                Permission::Role(_) => operation.path.contains(name),
            };
            for (place, there) in [("kv", there("{fsm}")), ("shop", there("{tenant}"))] {
                let who = bearer(&format!("{}-{place}", role.word()));
                let got = status(&server, &who, method, &path).await;
                let want = allowed && there;
                assert_eq!(got != "403", want, "{role:?} on {place}: {method} {path}");
            }
        }
    }
}

#[test]
fn a_monitor_only_looks_and_at_no_fsm() {
    let is_open = |needs| {
        matches!(
            needs,
            Permission::Role(Role::Monitor) | Permission::InAnyScope(Role::Monitor)
        )
    };
    let open = operations()
        .into_iter()
        .filter(|operation| is_open(operation.policy.needs));
    let mut open: Vec<_> = open
        .map(|operation| format!("{} {}", operation.method, operation.path))
        .collect();
    open.sort();
    let wanted = [
        "/metrics",
        "/v1/authority",
        "/v1/availability",
        "/v1/cluster-version",
        "/v1/health",
        "/v1/leader",
        "/v1/members",
        "/v1/members/{node}",
        "/v1/nodes",
        "/v1/placement",
        "/v1/releases",
        "/v1/stats",
        "/v1/status",
        "/v1/version",
        "/v1/whoami",
    ];
    assert_eq!(open.pop().as_deref(), Some("post /v1/console/links"));
    assert_eq!(open, wanted.map(|path| format!("get {path}")));
}

#[tokio::test]
async fn a_token_for_one_fsm_is_good_for_no_other_and_for_no_part_of_the_cluster() {
    let server = Server::start(HttpLimits::default()).await;
    let who = bearer("admin-kv");
    for path in [
        "/v1/fsms/kv2/apply",
        "/v1/fsms/k/apply",
        "/v1/fsms/k%762/apply",
        "/v1/fsms//apply",
        "/v1/leader/transfer",
    ] {
        assert_ne!(status(&server, &who, "post", path).await, "200", "{path}");
    }
    assert_eq!(server.service.applies(), 0);
}

#[tokio::test]
async fn a_tenants_token_is_good_for_its_fsms_only() {
    let server = Server::start(HttpLimits::default()).await;
    let who = bearer("write-shop");
    for (fsm, want) in [
        ("shop%2Forders", "200"),
        ("shop%2forders", "200"),
        ("shop", "403"),
        ("bank%2Forders", "403"),
        ("default%2Forders", "403"),
        ("shop%2F..%2Fbank%2Forders", "400"),
    ] {
        let path = format!("POST /v1/fsms/{fsm}/apply");
        let answer = server.request_by(&who, &path, &[], "put a 1").await;
        assert_eq!(answer.status(), want, "{fsm}");
    }
}

#[tokio::test]
async fn a_request_without_a_good_token_is_told_how_to_get_one() {
    let server = Server::start(HttpLimits::default()).await;
    for who in [
        "",
        "Authorization: Basic YTpi\r\n",
        "Authorization: Bearer x\r\n",
    ] {
        let body = "x".repeat(1 << 20);
        let answer = server.request_by(who, "POST /v1/fsms/kv/apply", &[], &body);
        let answer = answer.await;
        assert_eq!(answer.header("www-authenticate"), Some("Bearer"));
        let problem = answer.problem();
        assert_eq!(problem.code, Code::Unauthorized);
        let hint = problem.hint.unwrap_or_default();
        assert!(hint.contains("coracle token create access"), "{hint}");
    }
    assert_eq!(server.service.applies(), 0);
}

#[tokio::test]
async fn a_token_that_is_revoked_while_the_body_comes_is_of_no_use() {
    let server = Server::start(HttpLimits::default()).await;
    let mut stream = TcpStream::connect(server.address).await.expect("connect");
    let (who, length) = (bearer("write"), 1 << 20);
    let head = format!(
        "POST /v1/fsms/kv/apply HTTP/1.1\r\nHost: 127.0.0.1\r\n{who}Content-Length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.expect("write");
    let (began, mut sent) = (std::time::Instant::now(), 0);
    while began.elapsed() < Duration::from_millis(200) {
        stream.write_all(b"x").await.expect("write");
        sent += 1;
        tokio::task::yield_now().await;
    }
    server.service.revoke_all();
    stream
        .write_all(&vec![b'x'; length - sent])
        .await
        .expect("write");
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).await.expect("an answer");
    assert_eq!(&answer[9..], b"401");
    assert_eq!(server.service.applies(), 0);
}

#[tokio::test]
async fn a_download_ends_when_its_token_is_revoked() {
    let server = Server::start(HttpLimits::default()).await;
    let mut stream = TcpStream::connect(server.address).await.expect("connect");
    let who = bearer("deploy");
    let path = "/v1/fsms/kv/snapshots/latest";
    let head = format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{who}\r\n");
    stream.write_all(head.as_bytes()).await.expect("write");
    let mut first = [0; 12];
    stream.read_exact(&mut first).await.expect("an answer");
    assert_eq!(&first[9..], b"200");
    server.service.revoke_all();
    let mut rest = Vec::new();
    // It may end with a reset.
    let _cut = stream.read_to_end(&mut rest).await;
    // What was on its way in buffers comes all the same.
    assert!(rest.len() < SNAPSHOT_BYTES, "{}", rest.len());
}

#[tokio::test]
async fn a_key_belongs_to_its_principal() {
    let server = Server::start(HttpLimits::default()).await;
    let key = ["Idempotency-Key: one"];
    for (who, command, applies) in [("write", "a", 1), ("admin", "b", 2), ("write", "a", 2)] {
        let who = bearer(who);
        let applied = server.request_by(&who, "POST /v1/fsms/kv/apply", &key, command);
        assert_eq!(applied.await.status(), "200");
        assert_eq!(server.service.applies(), applies);
    }
}

#[tokio::test]
async fn what_a_guest_wrote_when_it_failed_is_for_those_who_may_deploy_it() {
    let server = Server::start(HttpLimits::default()).await;
    for (token, sees) in [
        ("write", false),
        ("write-kv", false),
        ("deploy-kv", true),
        ("admin", true),
    ] {
        let client = Client::builder(vec![server.endpoint()])
            .native(false)
            .token(token);
        let client = client.build().expect("client");
        let failed = client.apply("kv", "trap".into()).await;
        let problem = client_problem(failed.expect_err("it trapped"));
        assert_eq!(problem.detail, "it trapped", "{token}");
        assert_eq!(!problem.details.is_empty(), sees, "{token}");
        assert_eq!(problem.hint.is_some(), sees, "{token}");
    }
}
