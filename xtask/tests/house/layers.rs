//! Checks that imports in `host/crates/node/src/server` follow the layers in the table in its `mod.rs`.

use std::collections::BTreeMap;

use crate::files::{File, files, none};

const SERVER: &str = "host/crates/node/src/server/";

/// The test-only modules, which every layer may import.
const HOOKS: &[&str] = &["failpoints", "fuzzing"];

/// Returns the row of each module in the table; 0 is the top.
fn rows(table: &str) -> BTreeMap<&str, usize> {
    let rows = table
        .lines()
        .filter_map(|line| line.strip_prefix("//! | `"));
    let cells = rows.filter_map(|row| row.split(" | ").next()).enumerate();
    let modules =
        cells.flat_map(|(row, cell)| cell.split('`').step_by(2).map(move |module| (module, row)));
    modules.filter(|(name, _)| !name.is_empty()).collect()
}

/// Returns the server modules that a line refers to, in a file `depth` levels below the server module. An empty name
/// represents an import list or an item of `mod.rs` itself.
fn named(line: &str, depth: usize) -> Vec<&str> {
    let code = line.split("//").next().unwrap_or_default();
    let up = "super::".repeat(depth);
    let paths = code.split("crate::server::").skip(1);
    let paths = paths.chain(code.split(up.as_str()).skip(1));
    let is_name = |letter: char| letter.is_ascii_lowercase() || letter == '_';
    let names = paths.filter_map(|path| path.split(|letter| !is_name(letter)).next());
    names.collect()
}

fn upward(file: &File, rows: &BTreeMap<&str, usize>) -> Vec<String> {
    let path = &file.path[SERVER.len()..];
    let own = path.split(['/', '.']).next().unwrap_or_default();
    if own == "mod" || HOOKS.contains(&own) {
        return Vec::new();
    }
    let Some(row) = rows.get(own) else {
        return vec![format!("{}: give `{own}` a row in mod.rs", file.path)];
    };
    let product = file.text.split("#[cfg(test)]\nmod tests {").next();
    let lines = product.unwrap_or_default().lines().zip(1..);
    let depth = path.split('/').count();
    let is_below = |name: &str| rows.get(name).is_some_and(|its| its > row);
    let names = lines.flat_map(|(line, at)| {
        named(line, depth)
            .into_iter()
            .map(move |module| (module, at))
    });
    let wrong = names.filter(|(name, _)| *name != own && !HOOKS.contains(name) && !is_below(name));
    wrong
        .map(|(name, at)| format!("{}:{at}: `{name}` is no module below `{own}`", file.path))
        .collect()
}

#[test]
fn imports_in_the_server_run_downwards() {
    let mut sources = files(&[".rs"]);
    sources.retain(|file| file.path.starts_with(SERVER));
    let table = sources
        .iter()
        .find(|file| file.path == format!("{SERVER}mod.rs"));
    let rows = rows(&table.expect("the server has a mod.rs").text);
    let bad = File {
        path: format!("{SERVER}cluster/lag.rs"),
        text: "use super::super::router::Router;\nuse crate::server::{data, rpc};".into(),
    };
    assert_eq!(upward(&bad, &rows).len(), 2);
    none(
        sources
            .iter()
            .flat_map(|file| upward(file, &rows))
            .collect(),
    );
}
