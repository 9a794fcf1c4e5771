//! Prepares the projects and the node for the model-based test of schema changes. See `schema/README.md`.

use std::path::Path;
use std::process::Command;

use coracle_it::{Cluster, TOKEN, binary};
use coracle_languages::{Project, shared_target, succeed};

fn run(script: &str, name: &str, languages: &[&str]) {
    let mut command = Command::new("python3");
    command.arg(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("schema")
            .join(script),
    );
    let projects = languages
        .iter()
        .filter_map(|&language| Some((language, Project::new(name, language, "counter")?)));
    let projects = Vec::from_iter(projects);
    for (language, project) in &projects {
        if *language == "rust" {
            project.edit(
                "Cargo.toml",
                "[dependencies]\n",
                "[dependencies]\ngetrandom = \"0.2\"\n",
            );
        }
        command.arg(format!("{language}={}", project.folder().display()));
    }
    let cluster = Cluster::start(1);
    command
        .env("CARGO_TARGET_DIR", shared_target())
        .env("CORACLE", binary())
        .env("CORACLE_ENDPOINTS", cluster.http(1))
        .env("CORACLE_TOKEN", TOKEN);
    succeed(command.output().expect("python3 runs"));
}

#[test]
fn rust_matches_the_model() {
    run("run.py", "club", &["rust"]);
}

#[test]
fn all_languages_match_the_model() {
    run("run.py", "clubs", &["rust", "go", "javascript", "python"]);
}

#[test]
fn a_migration_sees_other_data_as_of_the_switch() {
    run(
        "changing_inputs.py",
        "inputs",
        &["go", "javascript", "python"],
    );
}
