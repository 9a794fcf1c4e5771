//! Tests where the command line sends a saved token, and which commands change the selected context.

use coracle_client::MemberRole;
use coracle_it::{Cluster, HookResponse, HookServer, TOKEN};

use crate::backups::{by, has, json, ok};

/// Runs a command that has only the saved contexts, asserts its exit code, and returns its stderr.
fn in_context(cluster: &Cluster, line: &str, code: i32) -> String {
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    command.env_remove("CORACLE_TOKEN");
    command.env_remove("CORACLE_ENDPOINTS");
    let output = command.current_dir(cluster.folder()).output().unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {messages}");
    messages
}

fn selected(cluster: &Cluster) -> Option<String> {
    let contexts = json(cluster, "context list");
    let mut contexts = contexts.as_array().unwrap().iter();
    let context = contexts.find(|context| context["selected"] == true)?;
    Some(context["name"].as_str().unwrap().to_owned())
}

#[test]
fn a_saved_token_goes_to_every_member_and_to_no_other_server() {
    let mut cluster = Cluster::start(1);
    let server = HookServer::start(|_| HookResponse::status(404));
    let (own, other) = (cluster.http(1), format!("http://{}", server.address()));
    for line in [
        format!("fsm list --endpoint {other}"),
        format!("status --endpoint {own},{other}"),
        format!("query kv get a --endpoint {other}"),
        format!("ui --endpoint {other}"),
    ] {
        has(&in_context(&cluster, &line, 2), "not a known address");
    }
    assert!(server.requests().is_empty());

    // No command has cached this member yet.
    let joined = cluster.join(MemberRole::Learner);
    let url = cluster.http(joined).replace("127.0.0.1", "localhost");
    in_context(&cluster, &format!("fsm list --endpoint {url}"), 0);
}

#[test]
fn no_token_goes_over_plain_http_to_another_machine() {
    let cluster = Cluster::init(1);
    for line in ["fsm list", "context add office"] {
        let line = format!("{line} --endpoint http://db.invalid:7401");
        has(&by(&cluster, TOKEN, &line, 2), "plain HTTP");
    }
}

#[test]
fn init_and_restore_neither_replace_nor_deselect_a_context() {
    let cluster = Cluster::start(1);
    ok(&cluster, "backup saved");
    let production = selected(&cluster).unwrap();
    for line in [
        "init scratch --hosts scratch.invalid".to_owned(),
        format!("init namesake --hosts namesake.invalid --cluster {production}"),
        "restore saved --new-cluster drill --hosts drill.invalid".to_owned(),
        "-o json restore saved --new-cluster twin --hosts twin.invalid --ca-key cluster/ca.key"
            .to_owned(),
    ] {
        let messages = in_context(&cluster, &line, 0);
        has(
            &messages,
            &format!("the context {production} stays selected"),
        );
        has(&messages, "`coracle context select ");
        assert_eq!(selected(&cluster).as_ref(), Some(&production));
        in_context(&cluster, "fsm list", 0);
    }

    ok(&cluster, &format!("context remove {production}"));
    let restore = "restore saved --hosts db.invalid --new-cluster";
    ok(&cluster, &format!("{restore} unselected --keep-context"));
    assert_eq!(selected(&cluster), None);
    let restored = json(&cluster, &format!("{restore} first"));
    assert_eq!(restored["context"], selected(&cluster).unwrap());
}

#[test]
fn a_named_context_does_not_lose_to_the_environment() {
    let cluster = Cluster::start(1);
    let production = selected(&cluster).unwrap();
    cluster.create_fsm("kv", "kv", &[]);
    let drill = json(&cluster, "init drill --hosts drill.invalid")["context"].take();

    let line = format!("fsm remove kv --context {}", drill.as_str().unwrap());
    has(&by(&cluster, TOKEN, &line, 2), "unset CORACLE_ENDPOINTS");

    has(
        &ok(&cluster, &format!("--context {production} fsm list")),
        "kv",
    );
}

#[test]
fn a_restored_cluster_takes_the_addresses_of_a_context_only_on_request() {
    let cluster = Cluster::start(1);
    ok(&cluster, "backup saved");
    // Neither cluster is started, so nothing listens on the default ports.
    ok(&cluster, "init original --nodes 1");

    let restore = "restore saved --new-cluster copy";
    has(&by(&cluster, TOKEN, restore, 2), "belongs to the context");

    ok(&cluster, &format!("{restore} --base-port 7400"));
}
