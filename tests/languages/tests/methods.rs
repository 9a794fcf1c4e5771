//! C, C++ and Zig have methods by name, timers, events, and refusals that undo.

use std::fs;
use std::path::Path;

use coracle_languages::{Project, succeed};

fn passes_the_script(language: &str) {
    let Some(project) = Project::new("reminder", language, "counter") else {
        return;
    };
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("methods");
    let main = format!("main.{language}");
    let folder = project.folder();
    fs::copy(sources.join(language).join(&main), folder.join(&main)).expect("a copy");
    fs::copy(sources.join("script.txt"), folder.join("script.txt")).expect("a copy");
    succeed(project.coracle(&["test"]));
    assert!(project.imports("methods") && !project.imports("store"));
}

#[test]
fn c_reminds() {
    passes_the_script("c");
}

#[test]
fn cpp_reminds() {
    passes_the_script("cpp");
}

#[test]
fn zig_reminds() {
    passes_the_script("zig");
}

/// Nodes treat a plugin by its imports, and it is the linker that drops those of the other kind of machine.
#[test]
fn a_machine_with_one_apply_does_not_import_methods() {
    for language in ["c", "cpp", "zig", "go"] {
        let Some(project) = Project::new("counter", language, "counter") else {
            continue;
        };
        succeed(project.coracle(&["build"]));
        let component = fs::read(project.component()).expect("it was built");
        let text = String::from_utf8_lossy(&component);
        assert!(text.contains("coracle:fsm/state@"), "{language}");
        assert!(!text.contains("coracle:fsm/methods@"), "{language}");
        assert!(!text.contains("coracle:fsm/caller@"), "{language}");
    }
}
