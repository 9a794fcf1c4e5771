//! Tests the plain states of C, C++ and Zig: a state restores unchanged, or saving fails and names the field.

use std::fs;
use std::path::Path;

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

/// Builds a file of `state/` as the main file of a project.
fn built(language: &str, file: &str) -> Option<(Project, String)> {
    let project = Project::new("edges", language, "counter")?;
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("state");
    let main = project.folder().join(format!("main.{language}"));
    fs::copy(sources.join(language).join(file), main).expect("a copy");
    succeed(project.coracle(&["build"]));
    let component = project.component().display().to_string();
    Some((project, component))
}

#[track_caller]
fn refused(cluster: &Cluster, arguments: &[&str], why: &str) {
    let output = cluster.coracle(arguments);
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    assert!(
        !output.status.success() && said.contains(why),
        "{arguments:?}: {said}"
    );
}

/// `question` makes a query of a number. `unsavable` are commands, each with the field that cannot be saved after it.
fn check(language: &str, question: fn(&str) -> String, unsavable: &[(&str, &str)]) {
    let main = format!("main.{language}");
    let (Some(edges), Some(verbatim)) = (built(language, &main), built("c", "verbatim.c")) else {
        return;
    };
    let cluster = Cluster::start(1);
    let backup = cluster.folder().join("backup").display().to_string();
    cluster.coracle_ok(&["fsm", "create", "edges", &edges.1]);
    for (command, field) in unsavable {
        cluster.coracle_ok(&["apply", "edges", command]);
        refused(&cluster, &["upgrade", "edges", &edges.1], field);
    }
    cluster.coracle_ok(&["apply", "edges", "edges"]);
    cluster.coracle_ok(&["snapshot", "save", "edges", &backup]);
    cluster.coracle_ok(&["snapshot", "restore", "edges", &backup]);
    cluster.coracle_ok(&["upgrade", "edges", &edges.1]);
    let is_same = cluster.coracle_ok(&["query", "edges", &question("1")]);
    assert_eq!(is_same.trim_end(), "true");

    cluster.coracle_ok(&["query", "edges", &question("9007199254740992")]);
    refused(
        &cluster,
        &["query", "edges", &question("9007199254740993")],
        "malformed",
    );
    refused(
        &cluster,
        &["query", "edges", r#"{"number":1,"numbre":2}"#],
        "malformed",
    );
    if language == "c" {
        refused(
            &cluster,
            &["apply", "edges", "[99999999999999999999]"],
            "malformed",
        );
    }

    cluster.coracle_ok(&["fsm", "create", "other", &verbatim.1]);
    for (state, why) in [
        (
            "{\"~#state\":1}\n{\"ratio\":{\"~#float\":\"NaN\"}}",
            "only plain JSON",
        ),
        (
            "{\"ratio\":{\"~#float\":\"NaN\"}}\n{\"~#state\":1}",
            "only plain JSON",
        ),
        ("{\"ratio\":1}\n{\"~#state\":1}\n", "only plain JSON"),
        (r#"{"ratio":9007199254740993}"#, "`ratio`"),
        (r#"{"ratio":1e999}"#, "`ratio`"),
        (r#"{"gone":1}"#, "`gone`"),
        ("[]", "the snapshot is"),
    ] {
        cluster.coracle_ok(&["apply", "other", state]);
        refused(&cluster, &["upgrade", "other", &edges.1], why);
    }

    let shop = built(language, &format!("migration.{language}")).expect("its tools are there");
    cluster.coracle_ok(&["apply", "other", r#"{"items":[],"price":1,"gone":1}"#]);
    refused(&cluster, &["upgrade", "other", &shop.1], "the snapshot");
    let former = r#"{"items":["oar"],"visits":1,"price":205}"#;
    cluster.coracle_ok(&["apply", "other", former]);
    for _ in 0..2 {
        cluster.coracle_ok(&["upgrade", "other", &shop.1]);
        let answer = cluster.coracle_ok(&["query", "other"]);
        assert_eq!(answer.trim_end(), "1 at 2.05");
    }
}

fn object(number: &str) -> String {
    format!(r#"{{"number":{number}}}"#)
}

#[test]
fn c_keeps_its_state_or_names_the_field() {
    check("c", str::to_owned, &[("unsavable", "`notes[0].mean`")]);
}

#[test]
fn cpp_keeps_its_state_or_names_the_field() {
    check("cpp", object, &[("unsavable", "`notes[0].mean`")]);
}

#[test]
fn zig_keeps_its_state_or_names_the_field() {
    check(
        "zig",
        object,
        &[("unsavable", "`notes[0].mean`"), ("shared", "`next`")],
    );
}
