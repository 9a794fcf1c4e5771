//! Passes one state through the four SDKs that support the shared encodings. Each SDK checks the state in its native
//! types.

use std::fs;
use std::path::Path;

use coracle_it::Cluster;
use coracle_languages::{Project, succeed};

/// The project, which owns the file, and its component.
fn built(language: &str, file: &str) -> Option<(Project, String)> {
    let project = Project::new("voyage", language, "counter")?;
    let to = project.folder().join(file);
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("state/voyage");
    fs::copy(sources.join(to.file_name()?), &to).expect("a copy");
    succeed(project.coracle(&["build"]));
    let component = project.component().display().to_string();
    Some((project, component))
}

#[test]
fn the_shared_forms_go_through_all_four_and_come_back_equal() {
    let (Some(javascript), Some(python), Some(go), Some(rust)) = (
        built("javascript", "main.js"),
        built("python", "main.py"),
        built("go", "main.go"),
        built("rust", "src/lib.rs"),
    ) else {
        return;
    };
    let cluster = Cluster::start(1);
    let apply = |command: &str| cluster.coracle_ok(&["apply", "voyage", command]);
    let upgrade = |component: &str| cluster.coracle_ok(&["upgrade", "voyage", component]);
    // The log is written through the map and read through the list, so it shows that both hold one job.
    let is_whole = |log: &str| {
        let verdict = cluster.coracle_ok(&["query", "voyage"]);
        assert_eq!(
            verdict.trim_end(),
            format!(r#"{{"wrong":[],"log":"{log}"}}"#)
        );
    };

    cluster.coracle_ok(&["fsm", "create", "voyage", &javascript.1]);
    apply("fill");
    is_whole("javascript");
    upgrade(&python.1);
    apply("sign");
    is_whole("javascript python");
    upgrade(&go.1);
    apply("sign");
    is_whole("javascript python go");

    let refused = cluster.coracle(&["upgrade", "voyage", &rust.1]);
    let told = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && told.contains("`jobs.a`"),
        "{told}"
    );
    is_whole("javascript python go");

    apply("part");
    upgrade(&rust.1);
    apply("sign");
    is_whole("javascript python go rust");
    upgrade(&javascript.1);
    is_whole("javascript python go rust");
}
