//! The data directory and the backups of 0.4.0 open and continue. `0a26aa28/make-folder.sh` describes their contents.

use std::fs;

use coracle_client::{Client, Code, LinkState, QueryOptions};
use coracle_it::release::V0_4_0;
use coracle_it::{Cluster, plugin};
use coracle_releases::cli::{adopt_cluster_version, ok, run, wait_for};
use coracle_releases::folder::{check_answers, extract, unpack_release};
use coracle_releases::kept;
use serde_json::{Value, json};

use crate::folder_642a4fd::wait_for_backlog;

/// Checks the states, the rows, and the answers that the idempotency keys replay.
fn check_data(cluster: &Cluster) {
    check_answers(cluster, &kept(V0_4_0).join("answers.txt"));
}

/// Returns a client with the token that the release has created for an fsm.
fn client_of(cluster: &Cluster, fsm: &str) -> Client {
    let tokens = fs::read_to_string(kept(V0_4_0).join("tokens.txt")).unwrap();
    let mut tokens = tokens.lines().filter_map(|line| line.split_once(' '));
    let (_, token) = tokens.find(|(name, _)| *name == fsm).unwrap();
    let builder = Client::builder(vec![cluster.http(1).parse().unwrap()]);
    builder.token(token).build().unwrap()
}

fn check_tokens(cluster: &Cluster) {
    let (writer, reader) = (client_of(cluster, "kv"), client_of(cluster, "shop/depot"));
    cluster
        .run(writer.apply("kv", "put by writer".into()))
        .unwrap();
    let depot = reader.fsm("shop/depot");
    let town = json!({"town": "town-1"});
    let found = cluster.run(depot.query::<Value>("bound_for", &town, QueryOptions::default()));
    assert_eq!(found.unwrap().value, json!([1, 401]));
    let foreign = cluster.run(reader.query("kv", "get boat".into(), QueryOptions::default()));
    assert_eq!(foreign.unwrap_err().code(), Some(Code::Forbidden));
}

/// The released plugin renews a lease by setting an equal timer, which must replace the stored one.
fn check_lease(cluster: &Cluster) {
    wait_for(cluster, "fsm show locks", "timers: 1");
    let holder: Value = ok(cluster, "call locks holder lock=door").parse().unwrap();
    let renew = format!("call locks renew lock=door token={}", holder["token"]);
    ok(cluster, &format!("{renew} seconds=0.1"));
    wait_for(cluster, "call locks holder lock=door", "null");
    wait_for(cluster, "fsm show locks", "timers: 0");
}

fn drain_held_link(cluster: &Cluster) {
    wait_for_backlog(cluster, "held", LinkState::Held);
    ok(cluster, "fsm link sender held --to sender --resend");
    wait_for(cluster, "call sender received", "[1,2]");
}

/// Checks what a restore of either backup must bring back.
fn check_restored(cluster: &Cluster) {
    check_data(cluster);
    check_lease(cluster);
    drain_held_link(cluster);
    // Both ends of this link were saved in one cut, so the link is still open.
    ok(cluster, "call sender ship link=far id=4");
    wait_for(cluster, "call sender confirmed", "[1,2,3,4]");
    assert_eq!(ok(cluster, "call far received"), "[3,4]");
}

#[test]
fn the_folder_keeps_its_keys_tokens_timers_and_messages_through_the_adoption() {
    let mut cluster = unpack_release(V0_4_0);
    cluster.start_node(1);
    cluster.start_node(2);
    assert_eq!(ok(&cluster, "call sender confirmed"), "[3]");
    wait_for_backlog(&cluster, "far", LinkState::Open);
    wait_for(&cluster, "call locks holder lock=gate", "null");
    assert!(ok(&cluster, "query kv get late").contains('1'));
    check_data(&cluster);
    check_tokens(&cluster);
    cluster.start_node(3);
    wait_for(&cluster, "call far received", "[3,4,5]");

    adopt_cluster_version(&cluster);
    check_tokens(&cluster);
    check_data(&cluster);

    // The same source, built with today's SDK, takes over the rows and the queued messages.
    let next = cluster.folder().join("next.wasm");
    fs::copy(plugin("release-642a4fd"), next).unwrap();
    for fsm in ["shop/depot", "sender"] {
        ok(&cluster, &format!("upgrade {fsm} next.wasm"));
    }
    check_data(&cluster);
    check_lease(&cluster);
    drain_held_link(&cluster);
    wait_for(&cluster, "call sender confirmed", "[1,2,3,4,5]");
    for fsm in ["kv", "locks", "shop/depot", "sender"] {
        cluster.converged_chain(fsm);
    }
}

#[test]
fn the_backup_without_a_key_becomes_a_new_cluster() {
    let saved = tempfile::tempdir().unwrap();
    extract(&kept(V0_4_0).join("backups.tar.gz"), saved.path());
    let location = saved.path().join("plain");
    let (mut cluster, _) = Cluster::restore_stopped(&[location.to_str().unwrap(), "--nodes", "1"]);
    cluster.start_node(1);
    // The node compiles four plugins, which takes minutes on a busy machine.
    ok(&cluster, "health --wait 10m");
    check_restored(&cluster);
    check_tokens(&cluster);
}

#[test]
fn the_backup_with_a_key_is_verified_and_restored_into_a_running_cluster() {
    let cluster = Cluster::start(1);
    extract(&kept(V0_4_0).join("backups.tar.gz"), cluster.folder());
    assert!(!run(&cluster, "restore encrypted").status.success());
    ok(&cluster, "backup verify encrypted --key backup.key");
    ok(&cluster, "restore encrypted --key backup.key");
    check_restored(&cluster);
}
