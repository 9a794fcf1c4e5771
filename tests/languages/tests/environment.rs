//! Tests the environment that a state machine can observe. The `lock` template covers the time.

use std::fs;
use std::path::Path;

use coracle_languages::{Project, succeed};

#[test]
fn settings_caller_and_random_numbers_reach_a_machine() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("environment");
    let mains = [
        ("rust", "src/lib.rs"),
        ("go", "main.go"),
        ("javascript", "main.js"),
        ("python", "main.py"),
    ];
    for (language, main) in mains {
        let Some(project) = Project::new("witness", language, "counter") else {
            continue;
        };
        for file in [main, "script.txt"] {
            let source = sources.join(file.trim_start_matches("src/"));
            fs::copy(source, project.folder().join(file)).expect("a copy");
        }
        println!("{language}");
        succeed(project.coracle(&["test", "--config", "colour=red"]));
    }
}
