//! The unit tests of the project templates.
//!
//! The Go tests are stored as `.txt`, because they compile only next to their machine. `tests/languages` checks them.

/// Embeds the test of each template from a language's SDK directory.
macro_rules! tests {
    ($folder:literal, $ending:literal) => {
        tests!($folder, $ending: "config" "counter" "kv" "ledger" "lock" "queue" "shop")
    };
    ($folder:literal, $ending:literal: $($name:literal)+) => {
        [$(($name, include_str!(concat!("../sdk/", $folder, "/templates/tests/", $name, $ending))),)+]
    };
}

/// Returns the path and source of a template's test. A Rust test is appended to the main file, to access private items.
pub(crate) fn of(language: &str, template: &str) -> Option<(&'static str, &'static str)> {
    let (path, tests) = match language {
        "rust" => ("src/lib.rs", tests!("rust", ".rs")),
        // Use a subdirectory, because the build scans the modules next to `main.py` to choose the plugin's imports.
        "python" => ("tests/test_main.py", tests!("python", ".py")),
        "go" => ("main_test.go", tests!("go", ".go.txt")),
        // These tests need no type annotations, so they are valid in both languages.
        "javascript" => ("test/main.test.js", tests!("javascript", ".js")),
        "typescript" => ("test/main.test.ts", tests!("javascript", ".js")),
        _ => return None,
    };
    let (_, test) = tests.into_iter().find(|(name, _)| *name == template)?;
    Some((path, test))
}
