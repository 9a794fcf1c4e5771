//! A migrated cluster serves its own machine without a token, and no other cluster ever does.
//!
//! The directories here are fresh ones with the marker that a migration leaves.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Output;
use std::time::Duration;

use coracle_client::{Client, ClientBuilder, Code, CreateTicket, MemberRole};
use coracle_it::{Cluster, eventually, plugin};
use serde_json::{Value, json};

/// What `printf %s $TOKEN | sha256sum` prints for the token of test clusters.
const DIGEST: &str = "5085798c5617533f9aa42ded88f7bafcfac0d8329506e0cc0bbb176f8940bb5f";

/// Initializes nodes without `[access]`, and marks those in `marked` as migrated. No node is started.
fn laid_out(count: u64, marked: &[u64]) -> Cluster {
    let cluster = Cluster::init(count);
    fs::remove_file(cluster.folder().join("contexts.toml")).expect("init made it");
    for id in cluster.ids() {
        forget_admin(&cluster, id);
    }
    marked.iter().for_each(|id| mark(&cluster, *id));
    cluster
}

fn started(count: u64, marked: &[u64]) -> Cluster {
    let mut cluster = laid_out(count, marked);
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    cluster
}

fn forget_admin(cluster: &Cluster, id: u64) {
    let text = fs::read_to_string(cluster.config(id)).expect("a configuration");
    let (before, _) = text.split_once("[access]").expect("its last section");
    fs::write(cluster.config(id), before).expect("is written");
}

fn name_admin(cluster: &Cluster, id: u64) {
    let text = fs::read_to_string(cluster.config(id)).expect("a configuration");
    let text = format!("{text}[access]\nadmin = \"{DIGEST}\"\n");
    fs::write(cluster.config(id), text).expect("is written");
}

fn mark(cluster: &Cluster, id: u64) {
    fs::create_dir_all(cluster.data(id)).expect("a folder");
    fs::write(cluster.data(id).join("migrated-from"), "461fb13\n").expect("is written");
}

fn builder(endpoint: &str) -> ClientBuilder {
    Client::builder(vec![endpoint.parse().expect("an endpoint")]).timeout(Duration::from_secs(10))
}

fn without_token(cluster: &Cluster, id: u64) -> Client {
    builder(cluster.http(id)).build().expect("a client")
}

/// The command line of somebody who has set no token.
fn coracle(cluster: &Cluster, arguments: &[&str]) -> Output {
    let output = cluster
        .command(arguments)
        .env_remove("CORACLE_TOKEN")
        .output();
    output.expect("coracle runs")
}

fn coracle_ok(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = coracle(cluster, arguments);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Sends a request without a token; `head` is what follows its first line.
fn send(cluster: &Cluster, id: u64, line: &str, head: &str) -> Result<(u16, TcpStream), String> {
    let asked = || {
        let mut stream = TcpStream::connect(cluster.addresses(id).1)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        write!(
            stream,
            "{line} HTTP/1.1\r\nConnection: close\r\n{head}\r\n\r\n"
        )?;
        let mut first = [0; 12];
        stream.read_exact(&mut first)?;
        std::io::Result::Ok((first, stream))
    };
    let (first, stream) = asked().map_err(|error| error.to_string())?;
    let status = String::from_utf8_lossy(&first[9..]).parse();
    Ok((status.expect("a status"), stream))
}

fn status_of(cluster: &Cluster, id: u64) -> Result<u16, String> {
    let head = "Host: localhost\r\nCoracle-Timeout: 1s";
    Ok(send(cluster, id, "GET /v1/status", head)?.0)
}

fn until_answers(cluster: &Cluster, id: u64, wanted: u16) {
    eventually("an answer without a token", || {
        match status_of(cluster, id)? {
            status if status == wanted => Ok(()),
            status => Err(format!("n{id} answers {status}, not {wanted}")),
        }
    });
}

/// Waits for the expected response, and asserts that no request is admitted meanwhile.
fn stays_closed_until(cluster: &Cluster, id: u64, wanted: &[u16]) {
    eventually("a refusal", || match status_of(cluster, id)? {
        200 => panic!("n{id} serves without a token"),
        status if wanted.contains(&status) => Ok(()),
        status => Err(format!("n{id} answers {status}")),
    });
}

fn until_logged(cluster: &Cluster, id: u64, words: &str) {
    eventually(words, || match cluster.log(id).contains(words) {
        true => Ok(()),
        false => Err(format!("n{id} has not said it")),
    });
}

fn until_feature(cluster: &Cluster, wanted: &Value) {
    eventually("the feature", || {
        let status = coracle(cluster, &["status", "-o", "json"]).stdout;
        let status: Value = serde_json::from_slice(&status).map_err(|e| e.to_string())?;
        let features = status["releases"]["features"].as_array();
        match features.is_some_and(|features| features.contains(wanted)) {
            true => Ok(()),
            false => Err(status["releases"].to_string()),
        }
    });
}

fn in_use() -> Value {
    json!({"name": "tokenless", "in_use": true, "lacking": []})
}

#[test]
fn programs_get_in_until_one_command_turns_tokens_on() {
    let cluster = started(3, &[1, 2, 3]);
    for id in cluster.ids() {
        until_answers(&cluster, id, 200);
        until_logged(&cluster, id, "coracle token enable");
    }
    let kv = plugin("kv");
    coracle_ok(
        &cluster,
        &["fsm", "create", "kv", kv.to_str().expect("a plain path")],
    );
    let native = without_token(&cluster, 2);
    cluster
        .run(native.apply("kv", "put a 1".into()))
        .expect("is applied");
    let once = ["apply", "kv", "--key", "k", "put", "b", "1", "-o", "json"];
    let first: Value = serde_json::from_str(&coracle_ok(&cluster, &once)).expect("json");
    let answer = |line, head| send(&cluster, 3, line, head).expect("an answer");
    assert_eq!(answer("GET /metrics", "Host: localhost").0, 200);
    assert_eq!(answer("GET /v1/status", "Host: db.example").0, 403);
    let page = "Host: localhost\r\nOrigin: https://app.example";
    assert_eq!(answer("POST /v1/fsms/kv/snapshot", page).0, 403);
    let wrong = "Host: localhost\r\nAuthorization: Bearer x";
    assert_eq!(answer("GET /v1/status", wrong).0, 401);
    let authority = fs::read_to_string(cluster.config(1).with_file_name("ca.crt"));
    let encrypted = builder(&cluster.http(1).replace("http:", "https:"));
    let encrypted = encrypted
        .authority(authority.expect("init made it"))
        .build();
    let refused = cluster.run(encrypted.expect("a client").status());
    assert_eq!(
        refused.expect_err("over TLS").code(),
        Some(Code::Unauthorized)
    );
    let status = coracle_ok(&cluster, &["status"]);
    assert!(
        status.contains("warning: access tokens are off"),
        "{status}"
    );
    assert_eq!(
        status
            .matches(concat!(env!("CARGO_PKG_VERSION"), " ("))
            .count(),
        3,
        "{status}"
    );
    let (opened, mut events) = answer("GET /v1/events", "Host: localhost");
    assert_eq!(opened, 200);

    let token = coracle_ok(&cluster, &["token", "enable"]);

    for id in cluster.ids() {
        assert_eq!(status_of(&cluster, id), Ok(401), "n{id}");
    }
    let refused = cluster.run(native.apply("kv", "put a 2".into()));
    assert_eq!(
        refused.expect_err("its connection is open").code(),
        Some(Code::Unauthorized)
    );
    events
        .read_to_end(&mut Vec::new())
        .expect("the stream ends");
    // The context has the token, and whoever missed the answer gets the same one again.
    assert_eq!(coracle_ok(&cluster, &["token", "enable"]), token);
    assert!(!coracle_ok(&cluster, &["status"]).contains("warning"));
    let again: Value = serde_json::from_str(&coracle_ok(&cluster, &once)).expect("json");
    assert_eq!(
        (&again["index"], &again["replayed"]),
        (&first["index"], &json!(true))
    );
    let admin = builder(cluster.http(1))
        .token(token.trim())
        .build()
        .expect("a client");
    let id = &cluster.run(admin.access()).expect("is an admin").tokens[0].id;
    let last = cluster.run(admin.revoke_access(id));
    assert_eq!(
        last.expect_err("it is the last").code(),
        Some(Code::Conflict)
    );
    for id in cluster.ids() {
        assert!(!cluster.log(id).contains(token.trim()));
    }
}

#[test]
fn a_node_that_missed_the_first_token_lets_nobody_in() {
    let mut cluster = started(3, &[1, 2, 3]);
    until_feature(&cluster, &in_use());
    until_answers(&cluster, 3, 200);
    cluster.kill(3);
    until_answers(&cluster, 1, 200);
    cluster.coracle_ok(&["token", "enable", "--endpoint", cluster.http(1)]);
    cluster.kill(1);
    cluster.kill(2);

    cluster.start_node(3);
    stays_closed_until(&cluster, 3, &[503, 504]);

    // A forced recovery to this single node does not open the cluster either.
    cluster.kill(3);
    let folder = cluster.config(3).to_str().expect("a plain path");
    coracle_ok(&cluster, &["recover", folder, "--yes"]);
    cluster.start_node(3);
    stays_closed_until(&cluster, 3, &[401]);
    until_logged(&cluster, 3, "no client can authenticate:");
}

#[test]
fn a_node_that_is_cut_off_stops_serving_without_a_token() {
    let cluster = started(3, &[1, 2, 3]);
    until_feature(&cluster, &in_use());
    until_answers(&cluster, 3, 200);
    cluster.pause(3);
    until_answers(&cluster, 1, 200);
    cluster.coracle_ok(&["token", "enable", "--endpoint", cluster.http(1)]);
    cluster.pause(1);
    cluster.pause(2);

    cluster.resume(3);

    stays_closed_until(&cluster, 3, &[401, 503, 504]);
}

#[test]
fn a_marker_on_a_minority_opens_nothing_and_the_named_remedy_works() {
    let mut cluster = started(3, &[1]);
    for id in cluster.ids() {
        stays_closed_until(&cluster, id, &[401]);
        until_logged(&cluster, id, "no client can authenticate:");
        assert!(cluster.log(id).contains("sha256sum"));
    }
    assert!(!coracle(&cluster, &["token", "enable"]).status.success());

    for id in cluster.ids() {
        cluster.kill(id);
        name_admin(&cluster, id);
        cluster.start_node(id);
    }
    cluster.wait_for_leader();
    cluster.coracle_ok(&["token", "create", "access", "app", "--role", "read"]);
}

#[test]
fn markers_on_a_cluster_with_tokens_open_nothing_and_write_nothing() {
    let mut cluster = Cluster::start(1);
    cluster.coracle_ok(&["token", "create", "access", "app", "--role", "read"]);
    cluster.kill(1);
    forget_admin(&cluster, 1);
    mark(&cluster, 1);

    cluster.start_node(1);

    stays_closed_until(&cluster, 1, &[401]);
    cluster.coracle_ok(&["token", "list"]);
    let releases = cluster.run(cluster.client().releases()).expect("an answer");
    assert!(!releases.tokenless);
    // A new cluster takes up other features by itself, sooner or later.
    let feature = releases
        .features
        .iter()
        .find(|feature| feature.name == "tokenless");
    assert!(!feature.expect("the feature is listed").in_use);
}

#[test]
fn a_first_token_in_one_configuration_turns_tokens_on_everywhere() {
    let mut cluster = laid_out(3, &[1, 2, 3]);
    name_admin(&cluster, 3);
    cluster.start_node(1);
    cluster.start_node(2);
    // A majority is enough to serve, and the feature waits for the node that is down.
    until_answers(&cluster, 1, 200);
    until_feature(
        &cluster,
        &json!({"name": "tokenless", "in_use": false, "lacking": [3]}),
    );

    cluster.start_node(3);

    stays_closed_until(&cluster, 3, &[401]);
    until_answers(&cluster, 1, 401);
    cluster
        .run(cluster.client_of(&[1]).access())
        .expect("the configured token is good");
}

#[test]
fn it_outlasts_all_nodes_that_were_migrated() {
    let mut cluster = started(1, &[1]);
    until_feature(&cluster, &in_use());
    let wanted = CreateTicket {
        role: MemberRole::Voter,
        ttl_seconds: 3600,
        uses: 1,
    };
    let made = cluster.run(without_token(&cluster, 1).create_ticket(&wanted));
    let new = cluster.start_joining(&made.expect("a ticket").ticket);
    until_logged(&cluster, new, "is a voter now");
    eventually("the first node to be removed", || {
        let removed = coracle(&cluster, &["members", "remove", "n1"]);
        removed
            .status
            .success()
            .then_some(())
            .ok_or(format!("{removed:?}"))
    });
    cluster.wait_for_exit(1);

    cluster.kill(new);
    cluster.start_node(new);

    until_answers(&cluster, new, 200);
}
