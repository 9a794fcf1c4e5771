//! Plugins of the first two releases: their sources read their old states, and their builds upgrade to today's.

use std::path::Path;

use coracle_client::{EventFilter, EventKind, Happening, SetTenant};
use coracle_guest::TestHost;
use coracle_it::{Cluster, plugin};
use coracle_releases::kept;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn said(cluster: &Cluster, arguments: &[&str]) -> String {
    cluster.coracle_ok(arguments).trim_end().to_owned()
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
