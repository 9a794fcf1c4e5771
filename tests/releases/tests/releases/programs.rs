//! Programs that were written against the crates of each release: built with today's, and run on a node.

#[allow(deprecated, reason = "it was not when the program was written")]
#[path = "../../461fb13/programs/client.rs"]
mod client_461fb13;
#[path = "../../642a4fd/programs/client.rs"]
mod client_642a4fd;
#[allow(deprecated, reason = "it was not when the program was written")]
#[path = "../../944e5cb/programs/client.rs"]
mod client_944e5cb;
#[path = "../../bb35cae/programs/client.rs"]
mod client_bb35cae;

use std::fs;
use std::path::Path;

use coracle_client::{Client, Endpoint, EventFilter, EventKind, Happening, SetTenant};
use coracle_guest::TestHost;
use coracle_it::{Cluster, TOKEN, plugin};
use coracle_releases::kept;

fn endpoint(cluster: &Cluster) -> Endpoint {
    cluster.http(1).parse().unwrap()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn said(cluster: &Cluster, arguments: &[&str]) -> String {
    cluster.coracle_ok(arguments).trim_end().to_owned()
}

#[test]
fn a_client_of_461fb13_runs() {
    let cluster = Cluster::start(1);
    let client = Client::builder(vec![endpoint(&cluster)]).token(TOKEN);
    let seen = cluster.run(client_461fb13::run(client, fs::read(plugin("kv")).unwrap()));
    let expected = [
        "old runs: true",
        r#"{"command_bytes":16}"#,
        "Some(TooLarge)",
        "replayed: true",
        "fresh 1",
        "fresh 1",
        "fresh 1",
        "stale 1",
        "refused: true",
        "told: true",
        "learns",
        "leads: true",
        "removed old",
    ];
    assert_eq!(seen.unwrap(), expected);
}

#[test]
fn a_client_of_944e5cb_runs() {
    let cluster = Cluster::start(1);
    let counter = fs::read(plugin("counter")).unwrap();
    let seen = cluster.run(client_944e5cb::run(endpoint(&cluster), TOKEN, counter));
    let expected = [
        "counter",
        "shop/sum runs with 16",
        "429 too much",
        "till writes",
        "1",
        "3",
        "6",
        "403 not allowed",
        "a snapshot",
        "6",
        "serves 0.1.0: true",
    ];
    assert_eq!(seen.unwrap(), expected);
}

#[test]
fn a_client_and_a_guest_of_0_2_0_run() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("jobs", "release-bb35cae", &[]);
    let seen = cluster.run(client_bb35cae::run(&cluster.client()));
    let expected = [
        "1 1",
        r#""a""#,
        "not-yet",
        "refused",
        "bad-call",
        r#"ready "a""#,
        "1",
        "1",
        "1 pending",
    ];
    assert_eq!(seen.unwrap(), expected);
}

#[test]
fn a_client_and_a_guest_of_0_3_0_run() {
    let cluster = Cluster::start(1);
    let depot = fs::read(plugin("release-642a4fd")).unwrap();
    let seen = cluster.run(client_642a4fd::run(&cluster.client(), depot));
    let expected = [
        "Some(1) on [1]",
        "[1, 401]",
        "parcels has 402 rows",
        "parcels.town has 402 rows",
        "open, 1 sent",
    ];
    assert_eq!(seen.unwrap(), expected);
}

#[test]
fn the_client_reads_the_audit_events_of_a_node() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    let filter = EventFilter {
        kinds: [EventKind::Audit].into(),
        fsm: None,
    };
    let mut events = cluster.run(client.events(&filter, None)).unwrap();
    cluster
        .run(client.set_tenant("shop", &SetTenant::default()))
        .unwrap();
    let what = cluster.run(events.next()).unwrap().unwrap().what;
    assert!(
        matches!(&what, Happening::Administered(deed) if deed.target == "/v1/tenants/shop"),
        "{what:?}"
    );
}

/// Has the plugin's own `snapshot` write the state, and its `restore` read it.
fn save_and_restore(cluster: &Cluster, fsm: &str, change: &str) {
    let file = cluster.folder().join("saved");
    cluster.coracle_ok(&["snapshot", "save", fsm, text(&file)]);
    cluster.coracle_ok(&["apply", fsm, change]);
    cluster.coracle_ok(&["snapshot", "restore", fsm, text(&file)]);
}

#[test]
fn a_guest_of_461fb13_runs() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("ways", "release-461fb13", &[]);
    assert_eq!(said(&cluster, &["apply", "ways", "a b 2.5"]), "2.5");
    save_and_restore(&cluster, "ways", "a b 1");
    assert_eq!(said(&cluster, &["query", "ways", "a b"]), "2.5");
    assert_eq!(said(&cluster, &["query", "ways", "a c"]), "inf");
}

#[test]
fn a_guest_of_944e5cb_runs() {
    let cluster = Cluster::start(1);
    cluster.create_fsm("notes", "release-944e5cb", &[]);
    assert_eq!(said(&cluster, &["apply", "notes", "bread"]), "0");
    save_and_restore(&cluster, "notes", "milk");
    assert_eq!(said(&cluster, &["apply", "notes", "1.5"]), "1");
    let note = r#"{"content":"bread","by":"admin"}"#;
    assert_eq!(said(&cluster, &["query", "notes", "0"]), note);
}

/// The bytes are those that each guest saved when it was built with the SDK of its release.
#[test]
fn guests_read_what_they_saved_with_the_old_sdk() {
    let saved = b"postcard\x01\0\0\0\x01\x01a\x01b\0\0\0\0\0\0\x04@\0\0\0\0\0\0\xf0\x7f";
    let ways = TestHost::<release_461fb13::Ways>::restore(saved).unwrap();
    assert_eq!(ways.query("a b"), Ok("2.5".into()));
    assert_eq!(ways.query("a c"), Ok("inf".into()));

    let saved =
        br#"{"notes":{"0":{"content":"bread"},"1":{"content":1.5,"by":"ann"}},"last_index":2}"#;
    let notes = TestHost::<release_944e5cb::Notes>::restore(saved).unwrap();
    assert_eq!(notes.query("1"), Ok(r#"{"content":1.5,"by":"ann"}"#.into()));
    assert_eq!(
        notes.snapshot().unwrap(),
        saved,
        "the old build can go on with it"
    );
}

fn old_plugins_upgrade(release: &str) {
    let cluster = Cluster::start(1);
    let upgraded = |fsm: &str, name: &str, commands: &[String], query: &str| {
        let old = kept(release).join(format!("plugins/{name}.wasm"));
        cluster.coracle_ok(&["fsm", "create", fsm, text(&old)]);
        for command in commands {
            cluster.coracle_ok(&["apply", fsm, command]);
        }
        cluster.coracle_ok(&["upgrade", fsm, text(&plugin(name))]);
        said(&cluster, &["query", fsm, query])
    };
    // In postcard 49 is the byte `1`, which is JSON too.
    for total in [0, 49, 300, u64::MAX] {
        let parts = [total / 2, total / 2, total % 2].map(|part| part.to_string());
        assert_eq!(
            upgraded(&format!("total-{total}"), "counter", &parts, "x"),
            total.to_string()
        );
    }
    assert_eq!(upgraded("kv", "kv", &["put a 1".into()], "get a"), "1");
    assert_eq!(
        upgraded("kv-v2", "kv-v2", &["put a 1".into()], "get a"),
        "1"
    );
}

#[test]
fn the_examples_of_461fb13_upgrade_to_the_present_ones() {
    old_plugins_upgrade("461fb13");
}

#[test]
fn the_examples_of_944e5cb_upgrade_to_the_present_ones() {
    old_plugins_upgrade("944e5cb");
}
