//! C, C++ and Zig have methods by name, timers, events, and refusals that undo.

use std::fs;
use std::path::Path;

use coracle_languages::{Project, succeed};

/// Makes a project of the machine and the script in a directory of sources.
pub(crate) fn scripted(name: &str, language: &str, sources: &str) -> Option<Project> {
    let project = Project::new(name, language, "counter")?;
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join(sources);
    let main = format!("main.{language}");
    let folder = project.folder();
    fs::copy(sources.join(language).join(&main), folder.join(&main)).expect("a copy");
    fs::copy(sources.join("script.txt"), folder.join("script.txt")).expect("a copy");
    Some(project)
}

fn passes_the_script(language: &str) {
    if let Some(project) = scripted("reminder", language, "methods") {
        succeed(project.coracle(&["test"]));
        assert!(project.imports("methods") && !project.imports("store"));
    }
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

#[test]
fn a_query_in_zig_waits() {
    let Some(project) = scripted("waiter", "zig", "methods") else {
        return;
    };
    project.edit(
        "main.zig",
        "*const Reminder) u64 {",
        r#"*const Reminder) !u64 { if (reminder.rung == 0) return coracle.wait("rang");"#,
    );
    project.edit("script.txt", "  = 0", "  ? rang");
    succeed(project.coracle(&["test"]));
}

/// Nodes treat a plugin by its imports, and it is the linker that drops those of the other kind of machine.
#[test]
fn a_machine_with_one_apply_does_not_import_methods() {
    for language in ["c", "cpp", "zig", "go"] {
        let Some(project) = Project::new("counter", language, "counter") else {
            continue;
        };
        succeed(project.coracle(&["build"]));
        let imported = ["state", "methods", "caller"].map(|interface| project.imports(interface));
        assert_eq!(imported, [true, false, false], "{language}");
    }
}

#[test]
fn an_omitted_argument_of_a_timer_equals_a_default_that_uses_constants() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("defaults");
    for (language, main) in [
        ("rust", "src/lib.rs"),
        ("javascript", "main.js"),
        ("zig", "main.zig"),
    ] {
        let Some(project) = Project::new("snooze", language, "counter") else {
            continue;
        };
        for file in [main, "script.txt"] {
            let source = sources.join(file.trim_start_matches("src/"));
            fs::copy(source, project.folder().join(file)).expect("a copy");
        }
        succeed(project.coracle(&["test"]));
    }
}

#[test]
fn c_and_cpp_refuse_a_time_in_seconds() {
    for (language, delay, time) in [
        ("c", "coracle_after(delay,", "coracle_at_time(2e9 + delay,"),
        (
            "cpp",
            "after<&Reminder::ring>(request.seconds,",
            "at<&Reminder::ring>(2'000'000'000 + request.seconds,",
        ),
    ] {
        let Some(project) = scripted("early", language, "methods") else {
            continue;
        };
        project.edit(&format!("main.{language}"), delay, time);
        let tested = project.coracle(&["test"]);
        let said = String::from_utf8_lossy(&tested.stdout);
        assert!(said.contains("is in a larger unit"), "{tested:?}");
    }
}
