//! States of Rust in a cluster, and beside other crates. The quick tests are those of `coracle-guest`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use coracle_it::{Cluster, binary};
use coracle_languages::{Project, succeed};

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("state/rust")
        .join(file)
}

fn project(name: &str, file: &str) -> Option<Project> {
    let project = Project::new(name, "rust", "counter")?;
    fs::copy(source(file), project.folder().join("src/lib.rs")).expect("a copy");
    Some(project)
}

fn build(project: &Project) -> String {
    succeed(project.coracle(&["build"]));
    project.component().display().to_string()
}

#[test]
fn random_states_go_through_a_backup_and_an_upgrade() {
    let Some(project) = project("rich", "rich/lib.rs") else {
        return;
    };
    let component = build(&project);
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "rich", &component]);
    for seed in ["1", "2", "3", "4", "5"] {
        let backup = cluster.folder().join(seed).display().to_string();
        cluster.coracle_ok(&["apply", "rich", seed]);
        cluster.coracle_ok(&["snapshot", "save", "rich", &backup]);
        cluster.coracle_ok(&["snapshot", "restore", "rich", &backup]);
        cluster.coracle_ok(&["upgrade", "rich", &component]);
        assert_eq!(
            cluster.coracle_ok(&["query", "rich"]).trim_end(),
            "true",
            "seed {seed}"
        );
    }
}

#[test]
fn a_migration_renames_drops_and_retypes_and_a_slip_is_refused() {
    let before = project("shop", "migration/before.rs");
    let (Some(before), Some(after)) = (before, project("migrated", "migration/after.rs")) else {
        return;
    };
    let (before, after) = (build(&before), build(&after));
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "shop", &before]);
    cluster.coracle_ok(&["apply", "shop", "oar"]);

    for _ in 0..2 {
        cluster.coracle_ok(&["upgrade", "shop", &after]);
        assert_eq!(
            cluster.coracle_ok(&["query", "shop"]).trim_end(),
            r#"[["oar"],"2.50"]"#
        );
    }

    let back = cluster.coracle(&["upgrade", "shop", &before]);
    let said = String::from_utf8_lossy(&back.stderr);
    assert!(!back.status.success() && said.contains("`price`"), "{said}");
}

#[test]
fn types_of_other_crates_work() {
    let Some(project) = project("crates", "crates/lib.rs") else {
        return;
    };
    let dependencies = fs::read_to_string(source("crates/dependencies.toml")).expect("the list");
    project.edit(
        "Cargo.toml",
        r#"serde = { version = "1", features = ["derive"] }"#,
        &dependencies,
    );
    let programs = binary();
    let target = programs.ancestors().nth(2).expect("target/debug/coracle");

    let mut cargo = Command::new("nice");
    cargo
        .args(["-n", "10", "cargo", "test", "--lib"])
        .current_dir(project.folder());
    cargo.env("CARGO_TARGET_DIR", target.join("languages"));

    succeed(cargo.output().expect("cargo runs"));
}

#[test]
fn global_generators_never_repeat_and_an_overflow_fails_its_call() {
    let Some(project) = project("dealer", "generators.rs") else {
        return;
    };
    let crates = r#"[dependencies]
        fastrand = "2"
        old = { package = "rand", version = "0.8" }
        rand = "0.9"
        new = { package = "rand", version = "0.10" }"#;
    project.edit("Cargo.toml", "[dependencies]", crates);
    let component = build(&project);
    let cluster = Cluster::start(1);
    cluster.coracle_ok(&["fsm", "create", "dealer", &component]);
    let call = |method: &str| -> [u64; 4] {
        let numbers = cluster.coracle_ok(&["call", "dealer", method]);
        serde_json::from_str(&numbers).expect(&numbers)
    };
    let backups = cluster.folder().join("backups").display().to_string();
    let mut drawn = Vec::from(call("draw"));
    cluster.coracle_ok(&["backup", &backups]);
    drawn.extend(["peek", "peek", "draw"].into_iter().flat_map(call));
    cluster.coracle_ok(&["restore", &backups, "--fsm", "dealer", "--replace"]);
    drawn.extend(call("draw"));
    let distinct = BTreeSet::from_iter(&drawn);
    assert_eq!(distinct.len(), drawn.len(), "{drawn:?}");

    let overdrawn = cluster.coracle(&["call", "dealer", "withdraw", "amount=1"]);
    assert_eq!(overdrawn.status.code(), Some(9), "{overdrawn:?}");
    let balance = cluster.coracle_ok(&["call", "dealer", "withdraw", "amount=0"]);
    assert_eq!(balance.trim_end(), "0");
}
