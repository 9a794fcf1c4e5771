//! The templates of each release build with today's SDKs, and pass the scripts and unit tests that came with them.
//!
//! A test is named `templates::LANGUAGE::RELEASE::TEMPLATE`, such as `templates::go::v0_2_0::queue`.

use std::fs;

use coracle_it::release::{V0_2_0, V0_3_0, export};
use coracle_languages::{Project, succeed};

/// Returns the language's directory in `guest-sdk`, and the path of the machine in a project.
fn machine_files(language: &str) -> (&str, String) {
    match language {
        "rust" => ("rust", "src/lib.rs".into()),
        "python" => ("python", "main.py".into()),
        "javascript" => ("javascript", "main.js".into()),
        "typescript" => ("javascript", "main.ts".into()),
        _ => (language, format!("main.{language}")),
    }
}

/// Returns the extension of the language's unit tests in `guest-sdk`, and their path in a project.
fn unit_test_files(language: &str) -> Option<(&'static str, &'static str)> {
    match language {
        "rust" => Some(("rs", "src/lib.rs")),
        "python" => Some(("py", "tests/test_main.py")),
        "javascript" => Some(("js", "test/main.test.js")),
        "typescript" => Some(("js", "test/main.test.ts")),
        "go" => Some(("go.txt", "main_test.go")),
        _ => None,
    }
}

fn passes(language: &str, release: &str, template: &str) {
    let Some(project) = Project::new(&format!("{template}-{release}"), language, "counter") else {
        return;
    };
    let released = tempfile::tempdir().unwrap();
    export(release, "guest-sdk", released.path());
    let read = |path: String| fs::read_to_string(released.path().join(&path)).expect(&path);
    let write = |path: &str, text: &str| fs::write(project.folder().join(path), text).unwrap();

    let (sdk, main) = machine_files(language);
    let (_, extension) = main.rsplit_once('.').unwrap();
    let machine = read(format!("{sdk}/templates/{template}.{extension}"));
    let unit_tests = unit_test_files(language);
    if let Some((_, path)) = unit_tests {
        fs::remove_file(project.folder().join(path)).unwrap();
    }
    write(&main, &machine);
    write("script.txt", &read(format!("scripts/{template}.txt")));

    // The templates of 0.2.0 had no unit tests.
    let unit_tests = unit_tests.filter(|_| release != V0_2_0);
    if let Some((extension, path)) = unit_tests {
        let tests = read(format!("{sdk}/templates/tests/{template}.{extension}"));
        match path == main {
            true => write(path, &format!("{machine}\n{tests}")),
            false => write(path, &tests),
        }
    }
    succeed(project.coracle(&["test"]));
    if let Some(output) = unit_tests.and_then(|_| project.unit_tests(language)) {
        succeed(output);
    }
}

macro_rules! release {
    ($module:ident, $commit:ident, $language:ident, [$($template:ident)+]) => {
        mod $module {$(
            #[test]
            fn $template() {
                use crate::templates::{$commit, passes};
                passes(stringify!($language), $commit, stringify!($template));
            }
        )+}
    };
}

macro_rules! languages {
    ($($language:ident)+; v0_2_0: $v0_2_0:tt, v0_3_0: $v0_3_0:tt) => {$(
        mod $language {
            release!(v0_2_0, V0_2_0, $language, $v0_2_0);
            release!(v0_3_0, V0_3_0, $language, $v0_3_0);
        }
    )+};
}

languages! {
    rust python javascript typescript go;
    v0_2_0: [config counter kv ledger lock queue],
    v0_3_0: [config counter kv ledger lock queue shop]
}

languages! {
    c cpp zig;
    v0_2_0: [counter kv],
    v0_3_0: [counter kv]
}
