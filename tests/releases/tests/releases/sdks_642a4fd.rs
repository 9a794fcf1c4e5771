//! The plugin of each SDK of 0.3.0 runs from its export. The same source, built with today's SDK, then takes over its
//! rows, indexes, timers and messages. `642a4fd/make-plugins.sh` made the plugins and the exports.

use std::fs;
use std::path::Path;

use coracle_it::release::{V0_3_0, export};
use coracle_it::{Cluster, eventually};
use coracle_languages::{Project, succeed};
use coracle_releases::cli::{ok, run, wait_for};
use coracle_releases::folder::extract;
use coracle_releases::kept;

/// A booking's code without its last digit.
const CODE: &str = "abcdef00-0000-4000-8000-00000000000";

/// Starts a node on which the fsms `old` and `new` both have the released plugin and its exported state.
fn restored(release: &str, language: &str) -> Cluster {
    let cluster = Cluster::start(1);
    let archive = kept(release).join(format!("sdks/{language}.tar.xz"));
    extract(&archive, cluster.folder());
    for fsm in ["old", "new"] {
        let files = format!("{language}.wasm --from-snapshot {language}.snapshot");
        ok(&cluster, &format!("fsm create {fsm} {files}"));
    }
    cluster
}

/// Builds the file `main` of `sources` with today's SDK, and upgrades `new`. Returns false if the tools are missing.
fn upgrade(cluster: &Cluster, language: &str, sources: &Path, main: &str) -> bool {
    let Some(project) = Project::new("rebuilt", language, "counter") else {
        return false;
    };
    fs::copy(sources.join(main), project.folder().join(main)).unwrap();
    // The update deletes `checks_first`. None of these sources reschedules a timer.
    succeed(project.coracle(&["sdk", "update", "--timers-reviewed"]));
    succeed(project.coracle(&["build"]));
    fs::copy(project.component(), cluster.folder().join("new.wasm")).unwrap();
    ok(cluster, "upgrade new new.wasm");
    true
}

fn check_bookings(cluster: &Cluster, fsm: &str) {
    let call = |line: &str| ok(cluster, &format!("call {fsm} {line}"));
    assert_eq!(call("in_hall hall=east"), "[-2,1]");
    assert_eq!(call("with_fare fare=full"), "[1,3]");
    assert_eq!(call(&format!("with_code code={CODE}2")), "[-2]");

    // New index entries must collide with the stored ones, and sort among them.
    let book =
        format!("call {fsm} book hall=east seat=4 fare=full at=2026-02-15T00:00:00Z price=1");
    let duplicate = run(cluster, &format!("{book} code={CODE}1"));
    let error = String::from_utf8_lossy(&duplicate.stderr);
    assert!(error.contains("refused by the fsm"), "{duplicate:?}");
    ok(cluster, &format!("{book} code={CODE}4"));
    assert_eq!(call("with_fare fare=full"), "[1,4,3]");
    assert_eq!(call("since at=2026-01-15T00:00:00Z"), "[3,4,1]");

    // A seat is confirmed if both its queued message and the arguments of its answer equal its row.
    ok(
        cluster,
        &format!("fsm link {fsm} audit --to {fsm} --resend"),
    );
    wait_for(
        cluster,
        &format!("call {fsm} confirmed_seats"),
        "[-2,1,3,4]",
    );

    // Releasing a seat cancels its timer by the arguments.
    wait_for(cluster, &format!("fsm show {fsm}"), "timers: 4");
    for (hall, seat) in [("east", -2), ("east", 1), ("east", 4), ("eastern", 3)] {
        call(&format!("release hall={hall} seat={seat}"));
    }
    wait_for(cluster, &format!("fsm show {fsm}"), "timers: 0");
    wait_until_empty(cluster, fsm);
}

/// Waits until neither a row nor an index entry is left.
fn wait_until_empty(cluster: &Cluster, fsm: &str) {
    eventually("all tables and indexes to be empty", || {
        let tables = cluster.run(cluster.client().fsm(fsm).tables()).unwrap();
        tables.is_empty().then_some(()).ok_or(format!("{tables:?}"))
    });
}

pub(crate) fn bookings_continue(release: &str, language: &str, main: &str) {
    let cluster = restored(release, language);
    check_bookings(&cluster, "old");
    let sources = kept(V0_3_0).join("programs/bookings");
    if upgrade(&cluster, language, &sources, main) {
        check_bookings(&cluster, "new");
    }
}

fn check_notes(cluster: &Cluster, fsm: &str) {
    let call = |line: &str| ok(cluster, &format!("call {fsm} {line}"));
    assert_eq!(call("get key=boat"), r#""coracle""#);
    call("put key=hull text=willow");
    assert_eq!(call("before key=z"), r#"["hull","boat"]"#);
}

pub(crate) fn notes_continue(release: &str, language: &str) {
    let cluster = restored(release, language);
    check_notes(&cluster, "old");
    let sources = cluster.folder().join("sources");
    export(
        release,
        &format!("tests/languages/methods/store/{language}"),
        &sources,
    );
    if upgrade(&cluster, language, &sources, &format!("main.{language}")) {
        check_notes(&cluster, "new");
    }
}

#[test]
fn rust() {
    bookings_continue(V0_3_0, "rust", "src/lib.rs");
}

#[test]
fn python() {
    bookings_continue(V0_3_0, "python", "main.py");
}

#[test]
fn javascript() {
    bookings_continue(V0_3_0, "javascript", "main.js");
}

#[test]
fn go() {
    bookings_continue(V0_3_0, "go", "main.go");
}

#[test]
fn c() {
    notes_continue(V0_3_0, "c");
}

#[test]
fn cpp() {
    notes_continue(V0_3_0, "cpp");
}

#[test]
fn zig() {
    notes_continue(V0_3_0, "zig");
}
