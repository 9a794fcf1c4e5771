//! Two checkouts of a project give the same plugin, or the same source digest where the toolchain prevents that.

#![allow(clippy::unwrap_used, reason = "a panic in a helper fails its test")]

use std::fs;
use std::path::Path;
use std::process::Command;

use coracle_languages::{Project, succeed};

/// A plugin that has a source digest ends with that digest.
const SOURCE_DIGEST_BYTES: usize = 32;

fn write(folder: &Path, name: &str, text: &str) {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn build(project: &Project) -> Vec<u8> {
    succeed(project.coracle(&["build"]));
    fs::read(project.component()).unwrap()
}

/// Builds a copy that has another name and depth, other timestamps, an unrelated file and a Git repository.
fn build_elsewhere(project: &Project) -> Vec<u8> {
    let home = tempfile::tempdir().unwrap();
    let checkout = home.path().join("another checkout");
    let original = project.folder();
    succeed(
        Command::new("cp")
            .arg("-R")
            .arg(original.parent().unwrap())
            .arg(&checkout)
            .output()
            .unwrap(),
    );
    let copy = checkout.join("renamed");
    fs::rename(checkout.join(original.file_name().unwrap()), &copy).unwrap();
    write(&copy, "deploy.log", "unrelated");
    succeed(Command::new("git").arg("init").arg(&copy).output().unwrap());
    succeed(project.coracle(&["build", copy.to_str().unwrap()]));
    fs::read(copy.join("renamed.wasm")).unwrap()
}

fn assert_same_bytes(project: &Project) {
    let plugin = build(project);
    assert!(plugin == build_elsewhere(project), "the plugins differ");
    // Both builds share the toolchain and its caches, which are elsewhere on another machine.
    let text = String::from_utf8_lossy(&plugin);
    for path in ["/ziglang/", "/.cache/", "/registry/src/", "/rustlib/"] {
        assert!(!text.contains(path), "the plugin contains {path}");
    }
}

fn check_compiled(language: &str) {
    if let Some(project) = Project::new("repeated", language, "kv") {
        assert_same_bytes(&project);
    }
}

/// `dependency` is the main file of an installed package, and `import` is a line that imports the package.
fn check_interpreted(language: &str, main: &str, import: &str, dependency: &str, code: &str) {
    let Some(project) = Project::new("repeated", language, "counter") else {
        return;
    };
    let folder = project.folder();
    let source_digest = |plugin: Vec<u8>| *plugin.last_chunk::<SOURCE_DIGEST_BYTES>().unwrap();
    let source = fs::read_to_string(folder.join(main)).unwrap();
    write(&folder, main, &format!("{import}\n{source}"));
    write(&folder, dependency, &format!("{code} = 19\n"));
    let original = source_digest(build(&project));
    assert_eq!(source_digest(build_elsewhere(&project)), original);
    project.edit(dependency, "19", "20");
    assert_ne!(source_digest(build(&project)), original);
}

#[test]
fn rust_with_a_dependency_outside_the_workspace() {
    let Some(project) = Project::new("repeated", "rust", "counter") else {
        return;
    };
    let shared = project.folder().with_file_name("rates");
    write(
        &shared,
        "Cargo.toml",
        "[package]\nname = 'rates'\nedition = '2024'\n",
    );
    write(
        &shared,
        "src/lib.rs",
        "#[inline(never)] pub fn share(parts: i64) -> i64 { 100 / parts }",
    );
    project.edit(
        "Cargo.toml",
        "[dependencies]",
        "[dependencies]\nrates.path = '../rates'",
    );
    project.edit("src/lib.rs", "signed(add)", "signed(rates::share(add))");
    assert_same_bytes(&project);
}

#[test]
fn go() {
    check_compiled("go");
}

#[test]
fn c() {
    check_compiled("c");
}

#[test]
fn cpp() {
    check_compiled("cpp");
}

#[test]
fn zig() {
    check_compiled("zig");
}

#[test]
fn python() {
    let dependency = ".venv/lib/python3/site-packages/rates.py";
    check_interpreted("python", "main.py", "import rates", dependency, "VAT");
}

#[test]
fn javascript() {
    let dependency = "../node_modules/rates/index.js";
    check_interpreted(
        "javascript",
        "main.js",
        "import 'rates';",
        dependency,
        "globalThis.vat",
    );
}

#[test]
fn typescript() {
    let dependency = "../node_modules/rates/index.js";
    check_interpreted(
        "typescript",
        "main.ts",
        "import 'rates';",
        dependency,
        "globalThis.vat",
    );
}
