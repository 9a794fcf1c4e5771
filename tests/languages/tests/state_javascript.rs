//! Tests that JavaScript and TypeScript states survive saving and restoring unchanged.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

fn files(folder: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let entries = fs::read_dir(folder).expect("the sources");
    entries
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

/// Gives a project the files of a directory of `state/javascript`, and the packages that they import.
fn fill(project: &Project, folder: &str, packages: &[&str]) {
    for file in files(&format!("state/javascript/{folder}")) {
        let name = file.file_name().expect("a name");
        fs::copy(&file, project.folder().join(name)).expect("a copy");
    }
    let mut npm = Command::new("npm");
    npm.args(["install", "--prefer-offline"]).args(packages);
    let installed = npm.current_dir(project.folder()).output();
    succeed(installed.expect("npm runs"));
}

fn built(project: &Project) -> String {
    succeed(project.coracle(&["build"]));
    project.component().display().to_string()
}

#[track_caller]
fn assert_refused(output: &Output, parts: &[&str]) {
    let told = [&output.stdout[..], &output.stderr[..]].concat();
    let told = String::from_utf8_lossy(&told);
    assert!(!output.status.success(), "{told}");
    assert!(parts.iter().all(|part| told.contains(part)), "{told}");
    assert!(!told.contains("backtrace"), "{told}");
}

#[test]
fn the_sdk_passes_its_own_tests() {
    if Project::new("units", "javascript", "counter").is_some() {
        let mut tests = files("../../guest-sdk/javascript/test");
        tests.retain(|file| file.to_string_lossy().ends_with(".test.js"));
        let tested = Command::new("node").arg("--test").args(tests).output();
        succeed(tested.expect("Node.js runs"));
    }
}

#[test]
fn a_fallback_of_a_schema_replaces_only_invalid_arguments() {
    if let Some(project) = Project::new("fallbacks", "javascript", "counter") {
        fill(&project, "fallbacks", &["zod@4", "valibot@1"]);
        let test = project.folder().join("fallbacks.test.js");
        succeed(
            Command::new("node")
                .arg("--test")
                .arg(test)
                .output()
                .expect("Node.js runs"),
        );
    }
}

#[test]
fn random_states_go_through_a_backup_and_an_upgrade() {
    let Some(project) = Project::new("rich", "javascript", "counter") else {
        return;
    };
    fill(&project, "rich", &["zod@4"]);
    let component = built(&project);
    let cluster = Cluster::start(1);
    let memory = "memory_bytes=33554432";
    cluster.coracle_ok(&["fsm", "create", "rich", &component, "--limit", memory]);
    let apply = |command: &str| cluster.coracle_ok(&["apply", "rich", command]);
    let state = || cluster.coracle_ok(&["query", "rich", "all"]);

    for seed in 1..=5 {
        apply(&format!(r#"{{"op":"scramble","seed":{seed}}}"#));
        let before = state();
        let file = cluster.folder().join(format!("{seed}.snapshot"));
        let file = file.display().to_string();
        cluster.coracle_ok(&["snapshot", "save", "rich", &file]);
        apply(r#"{"op":"scramble","seed":0}"#);
        cluster.coracle_ok(&["snapshot", "restore", "rich", &file]);
        assert_eq!(state(), before, "seed {seed}");
        cluster.coracle_ok(&["upgrade", "rich", &component]);
        assert_eq!(state(), before, "seed {seed}");
    }

    let echo = apply(r#"{"op":"echo","id":1234567890123456789}"#);
    assert!(echo.starts_with(r#"{"id":1234567890123456789,"#), "{echo}");
    for (command, why) in [
        (r#"{"op":"echo","id":13}"#, "unlucky"),
        (r#"{"op":"echo","id":1,"di":2}"#, "di: unknown field"),
        (r#"{"op":"scramble","seed":9007199254740993}"#, "malformed"),
    ] {
        assert_refused(&cluster.coracle(&["apply", "rich", command]), &[why]);
    }

    // Together these cycles are larger than the memory that the fsm may have.
    let litter = cluster.folder().join("litter.jsonl");
    let line = "{\"op\":\"litter\",\"cycles\":10}\n";
    fs::write(&litter, line.repeat(5000)).expect("a file");
    cluster.coracle_ok(&["apply", "rich", "--lines", &litter.display().to_string()]);
    apply(r#"{"op":"litter","cycles":100}"#);

    // This fuel limit is too low for a collection beside these objects, which the host pays for.
    apply(r#"{"op":"grow","objects":100000}"#);
    cluster.coracle_ok(&["fsm", "limits", "rich", "command_fuel=20000000"]);
    let litter = litter.display().to_string();
    cluster.coracle_ok(&["apply", "rich", "--lines", &litter, "--concurrency", "1"]);
}

#[test]
fn the_shop_of_the_page_keeps_its_classes() {
    let Some(project) = Project::new("shop", "typescript", "counter") else {
        return;
    };
    fill(&project, "orders", &["zod@4", "decimal.js@10"]);
    let component = built(&project);
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "shop", &component]);
    let apply = |command: &str| cluster.coracle_ok(&["apply", "shop", command]);
    apply(r#"{"op":"order","price":"1.00"}"#);
    apply(r#"{"op":"order","price":"0.10"}"#);

    cluster.coracle_ok(&["upgrade", "shop", &component]);

    assert_eq!(apply(r#"{"op":"cancel","id":1}"#).trim_end(), "true");
    let prices = cluster.coracle_ok(&["query", "shop"]);
    assert_eq!(prices.trim_end(), r#"["0.125"]"#);
}

#[test]
fn a_field_is_only_renamed_by_a_migration() {
    let Some(project) = Project::new("lock", "javascript", "lock") else {
        return;
    };
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "lock", &built(&project)]);
    let claim = r#"acquire {"lock":"door","owner":"ann","seconds":3600}"#;
    cluster.coracle_ok(&["apply", "lock", claim]);

    project.edit("main.js", "tokens", "issued");
    let renamed = built(&project);
    let replayed = cluster.coracle(&["replay", "lock", "--plugin", &renamed]);
    assert_refused(&replayed, &["this.tokens"]);
    let upgraded = cluster.coracle(&["upgrade", "lock", &renamed]);
    assert_refused(&upgraded, &["this.tokens", "formerFields"]);

    fill(&project, "migration", &[]);
    cluster.coracle_ok(&["upgrade", "lock", &built(&project)]);
    let owner = cluster.coracle_ok(&["query", "lock", r#"owner {"lock":"door"}"#]);
    assert_eq!(owner.trim_end(), r#""ann""#);
}

#[test]
fn a_build_names_all_faults_of_the_declarations() {
    let Some(project) = Project::new("faults", "javascript", "counter") else {
        return;
    };
    let fields = "static fieldTypes = { total: 5 };\n  static formerFields = { sum: 5 };";
    project.edit("main.js", "total = 0;", fields);

    let parts = ["Counter.fieldTypes.total", "Counter.formerFields.sum"];
    assert_refused(&project.coracle(&["build"]), &parts);
}
