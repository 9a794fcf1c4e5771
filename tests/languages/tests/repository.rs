//! Reads the files of this repository, and the fenced blocks of its pages.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Reads a file by its path from the root.
pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).expect(path)
}

pub(crate) fn unindented(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

/// A fenced block of a page.
#[derive(Clone, Copy)]
pub(crate) struct Block<'a> {
    before: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) text: &'a str,
}

impl Block<'_> {
    /// The name of the block's file, which is the last code span in the prose before it.
    pub(crate) fn file(&self) -> &str {
        self.before.rsplit('`').nth(1).expect("the name of a file")
    }
}

pub(crate) fn blocks(page: &str) -> impl Iterator<Item = Block<'_>> {
    let fenced = page.split("```").skip(1).step_by(2);
    let pairs = page.split("```").step_by(2).zip(fenced);
    pairs.map(|(before, block)| {
        let (kind, text) = block.split_once('\n').expect("a line");
        Block { before, kind, text }
    })
}

/// The commands of a console, each with the lines below it.
pub(crate) fn commands(console: &str) -> impl Iterator<Item = (&str, Vec<&str>)> {
    let console = console.strip_prefix("$ ").expect("a command");
    console.split("\n$ ").map(|step| {
        let mut lines = step.lines();
        (lines.next().expect("a command"), lines.collect())
    })
}
