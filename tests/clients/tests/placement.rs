//! Tests which node a library sends each call to. `placement.py` mocks the nodes, drives a runner, and has the
//! assertions.

use std::process::Command;

use crate::installed::{Language, succeed};

fn passes_in(language: Language, arguments: &[&str]) {
    if language.is_here() && Language::Python.is_here() {
        let (runner, mut test) = (language.program("runner"), Command::new("python3"));
        test.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/placement.py"));
        test.arg(runner.get_program()).args(runner.get_args());
        succeed(test.args(arguments));
    }
}

#[test]
fn python() {
    passes_in(Language::Python, &[]);
}

#[test]
fn asyncio() {
    passes_in(Language::Python, &["asyncio"]);
}

#[test]
fn typescript() {
    passes_in(Language::TypeScript, &[]);
}

#[test]
fn go() {
    passes_in(Language::Go, &[]);
}
