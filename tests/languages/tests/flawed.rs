//! Plugins with one flaw each, which `coracle test` has to name.

use std::fs;
use std::path::{Path, PathBuf};

use coracle_languages::{Project, succeed};

/// Each flawed plugin, with its language and the rules that may be reported for it.
const FLAWED: &[(&str, &str, &[&str])] = &[
    ("alarm", "c", &["timer-gone"]),
    ("average", "c", &["lost-state"]),
    ("basket", "c", &["lost-state"]),
    ("dice", "python", &["lost-state"]),
    ("guestbook", "c", &["stack"]),
    ("handles", "c", &["lost-state"]),
    ("history", "zig", &["lost-state"]),
    ("initials", "rust", &["input"]),
    ("latest", "zig", &["refused-writes"]),
    ("lru", "go", &["query-writes"]),
    ("meter", "c", &["lost-state"]),
    ("motto", "c", &["leak"]),
    ("notes", "c", &["unread-state"]),
    // It answers with the first key of a map only, in which no order can be seen.
    ("pool", "go", &["lost-state"]),
    ("prices", "c", &["upgrade"]),
    ("raffle", "python", &["lost-state", "order"]),
    ("ranking", "cpp", &["cost"]),
    ("seats", "zig", &["trap"]),
    ("stock", "c", &["checks-first"]),
    ("subscribers", "javascript", &["lost-state"]),
    ("todo", "rust", &["upgrade"]),
    ("tickets", "javascript", &["drift"]),
    ("transfer", "zig", &["refused-writes"]),
    ("visits", "c", &["lost-state"]),
];

#[test]
fn every_flaw_is_named() {
    let mut missed = Vec::new();
    for (name, language, rules) in FLAWED {
        let Some(project) = Project::new(name, language, "counter") else {
            continue;
        };
        let sources = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("flawed")
            .join(name);
        let older = older(&project, &sources);
        copy(&sources, &project.folder());
        // Only a plugin of an earlier SDK can keep the changes of a refused command.
        match rules {
            ["refused-writes"] => project.edit("coracle.zig", "version5.enable();", ""),
            ["checks-first"] => project.edit("coracle.h", "REFUSED) | CORACLE_UNDO", "REFUSED)"),
            _ => {}
        }
        let older = older.as_deref().and_then(Path::to_str);
        let from = older.map(|older| ["--from", older]);
        let arguments = ["test", "-o", "json"]
            .into_iter()
            .chain(from.into_iter().flatten());
        let output = project.coracle(&arguments.collect::<Vec<_>>());
        let report = String::from_utf8_lossy(&output.stdout).into_owned();
        let named = |rule: &&str| report.contains(&format!("\"rule\":\"{rule}\""));
        if output.status.success() || !rules.iter().any(named) {
            let errors = String::from_utf8_lossy(&output.stderr);
            missed.push(format!("{name}: {report}{errors}"));
        }
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

/// The build that an upgrade begins with, if the flaw is in the upgrade.
fn older(project: &Project, sources: &Path) -> Option<PathBuf> {
    let older = sources.join("older");
    if !older.is_dir() {
        return None;
    }
    copy(&older, &project.folder());
    succeed(project.coracle(&["build"]));
    let component = project.component();
    let kept = component.with_extension("older");
    fs::rename(component, &kept).expect("the component can be renamed");
    Some(kept)
}

/// Puts the author's files over those of the template.
fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).expect("a folder with sources") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            fs::create_dir_all(&target).expect("a folder");
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("a copy");
        }
    }
}

#[test]
fn new_fields_and_random_answers_are_no_flaws() {
    let Some(project) = Project::new("sound", "go", "counter") else {
        return;
    };
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("sound");
    project.keep_as_old();
    copy(&sources, &project.folder());

    let report = succeed(project.coracle(&["test", "--from", "old.wasm"]));

    assert!(report.contains("`/calls` is new"), "{report}");
}
