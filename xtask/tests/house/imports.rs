//! Checks that the worker's modules have no import cycles, and that only one of them calls state machines.

use std::collections::{BTreeMap, BTreeSet};

use crate::files::{files, none};

const FOLDER: &str = "host/crates/driver/src/fsm/";

/// The only module that may name the trait `Machine`.
const CALLER: &str = "instance";

/// Returns the source of each module, including its submodules but without tests and comments.
fn modules() -> BTreeMap<String, String> {
    let mut modules = BTreeMap::<String, String>::new();
    for file in files(&[".rs"]) {
        let inside = file.path.strip_prefix(FOLDER);
        let Some(path) = inside.filter(|path| !path.contains("tests") && *path != "golden.rs")
        else {
            continue;
        };
        let name = path.split(['/', '.']).next().unwrap_or(path);
        let lines = file.text.lines().map(str::trim);
        let code = lines.take_while(|line| *line != "mod tests {");
        let code = code.filter(|line| !line.starts_with("//"));
        let source = modules.entry(name.into()).or_default();
        source.extend(code.flat_map(|line| [line, "\n"]));
    }
    modules
}

/// Returns the words that follow `super::` or `fsm::`.
fn imports(source: &str) -> BTreeSet<&str> {
    let paths = ["super::", "fsm::"].map(|prefix| source.split(prefix).skip(1));
    let first_words = paths.into_iter().flatten().filter(|rest| !rest.is_empty());
    first_words.filter_map(|rest| words(rest).next()).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
}

#[test]
fn no_circle_of_imports_joins_the_modules_of_the_worker() {
    let modules = modules();
    let mut left: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut hidden = Vec::new();
    for (name, source) in &modules {
        let (mut known, others): (BTreeSet<_>, BTreeSet<_>) =
            (imports(source).into_iter()).partition(|import| modules.contains_key(*import));
        // Other lowercase names are the module's own submodules.
        if (others.iter()).any(|import| !import.starts_with(char::is_lowercase)) {
            hidden.push(format!("{name}: import each item from its own module"));
        }
        // A submodule may import from its parent.
        known.remove(name.as_str());
        left.insert(name, known);
    }
    none(hidden);
    // A module is not in a cycle if it imports no remaining module, or if no remaining module imports it.
    while let Some(free) = left.keys().copied().find(|name| {
        left[name].iter().all(|import| !left.contains_key(import))
            || left.values().all(|imports| !imports.contains(name))
    }) {
        left.remove(free);
    }
    assert!(left.is_empty(), "in a circle: {:?}", left.keys());
}

#[test]
fn one_module_of_the_worker_calls_machines() {
    let modules = modules();
    let callers = modules.iter();
    let callers = callers.filter(|(_, source)| words(source).any(|word| word == "Machine"));
    assert_eq!(callers.map(|module| module.0).collect::<Vec<_>>(), [CALLER]);
}
