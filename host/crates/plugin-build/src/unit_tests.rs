//! The unit tests that come with templates.
//!
//! Those in Go are kept as `.txt`: only beside its machine can one be checked, and `tests/languages` does that.

/// The tests of a language by template, from its folder.
macro_rules! tests {
    ($folder:literal, $ending:literal) => {
        tests!($folder, $ending: "config" "counter" "kv" "ledger" "lock" "queue" "shop")
    };
    ($folder:literal, $ending:literal: $($name:literal)+) => {
        [$(($name, include_str!(concat!("../sdk/", $folder, "/templates/tests/", $name, $ending))),)+]
    };
}

/// The path in a project, and the test. One in Rust goes behind the machine, where it sees what is private.
pub(crate) fn of(language: &str, template: &str) -> Option<(&'static str, &'static str)> {
    let (path, tests) = match language {
        "rust" => ("src/lib.rs", tests!("rust", ".rs")),
        // A build reads the modules beside `main.py` to see what they ask of the host.
        "python" => ("tests/test_main.py", tests!("python", ".py")),
        "go" => ("main_test.go", tests!("go", ".go.txt")),
        // All their types are inferred, so they are of both languages.
        "javascript" => ("test/main.test.js", tests!("javascript", ".js")),
        "typescript" => ("test/main.test.ts", tests!("javascript", ".js")),
        _ => return None,
    };
    let (_, test) = tests.into_iter().find(|(name, _)| *name == template)?;
    Some((path, test))
}
