//! Checks that the mutants and tests exist which tests/mutants/README.md names for bugs of other implementations.

use std::path::{Path, PathBuf};

use crate::Mutant;

/// Bugs that other implementations had.
const BUGS: usize = 32;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Concatenates all Rust sources under a directory.
fn sources(folder: &Path) -> String {
    let mut text = String::new();
    for entry in std::fs::read_dir(folder).expect("a folder of the core") {
        let path = entry.expect("an entry of it").path();
        if path.is_dir() {
            text += &sources(&path);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            text += &std::fs::read_to_string(&path).expect("a source");
        }
    }
    text
}

/// Words between backticks.
fn quoted(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2)
}

#[test]
fn each_bug_of_others_is_a_mutant_that_exists_or_has_a_reason_and_is_tested_in_the_core() {
    let text = std::fs::read_to_string(root().join("tests/mutants/README.md")).expect("the page");
    let (_, rest) = text.split_once("<!-- bugs -->\n").expect("the bugs");
    let (bugs, _) = rest.split_once("<!-- end of bugs -->").expect("their end");
    let tests = sources(&root().join("proto"));
    let rows: Vec<Vec<&str>> = bugs
        .lines()
        .skip(2)
        .map(|row| row.split(" | ").collect())
        .collect();
    assert_eq!(rows.len(), BUGS);
    for (number, row) in (1..).zip(rows) {
        let [first, _, mutants, tested] = row[..] else {
            panic!("four cells: {row:?}");
        };
        assert_eq!(first, format!("| {number}"));
        for name in quoted(mutants) {
            assert!(
                Mutant::named(name).is_some(),
                "{number}: no mutant `{name}`"
            );
        }
        let named = quoted(mutants).count() > 0;
        assert!(
            named || mutants.starts_with("none: "),
            "{number}: {mutants}"
        );
        for prefix in quoted(tested) {
            assert_eq!(prefix, format!("bug_{number:02}_"));
            assert!(tests.contains(&format!("fn {prefix}")), "no test {prefix}");
        }
    }
}
