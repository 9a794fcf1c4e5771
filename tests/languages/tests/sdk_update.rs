//! `coracle sdk update` on the SDKs of earlier releases, and the warnings of `coracle build`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use coracle_it::release::{V0_2_0, V0_3_0, export};
use coracle_languages::{LANGUAGES, Project, succeed};
use coracle_node::server::author_options;
use coracle_runtime::Engine;
use serde_json::Value;

use crate::bare::{Bare, compiled};

/// The text files below a directory, by relative path, with Unix line endings.
fn contents(folder: &Path) -> BTreeMap<PathBuf, String> {
    let (mut files, mut pending) = (BTreeMap::new(), vec![folder.to_owned()]);
    while let Some(path) = pending.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            pending.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else if let Ok(text) = fs::read_to_string(&path) {
            let relative = path.strip_prefix(folder).expect("a path in the folder");
            files.insert(relative.to_owned(), text.replace("\r\n", "\n"));
        }
    }
    files
}

fn is_sdk_file(path: &Path) -> bool {
    let path = path.to_string_lossy();
    let is_test = path.ends_with("_test.go") || path.contains("/testdata/");
    (path.starts_with("coracle") || path == "build.js") && !is_test
}

/// Replaces the project's SDK and lock file with the SDK of a commit, as a checkout on Windows has it.
fn install_old_sdk(project: &Project, language: &str, commit: &str) {
    let old = tempfile::tempdir().expect("a temporary folder");
    match language {
        "rust" => {
            export(
                commit,
                "guest-sdk/rust/src",
                &old.path().join("coracle-guest/src"),
            );
        }
        "typescript" => export(commit, "guest-sdk/javascript", old.path()),
        _ => export(commit, &format!("guest-sdk/{language}"), old.path()),
    }
    let folder = project.folder();
    for path in contents(&folder).keys().filter(|path| is_sdk_file(path)) {
        fs::remove_file(folder.join(path)).expect("the file can be removed");
    }
    for (path, text) in contents(old.path()) {
        if is_sdk_file(&path) {
            fs::write(folder.join(path), text.replace('\n', "\r\n"))
                .expect("the file can be written");
        }
    }
}

/// What a successful build prints to standard error.
fn build_messages(project: &Project) -> String {
    let output = project.coracle(&["build"]);
    let messages = String::from_utf8_lossy(&output.stderr).into_owned();
    succeed(output);
    messages
}

#[test]
fn the_sdk_of_each_release_is_updated_in_every_language() {
    let between_releases = "f3a0d28d";
    let commits = [
        ("944e5cb", "0.1.0"),
        (V0_2_0, "0.2.0"),
        (between_releases, "0.2.0"),
        (V0_3_0, "0.3.0"),
    ];
    for language in LANGUAGES {
        let Some(project) = Project::new("updated", language, "counter") else {
            continue;
        };
        let expected = contents(&project.folder());
        for (commit, version) in commits {
            install_old_sdk(&project, language, commit);
            let report = succeed(project.coracle(&["sdk", "update", "-o", "json"]));
            let report: Value = report.parse().unwrap();
            assert_eq!(report["from"], version, "{language} at {commit}");
            let changes = report["changes"].as_array().unwrap();
            let lists_0_3_0 = changes.iter().any(|change| change["version"] == "0.3.0");
            assert_eq!(lists_0_3_0, commit != V0_3_0, "{report}");
            assert!(
                contents(&project.folder()) == expected,
                "{language} at {commit}: {report}"
            );
        }
    }
}

#[test]
fn a_build_warns_until_the_sdk_is_updated_and_edits_need_force() {
    let Some(project) = Project::new("outdated", "c", "counter") else {
        return;
    };
    install_old_sdk(&project, "c", V0_2_0);
    let messages = build_messages(&project);
    assert!(
        messages.contains("outdated: the project has 0.2.0"),
        "{messages}"
    );

    project.edit("coracle.h", "#include", "#  include");
    let before = contents(&project.folder());
    for (flags, code) in [
        (&[][..], 6),
        (&["--dry-run"], 6),
        (&["--dry-run", "--force"], 0),
    ] {
        let output = project.coracle(&[&["sdk", "update"], flags].concat());
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(contents(&project.folder()) == before, "{flags:?}");
    }
    let report = succeed(project.coracle(&["sdk", "update", "--force"]));
    assert!(
        report.contains("replace coracle.h (edited; backup: "),
        "{report}"
    );
    assert!(
        report.contains("Changes in behaviour in 0.3.0:"),
        "{report}"
    );
    assert!(!build_messages(&project).contains("SDK"));
}

#[test]
fn a_javascript_build_names_each_use_of_a_changed_locale_method() {
    let Some(project) = Project::new("locales", "javascript", "counter") else {
        return;
    };
    let source = "export default class Days {
  days = [];
  apply() { this.days.push(new Date().toLocaleDateString()); } // Not .toLocaleString().
  query() { return this.days.toSorted((a, b) => a.localeCompare(b)); }
}";
    fs::write(project.folder().join("main.js"), source).unwrap();
    let messages = build_messages(&project);
    let uses = "0.3.0:\n  main.js:3: toLocaleDateString\n  main.js:4: localeCompare\nFor example";
    assert_eq!(messages.matches(uses).count(), 1, "{messages}");
}

#[test]
fn the_fallback_for_later_go_versions_collects_garbage() {
    let Some(project) = Project::new("fallback", "go", "kv") else {
        return;
    };
    // Every supported Go has the tag go1.24, so this selects the files that a later Go would select.
    for file in ["fallback_wasip1.go", "steps_wasip1.go", "wasip1.s"] {
        project.edit(
            &format!("coracle/collector_{file}"),
            "coracle_fallback_gc",
            "go1.24",
        );
    }
    let engine = Engine::new(author_options()).unwrap();
    let plugin = compiled(&engine, &project);
    let mut fsm = Bare::start(&engine, &plugin, None);
    // Together these values are larger than the fsm's memory.
    let value = "x".repeat(64 << 10);
    for number in 0..5000 {
        fsm.apply(&[format!("put key-{} {value}", number % 20)]);
    }
    assert!(fsm.percent() < 20, "{} % of the memory", fsm.percent());
    let mut restored = Bare::start(&engine, &plugin, Some(&fsm.export()));
    assert_eq!(restored.query("get key-7"), value);
}
