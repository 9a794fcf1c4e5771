//! The data directory and the backups of 0.3.0 open and continue. `642a4fd/make-folder.sh` describes their contents.

use std::fs;

use coracle_client::LinkState;
use coracle_it::release::V0_3_0;
use coracle_it::{Cluster, HOOK_SECRET, HookResponse, HookServer, eventually, plugin};
use coracle_releases::cli::{adopt_cluster_version, ok, run, wait_for};
use coracle_releases::folder::{check_answers, extract, unpack_release};
use coracle_releases::kept;
use serde_json::Value;

/// Waits until the number of entries in the index of the parcels is `expected`.
fn wait_for_index_entries(cluster: &Cluster, expected: u64) {
    eventually(&format!("{expected} index entries"), || {
        let tables = cluster.run(cluster.client().fsm("depot").tables());
        let tables = tables.map_err(|error| error.to_string())?;
        match tables.iter().find(|table| table.name == "parcels.town") {
            Some(index) if index.rows == expected => Ok(()),
            _ => Err(format!("{tables:?}")),
        }
    });
}

/// Waits until a link of the fsm `sender` has this state and two queued messages.
pub(crate) fn wait_for_backlog(cluster: &Cluster, name: &str, state: LinkState) {
    eventually(&format!("two messages on the {state} link {name}"), || {
        let links = cluster.run(cluster.client().links("sender"));
        let links = links.map_err(|error| error.to_string())?;
        match links.link(name) {
            Some(link) if (link.state, link.backlog) == (state, 2) => Ok(()),
            _ => Err(format!("{links:?}")),
        }
    });
}

fn check_rows(cluster: &Cluster) {
    check_answers(cluster, &kept(V0_3_0).join("answers.txt"));
    // The backfill has indexed 500 rows, and a command has added 10.
    wait_for_index_entries(cluster, 510);
}

fn finish_backfill(cluster: &Cluster) {
    ok(cluster, "fsm limits depot store_bytes=1000000");
    // These rows are in all three layouts, and on both sides of the point where the backfill stopped.
    wait_for(
        cluster,
        "call depot bound_for town=town-1",
        "[1,401,801,1201]",
    );
    wait_for_index_entries(cluster, 1210);
}

fn drain_held_link(cluster: &Cluster) {
    wait_for_backlog(cluster, "held", LinkState::Held);
    ok(cluster, "fsm link sender held --to depot --resend");
    wait_for(cluster, "call depot received", "[1,2]");
}

/// Points the hook at a new server, with additional `flags`, and checks that the backlog arrives there in order.
fn drain_hook(cluster: &Cluster, flags: &str) {
    let server = HookServer::start(|_| HookResponse::status(200));
    let host = server.address();
    fs::write(cluster.folder().join("secret"), HOOK_SECRET).unwrap();
    ok(cluster, &format!("tenant hooks default --allow {host}"));
    ok(
        cluster,
        format!("fsm link sender hook --url http://{host}/ {flags}").trim(),
    );
    wait_for(cluster, "call sender confirmed", "3,4");
    let requests = server.requests();
    let ids: Vec<Value> = requests
        .iter()
        .filter(|request| request.earlier_tries == 0)
        .map(|request| request.body.parse::<Value>().unwrap()["data"]["id"].take())
        .collect();
    assert_eq!(ids, [3, 4]);
}

fn check_replica_counts(cluster: &Cluster) {
    let client = cluster.client();
    for (fsm, count) in [("depot", None), ("sender", Some(3)), ("shop/pair", Some(2))] {
        let placed = cluster.run(client.replicas(fsm)).unwrap();
        assert_eq!(placed.replicas, count, "{fsm}");
    }
    let rule = cluster.run(client.placement()).unwrap().tenants["shop"];
    assert_eq!((rule.replicas, rule.max), (Some(2), Some(2)));
}

/// Checks what a restore of either backup must bring back.
fn check_restored(cluster: &Cluster) {
    check_rows(cluster);
    finish_backfill(cluster);
    drain_held_link(cluster);
    wait_for_backlog(cluster, "hook", LinkState::Held);
    drain_hook(cluster, "--secret-file secret --ordered --resend");
    // Both ends of this link were saved in one cut, so the link is still open.
    ok(cluster, "call sender ship link=far id=6");
    wait_for(cluster, "call sender confirmed", "[1,2,3,4,5,6]");
    assert_eq!(ok(cluster, "call far received"), "[5,6]");
}

#[test]
fn the_folder_opens_with_its_rows_backfill_backlogs_and_placement() {
    let mut cluster = unpack_release(V0_3_0);
    cluster.start_node(1);
    cluster.start_node(2);
    assert_eq!(ok(&cluster, "call sender confirmed"), "[5]");
    wait_for_backlog(&cluster, "far", LinkState::Open);
    wait_for_backlog(&cluster, "hook", LinkState::Open);
    cluster.start_node(3);
    wait_for(&cluster, "call far received", "[5,6,7]");

    check_replica_counts(&cluster);
    let far = cluster.run(cluster.client().replicas("far")).unwrap();
    assert_eq!(far.nodes, [3]);
    check_rows(&cluster);
    let late = ok(&cluster, "call depot shelves_in hall=west");
    assert_eq!(late, r#"[{"label":"late"}]"#);

    // The same source, built with today's SDK, builds the whole index and receives the old messages.
    adopt_cluster_version(&cluster);
    fs::copy(
        plugin("release-642a4fd"),
        cluster.folder().join("next.wasm"),
    )
    .unwrap();
    let refused = run(&cluster, "upgrade depot next.wasm");
    let reason = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && reason.contains("store_bytes"),
        "{reason}"
    );
    check_rows(&cluster);
    ok(&cluster, "fsm limits depot store_bytes=1000000");
    ok(&cluster, "upgrade depot next.wasm");
    finish_backfill(&cluster);
    drain_held_link(&cluster);
    drain_hook(&cluster, "");
    wait_for(&cluster, "call sender confirmed", "[1,2,3,4,5,6,7]");
    for fsm in ["depot", "sender"] {
        cluster.converged_chain(fsm);
    }
}

#[test]
fn the_backup_without_a_key_becomes_a_new_cluster() {
    let saved = tempfile::tempdir().unwrap();
    extract(&kept(V0_3_0).join("backups.tar.gz"), saved.path());
    let location = saved.path().join("plain");
    let (cluster, _) = Cluster::restore(&[location.to_str().unwrap(), "--nodes", "3"]);
    check_replica_counts(&cluster);
    check_restored(&cluster);
}

#[test]
fn the_backup_with_a_key_is_verified_and_restored_into_a_running_cluster() {
    let cluster = Cluster::start(3);
    extract(&kept(V0_3_0).join("backups.tar.gz"), cluster.folder());
    assert!(!run(&cluster, "restore encrypted").status.success());
    ok(&cluster, "backup verify encrypted --key backup.key");
    ok(&cluster, "restore encrypted --key backup.key");
    check_restored(&cluster);
}
