//! Tests that Go states survive saving and restoring unchanged.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

/// Builds one of the machines in `state/go`.
fn built(name: &str) -> Option<Project> {
    let project = Project::new("machine", "go", "counter")?;
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("state/go/{name}.go"));
    fs::copy(source, project.folder().join("main.go")).expect("a copy");
    succeed(project.coracle(&["build"]));
    Some(project)
}

/// The SDK's own tests, which have the property test.
fn own_tests(experiment: &str) {
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../guest-sdk/go");
    let mut go = Command::new("go");
    go.current_dir(sdk).env("GOEXPERIMENT", experiment);
    succeed(
        go.args(["test", "./coracle/..."])
            .output()
            .expect("Go runs"),
    );
}

#[test]
fn the_sdk_passes_its_own_tests_with_either_json() {
    if Project::new("units", "go", "counter").is_none() {
        return;
    }
    own_tests("");
    // Go 1.24 does not know the experiment.
    let mut probe = Command::new("go");
    probe.env("GOEXPERIMENT", "jsonv2").args(["list", "errors"]);
    if probe.output().expect("Go runs").status.success() {
        own_tests("jsonv2");
    }
}

#[test]
fn random_states_go_through_export_restore_and_upgrade() {
    let Some(project) = built("random") else {
        return;
    };
    let component = project.component().display().to_string();
    let cluster = Cluster::start(1);
    let file = cluster.folder().join("saved").display().to_string();
    let checked = || cluster.coracle_ok(&["query", "random"]);
    cluster.coracle_ok(&["fsm", "create", "random", &component]);
    for seed in 0..20 {
        let order = format!(r#"{{"seed":{seed},"links":1000}}"#);
        cluster.coracle_ok(&["apply", "random", &order]);
    }
    assert_eq!(checked().trim_end(), "[20,20000]");

    cluster.coracle_ok(&["snapshot", "save", "random", &file]);
    cluster.coracle_ok(&["apply", "random", r#"{"seed":20}"#]);
    cluster.coracle_ok(&["snapshot", "restore", "random", &file]);
    assert_eq!(checked().trim_end(), "[20,20000]");

    cluster.coracle_ok(&["upgrade", "random", &component]);
    assert_eq!(checked().trim_end(), "[20,20000]");

    let typo = cluster.coracle(&["apply", "random", r#"{"seeds":1}"#]);
    let said = String::from_utf8_lossy(&typo.stderr);
    assert!(said.contains("malformed: seeds"), "{typo:?}");
}

#[test]
fn generators_in_package_variables_differ_between_fsms_and_upgrades() {
    let Some(project) = built("generators") else {
        return;
    };
    let component = project.component().display().to_string();
    let cluster = Cluster::start(3);
    let draw = |fsm: &str| -> [i64; 2] {
        let numbers = cluster.coracle_ok(&["apply", fsm, "draw"]);
        serde_json::from_str(&numbers).expect(&numbers)
    };
    let mut drawn = Vec::new();
    let names = ["first", "b", "c", "d", "e", "f", "g", "h"];
    let list = cluster.folder().join("names.txt");
    fs::write(&list, names.join("\n")).expect("a file");
    let list = list.display().to_string();
    // Some of these start in the same millisecond.
    cluster.coracle_ok(&["fsm", "create-many", &list, &component]);
    drawn.extend(names.into_iter().flat_map(draw));
    cluster.coracle_ok(&["upgrade", "first", &component]);
    drawn.extend(draw("first"));
    let distinct = BTreeSet::from_iter(&drawn);
    assert_eq!(distinct.len(), drawn.len(), "{drawn:?}");
    // The chain covers the results, so it differs if a replica had other seeds.
    cluster.converged_chain("first");
}

#[test]
fn a_field_is_renamed_dropped_and_retyped() {
    let (Some(before), Some(after)) = (built("shop_before"), built("shop_after")) else {
        return;
    };
    let [before, after] =
        [&before, &after].map(|project| project.component().display().to_string());
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "shop", &before]);
    cluster.coracle_ok(&["apply", "shop", "oar"]);

    cluster.coracle_ok(&["upgrade", "shop", &after]);
    cluster.coracle_ok(&["apply", "shop", r#"{"good":"sail","by":"ann"}"#]);
    let back = cluster.coracle(&["upgrade", "shop", &before]);

    let said = String::from_utf8_lossy(&back.stderr);
    assert!(!back.status.success() && said.contains("goods"), "{back:?}");
    assert_eq!(
        cluster.coracle_ok(&["query", "shop"]).trim_end(),
        r#"{"goods":["oar","sail"],"price":250}"#
    );
}
