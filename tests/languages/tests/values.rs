//! Prepares the projects and the node for the matrix of values, and runs it. See `values/README.md`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use coracle_it::{Cluster, binary, eventually, skip};
use coracle_languages::{Project, shared_target, succeed};

/// For each language: the machine and the driver of its test kit, each with its place in a project.
const SOURCES: [(&str, [(&str, &str); 2]); 4] = [
    (
        "rust",
        [("lib.rs", "src/lib.rs"), ("kit.rs", "examples/kit.rs")],
    ),
    (
        "go",
        [("main.go", "main.go"), ("kit_test.go.txt", "main_test.go")],
    ),
    ("javascript", [("main.js", "main.js"), ("kit.js", "kit.js")]),
    ("python", [("main.py", "main.py"), ("kit.py", "kit.py")]),
];

fn matrix() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("values")
}

fn project(language: &str, files: [(&str, &str); 2]) -> Option<Project> {
    let project = Project::new("values", language, "counter")?;
    for (from, to) in files {
        let to = project.folder().join(to);
        fs::create_dir_all(to.parent().expect("a folder")).expect("a folder");
        fs::copy(matrix().join(language).join(from), to).expect("a copy");
    }
    if language == "rust" {
        let crates = concat!(
            "[dependencies]\n",
            include_str!("../values/rust/dependencies.toml")
        );
        project.edit("Cargo.toml", "[dependencies]\n", crates);
    }
    Some(project)
}

/// Builds the Rust machine with `Vec<u8>` instead of its `ByteBuf`, which has no type in the schema and therefore
/// prevents a change of language while a timer is pending.
fn rust_with_typed_bytes() -> Option<Project> {
    let (language, files) = SOURCES[0];
    let project = project(language, files)?;
    project.edit("src/lib.rs", "serde_bytes::ByteBuf", "Vec<u8>");
    succeed(project.coracle(&["build"]));
    Some(project)
}

#[test]
fn a_value_means_the_same_on_every_path() {
    let Some(typed_bytes) = rust_with_typed_bytes() else {
        return;
    };
    let projects = SOURCES
        .into_iter()
        .map(|(language, files)| Some((language, project(language, files)?)));
    let Some(projects) = projects.collect::<Option<Vec<_>>>() else {
        return;
    };
    for (_, project) in &projects {
        succeed(project.coracle(&["build"]));
    }
    let cluster = Cluster::start(1);
    let folders = tempfile::tempdir().expect("a temporary folder");
    symlink(typed_bytes.folder(), folders.path().join("rust-typed")).expect("a link");
    for (language, project) in &projects {
        symlink(project.folder(), folders.path().join(language)).expect("a link");
        let plugin = project.component().display().to_string();
        cluster.coracle_ok(&["fsm", "create", language, &plugin]);
    }
    for (sender, _) in SOURCES {
        for (receiver, _) in SOURCES {
            cluster.coracle_ok(&["fsm", "link", sender, receiver]);
        }
    }
    let token = cluster.coracle_ok(&["token", "create", "access", "values", "--role", "admin"]);
    let tested = Command::new("pytest")
        .args(["-q", "--tb=short", "-p", "no:cacheprovider"])
        .current_dir(matrix())
        .env("CARGO_TARGET_DIR", shared_target())
        .env("CORACLE", binary())
        .env("VALUES_NODE", cluster.http(1).trim_start_matches("http://"))
        .env("VALUES_TOKEN", token.trim())
        .env("VALUES_PROJECTS", folders.path())
        .output();
    match tested {
        Ok(output) => println!("{}", succeed(output)),
        Err(error) => skip(&format!("pytest: {error}")),
    }
}

#[test]
fn a_parameter_changes_between_text_and_bytes_only_without_pending_timers() {
    let Some(project) = Project::new("uploads", "rust", "counter") else {
        return;
    };
    let source = project.folder().join("src/lib.rs");
    fs::copy(matrix().join("rust/timer.rs"), source).expect("a copy");
    succeed(project.coracle(&["build"]));
    let (cluster, plugin) = (Cluster::start(1), project.component().display().to_string());
    cluster.coracle_ok(&["fsm", "create", "uploads", &plugin]);
    cluster.coracle_ok(&["call", "uploads", "add"]);
    project.edit("src/lib.rs", "= String;", "= Vec<u8>;");
    succeed(project.coracle(&["build"]));

    for flags in [&["--plan"][..], &[]] {
        let refused = cluster.coracle(&[&["upgrade", "uploads", &plugin], flags].concat());
        let said = String::from_utf8([refused.stdout, refused.stderr].concat()).expect("text");
        assert!(!refused.status.success(), "{said}");
        assert!(
            said.contains("`digest` changes between text and bytes"),
            "{said}"
        );
    }

    cluster.coracle_ok(&["call", "uploads", "keep"]);
    let probation = ["--probation", "10", "--probation-calls", "1"];
    cluster.coracle_ok(&[&["upgrade", "uploads", &plugin][..], &probation].concat());
    eventually("the probation to roll back", || {
        cluster.coracle(&["call", "uploads", "fail"]);
        let history = cluster.coracle_ok(&["fsm", "history", "uploads", "-o", "json"]);
        history
            .contains("rollback_code")
            .then_some(())
            .ok_or(history)
    });
}
