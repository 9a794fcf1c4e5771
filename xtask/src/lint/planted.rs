//! Tests that each linter accepts a correct file and detects a deliberate mistake.

use std::fs;

use super::{check, tools::has};

/// Lints a file with this name and text, and returns the failure, if any.
fn failure(name: &str, text: &str) -> Option<String> {
    let top = tempfile::tempdir().expect("a folder");
    fs::write(top.path().join(name), text).expect("a file");
    check(top.path(), &[name])
        .err()
        .map(|failure| failure.to_string())
}

fn is_found(name: &str, text: &str, by: &str) {
    let failure = failure(name, text);
    assert!(
        failure.as_ref().is_some_and(|message| message.contains(by)),
        "{text}: {failure:?}"
    );
}

fn lacks(program: &str, question: &str) -> bool {
    !has(program, question, ".ci/run").expect("CI has every tool")
}

#[test]
fn python_is_linted_and_only_its_sources_need_types() {
    if lacks("ruff", "--version") || lacks("mypy", "--version") {
        return;
    }
    let untyped = "def same(it):\n    return it\n";
    assert_eq!(
        failure("a.py", "def same(it: int) -> int:\n    return it\n"),
        None
    );
    assert_eq!(failure("test_a.py", untyped), None);
    is_found("a.py", untyped, "mypy");
    is_found("test_a.py", "import os\n", "ruff");
    is_found("tool", "#!/usr/bin/env python3\nimport os\n", "ruff");
}

#[test]
fn javascript_and_typescript_are_linted_and_only_their_sources_need_types() {
    if lacks("npm", "--version") {
        return;
    }
    let untyped = "export const same = (it) => it;\n";
    let template = "import { Refusal } from \"./coracle.js\";\nexport const no: Error = new Refusal(\"no\");\n";
    assert_eq!(failure("a.ts", template), None);
    assert_eq!(failure("a.test.js", untyped), None);
    is_found("a.js", untyped, "tsc");
    is_found("a.ts", "export const one: string = 1;\n", "tsc");
    is_found("a.test.js", "const unused = 1;\n", "eslint");
    is_found("a.test.ts", "const unused: number = 1;\n", "eslint");
}

#[test]
fn go_is_formatted_and_vetted() {
    if lacks("go", "version") {
        return;
    }
    let program = |line| format!("package main\n\nimport \"fmt\"\n\nfunc main() {{\n{line}\n}}\n");
    assert_eq!(failure("a.go", &program("\tfmt.Println(1)")), None);
    is_found("a.go", &program("  fmt.Println(1)"), "gofmt");
    is_found("a.go", &program("\tfmt.Printf(\"%s\", 1)"), "wrong type");
    is_found("a.go", &program("\tfmt.Println(nothing)"), "undefined");
}

#[test]
fn shell_scripts_are_linted() {
    if lacks("shellcheck", "--version") {
        return;
    }
    assert_eq!(failure("run", "#!/bin/sh\nls \"$1\"\n"), None);
    is_found("run", "#!/bin/sh\nls $1\n", "shellcheck");
}
