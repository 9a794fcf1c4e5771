//! Tests that renamed items work under both their current name and their name in 944e5cb.

use std::fs;

use coracle_client::{DigestHex, MemberRole};
use coracle_it::{Cluster, eventually, plugin};
use coracle_releases::http::{Answer, ask};
use serde_json::{Value, json};

fn said(cluster: &Cluster, line: &str) -> String {
    cluster.coracle_ok(&line.split(' ').collect::<Vec<_>>())
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&said(cluster, &format!("{line} -o json"))).unwrap()
}

fn send(cluster: &Cluster, line: &str, body: &Value) -> Answer {
    ask(cluster.http(1), line, &[], body.to_string().as_bytes())
}

fn ok(cluster: &Cluster, line: &str, body: &[u8]) -> Value {
    let answer = ask(cluster.http(1), line, &[], body);
    assert_eq!(answer.status, 200, "{line}: {}", answer.text());
    answer.json()
}

fn assert_given_twice(answer: &Answer) {
    let text = answer.text();
    assert!(
        answer.status == 400 && text.contains("give only one of them"),
        "{text}"
    );
}

/// An fsm `kv` with `a` at 1, and a saved snapshot of it with its digest.
fn saved(cluster: &Cluster) -> (Vec<u8>, DigestHex) {
    cluster.create_fsm("kv", "kv", &[]);
    said(cluster, "apply kv put a 1");
    let file = cluster.folder().join("saved");
    said(cluster, &format!("snapshot save kv {}", file.display()));
    let about = json(cluster, &format!("snapshot inspect {}", file.display()));
    let digest = about["digest"].as_str().unwrap().parse().unwrap();
    (fs::read(file).unwrap(), digest)
}

#[test]
fn a_ticket_was_a_token() {
    let cluster = Cluster::start(1);
    for (command, create, field, id_field) in [
        ("ticket", "create", "tickets", "id"),
        ("token", "create join", "tokens", "token"),
    ] {
        let made = json(&cluster, &format!("{command} {create}"));
        let (id, ticket) = (
            made["id"].as_str().unwrap(),
            made["ticket"].as_str().unwrap(),
        );
        assert_eq!(
            json(&cluster, &format!("{command} show {ticket}"))[id_field],
            id
        );
        assert_eq!(
            json(&cluster, &format!("{command} list"))[field][0]["id"],
            id
        );
        assert_eq!(json(&cluster, &format!("{command} revoke {id}"))["id"], id);

        let made = ok(&cluster, &format!("POST /v1/{field}"), b"{}");
        let id = made["id"].as_str().unwrap();
        let listed = || ok(&cluster, &format!("GET /v1/{field}"), b"");
        assert_eq!(listed()[field][0]["id"], id);
        ok(&cluster, &format!("DELETE /v1/{field}/{id}"), b"");
        assert_eq!(listed(), json!({ field: [] }));
    }
}

#[test]
fn an_upload_was_an_image() {
    for word in ["upload", "image"] {
        let cluster = Cluster::start(1);
        let (bytes, digest) = saved(&cluster);
        said(&cluster, "apply kv put a 2");
        ok(&cluster, &format!("PUT /v1/{word}s/{digest}/0"), &bytes);
        ok(&cluster, &format!("POST /v1/{word}s/{digest}"), b"");
        let restore = |body| send(&cluster, "POST /v1/fsms/kv/restore", &body);
        assert_given_twice(&restore(json!({ "upload": digest, "image": digest })));
        assert_eq!(restore(json!({})).status, 400);
        assert_eq!(restore(json!({ word: digest })).status, 200);
        assert_eq!(said(&cluster, "query kv get a").trim(), "1");
    }
}

#[test]
fn a_batch_was_a_group_and_a_key_a_session() {
    let (new, old) = ("batch_reply_bytes", "group_reply_bytes");
    let cluster = Cluster::start(1);
    let kv = plugin("kv");
    said(
        &cluster,
        &format!("fsm create kv {} --limit {new}=1000", kv.display()),
    );
    let limit = || json(&cluster, "fsm limits kv")[old].clone();
    assert_eq!(limit(), 1000);
    assert!(said(&cluster, "fsm limits kv").contains(new));
    let set = |limits: Value| {
        send(
            &cluster,
            "PATCH /v1/fsms/kv/limits",
            &json!({ "limits": limits }),
        )
    };
    for name in [new, old] {
        said(&cluster, &format!("fsm limits kv {name}=2000"));
        assert_eq!(limit(), 2000);
        assert_eq!(set(json!({ name: 3000 })).status, 200);
        assert_eq!(limit(), 3000);
    }
    assert_given_twice(&set(json!({ new: 1, old: 1 })));

    said(&cluster, "apply kv --key first put a 1");
    eventually("the key in both series", || {
        let text = ask(cluster.http(1), "GET /metrics", &[], b"").text();
        let lines = [
            "coracle_fsm_keys{fsm=\"kv\"} 1",
            "coracle_fsm_sessions{fsm=\"kv\"} 1",
            "# HELP coracle_fsm_sessions Deprecated",
        ];
        let missing = lines.into_iter().find(|line| !text.contains(line));
        missing.map_or(Ok(()), |line| Err(line.to_owned()))
    });
}

#[test]
fn the_description_marks_former_names_as_deprecated() {
    let described = ok(&Cluster::start(1), "GET /openapi.json", b"");
    let (paths, schemas) = (&described["paths"], &described["components"]["schemas"]);
    let restore = &schemas["Restore"]["properties"];
    for (today, former) in [
        (&paths["/v1/tickets"]["post"], &paths["/v1/tokens"]["post"]),
        (
            &paths["/v1/uploads/{digest}"]["post"],
            &paths["/v1/images/{digest}"]["post"],
        ),
        (&schemas["TicketList"], &schemas["TokenList"]),
        (&schemas["CreateTicket"], &schemas["CreateToken"]),
        (&restore["upload"], &restore["image"]),
    ] {
        assert!(
            today.is_object() && today["deprecated"].is_null(),
            "{today}"
        );
        assert_eq!(former["deprecated"], true, "{former}");
    }
    let former = paths["/v1/tokens"].to_string();
    assert!(former.contains("schemas/TokenCreated"), "{former}");
}

#[test]
#[allow(deprecated, reason = "it is about those")]
fn the_client_has_its_former_types_and_methods() {
    use coracle_client::{
        CreateToken, ImageReceived, TokenCreated, TokenInfo, TokenList, TokenRevoked,
    };

    let cluster = Cluster::start(1);
    let client = cluster.client();
    let wanted = CreateToken {
        role: MemberRole::Learner,
        ttl_seconds: 600,
        uses: 2,
    };
    let TokenCreated { id, .. } = cluster.run(client.create_token(&wanted)).unwrap();
    let TokenList { tokens } = cluster.run(client.tokens()).unwrap();
    assert!(matches!(tokens[..], [TokenInfo { uses_left: 2, .. }]));
    let former = cluster.run(client.exact().tokens()).unwrap();
    assert_eq!(former.word("/tokens/0/role"), Some("learner"));
    let today = cluster.run(client.exact().tickets()).unwrap();
    assert_eq!(today.word("/tickets/0/role"), Some("learner"));
    let revoked = cluster.run(client.revoke_token(&id)).unwrap();
    assert_eq!(revoked, TokenRevoked { id });

    let (bytes, digest) = saved(&cluster);
    let received = bytes.len() as u64;
    cluster
        .run(client.put_image_part(digest, 0, bytes.into()))
        .unwrap();
    let finished = cluster.run(client.finish_image(digest)).unwrap();
    assert_eq!(finished, ImageReceived { received });
}
