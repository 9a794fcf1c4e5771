//! A new cluster from a backup, after all machines are lost.

use std::process::Command;

use coracle_client::{FsmState, MemberRole, WatchFrom};
use coracle_it::{Cluster, eventually};
use serde_json::json;

use super::{add_blog, by, check_blog, has, is_in_any_file, json, ok};
use crate::probe::{self, call, next, probe, send, state, until, watch};

fn restored(old: &Cluster, arguments: &str) -> (Cluster, serde_json::Value) {
    let arguments = arguments.replace('@', &format!("{}/", old.folder().display()));
    Cluster::restore(&Vec::from_iter(arguments.split(' ')))
}

#[test]
fn old_clients_go_on_with_their_tokens_and_their_certificate() {
    let old = Cluster::start_with(2, "[limits]\nwatchers = 777");
    let token = add_blog(&old);
    let revoked = json(&old, "token create access gone --role read");
    ok(
        &old,
        &format!("token revoke {}", revoked["id"].as_str().unwrap()),
    );
    ok(&old, "config set snapshot.entries 5555 --all-nodes");
    // The node that is asked has to fetch it.
    ok(&old, "fsm place blog/posts --node n2");
    ok(&old, "backup key key");
    ok(&old, "backup saved --key key");
    for secret in ["blog", "boat"] {
        assert!(!is_in_any_file(&old.folder().join("saved"), secret));
    }
    has(
        &ok(&old, "backup verify saved --key key"),
        "restored and verified",
    );
    let last = json(&old, "apply blog/posts put late 1")["index"]
        .as_u64()
        .unwrap();

    let (new, told) = restored(&old, "@saved --key @key --ca-key @cluster/ca.key");
    let mut principals = Vec::from_iter(
        told["tokens"]
            .as_array()
            .unwrap()
            .iter()
            .map(|token| token["principal"].as_str().unwrap()),
    );
    principals.sort_unstable();
    assert_eq!(principals, ["admin", "writer"]);
    let https = format!(
        "--ca {} --endpoint {}",
        old.folder().join("cluster/ca.crt").display(),
        new.http(1).replace("http:", "https:")
    );
    assert_eq!(
        by(
            &new,
            &token,
            &format!("{https} query blog/posts get boat"),
            0
        ),
        "coracle"
    );
    by(
        &new,
        revoked["token"].as_str().unwrap(),
        "query blog/posts get boat",
        4,
    );
    by(&new, &token, "query blog/posts get late", 9);
    has(
        &by(
            &new,
            &token,
            "-o json apply blog/posts --key once put boat coracle",
            0,
        ),
        r#""replayed":true"#,
    );
    assert!(
        json(&new, "apply blog/posts put new 1")["index"]
            .as_u64()
            .unwrap()
            > last + (1 << 40)
    );
    check_blog(&old, &new);
    has(&ok(&new, "config show"), "5555");
    has(&ok(&new, "config show"), "777");
    let states = [1, 2].map(|at| {
        new.run(new.client_of(&[at]).get_fsm("blog/posts"))
            .unwrap()
            .state
    });
    assert_eq!(states, [FsmState::Elsewhere, FsmState::Running]);
    assert_eq!(told["nodes"][0]["id"], 101, "no id of the old cluster");
    ok(&new, "health --wait 1m");
}

#[test]
fn timers_go_on_while_cursors_and_sessions_end_and_no_index_comes_twice() {
    let old = probe::start(1, "");
    let mut events = watch(&old, &[1], "", WatchFrom::Now);
    call(
        &old,
        "schedule",
        json!({"method": "ring", "id": 1, "ms": 0}),
    );
    next(&old, &mut events);
    let before = state(&old).index;
    call(
        &old,
        "schedule",
        json!({"method": "ring", "id": 2, "ms": 3_600_000}),
    );
    call(
        &old,
        "schedule",
        json!({"method": "ring", "id": 3, "ms": 1500}),
    );
    let session = old
        .run(old.client().session("probe", Default::default()))
        .unwrap()
        .id()
        .unwrap();
    ok(&old, "backup saved");

    let (mut new, _) = restored(&old, "@saved");
    until(&new, "rang", &json!([1, 3]));
    assert_eq!(new.run(probe(&new).timers()).unwrap().pending, 1);
    for from in [events.position().clone(), WatchFrom::Index(before)] {
        let first = new.run(async { probe(&new).watch(&[], from).await?.next().await });
        assert_eq!(first.unwrap_err().problem().unwrap().exact_code(), "reset");
    }
    let head = format!(
        "POST /v1/fsms/probe/apply\r\ncontent-type: application/x-ndjson\r\ncoracle-session: {session}"
    );
    let answer = std::io::read_to_string(send(&new, 1, &head, "draw\n")).unwrap();
    has(&answer, "session-ended");

    // The restored cluster behaves like any other.
    new.kill(1);
    new.start_node(1);
    new.wait_for_leader();
    new.join(MemberRole::Voter);
    new.create_fsm("other", "probe", &[]);
    ok(&new, "snapshot take probe");
    let (reached, _) = new.converged_chain("probe");
    let (again, _) = restored(&old, "@saved");
    assert!(state(&again).index > reached);
}

/// `GOLDEN=write` makes the file of a format that has none yet.
#[test]
fn a_backup_of_format_1_restores() {
    const FILE: &str = "golden/backup.v1.tar.gz";
    let tar = |cluster: &Cluster, how: &str| {
        let mut tar = Command::new("tar");
        tar.args([how, FILE, "-C"]).arg(cluster.folder());
        assert!(
            tar.args(["saved", "key", "token"])
                .status()
                .unwrap()
                .success()
        );
    };
    if coracle_golden::replaces() && !std::fs::exists(FILE).unwrap() {
        let old = Cluster::start(1);
        std::fs::write(old.folder().join("token"), add_blog(&old)).unwrap();
        ok(&old, "backup key key");
        ok(&old, "backup saved --key key");
        tar(&old, "-czf");
    }
    let empty = Cluster::init(1);
    tar(&empty, "-xzf");
    has(
        &ok(&empty, "backup verify saved --key key"),
        "restored and verified",
    );
    let (new, _) = restored(&empty, "@saved --key @key");
    let token = std::fs::read_to_string(empty.folder().join("token")).unwrap();
    assert_eq!(by(&new, &token, "query blog/posts get boat", 0), "coracle");
    let tenant = eventually("the tenant", || {
        new.run(new.client().get_tenant("blog"))
            .map_err(|error| error.to_string())
    });
    assert_eq!((tenant.quotas["fsms"], tenant.signers.len()), (2, 1));
}
