//! The kits for unit tests: each template comes with a test that passes, and the kits and a node agree on `kits/cases`.

mod cases; // reads the cases and compares outcomes
mod links; // the links of a case on a node
mod node; // plays cases on a real node

use std::fs;
use std::path::{Path, PathBuf};

use coracle_it::plugin;
use coracle_languages::{Project, succeed};
use serde_json::Value;

use crate::repository::read;
use cases::{cases_of, check, steps};

const TEMPLATES: [&str; 7] = ["Config", "Counter", "Kv", "Ledger", "Lock", "Queue", "Shop"];

/// The machine that is written for the cases, in each language.
const BELL: &str = "Bell";

fn source(file: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    folder.join("kits").join(file)
}

/// The file that has a project's machine.
fn main_file(language: &str) -> &'static str {
    match language {
        "python" => "main.py",
        "go" => "main.go",
        "rust" => "src/lib.rs",
        "typescript" => "main.ts",
        _ => "main.js",
    }
}

/// Drops the lines from `if version 1` to `else`, and uncomments those from there to `end`.
fn second_version(language: &str, first: &str) -> String {
    let comment = if language == "python" { "# " } else { "// " };
    let (mut section, mut second) = ("end", String::new());
    for line in first.split_inclusive('\n') {
        match (line.trim().strip_prefix(comment), section) {
            (Some(marker @ ("if version 1" | "else" | "end")), _) => section = marker,
            (_, "end") => second += line,
            (_, "else") => second += &line.replacen(comment, "", 1),
            _ => {}
        }
    }
    second
}

/// Adds the second version of the machine as the module `second`, which a template has unchanged.
fn add_second_version(folder: &Path, language: &str, machine: &str) {
    let main = folder.join(main_file(language));
    let first = fs::read_to_string(&main).expect("the machine");
    let mut second = second_version(language, &first);
    let file = match language {
        "go" => {
            second = second.replace("package main", "package second");
            second = second.replace("func main", "func Main");
            fs::create_dir(folder.join("second")).expect("a folder");
            "second/second.go".to_owned()
        }
        "rust" => {
            let more = format!(
                "#[cfg(test)] mod cases;\n#[cfg(test)] mod second;\n\
                 #[cfg(test)] use {{{machine} as First, second::{machine} as Second}};\n"
            );
            fs::write(main, first + &more).expect("a file");
            "src/second.rs".to_owned()
        }
        _ => main_file(language).replace("main", "second"),
    };
    fs::write(folder.join(file), second).expect("a file");
}

/// Runs the unit tests of a project, with one more that plays the cases of its machine.
fn passes_its_tests(project: &Project, language: &str, machine: &str) {
    let (folder, cases) = (project.folder(), cases_of(machine));
    if !cases.is_empty() {
        let (from, to) = match language {
            "python" => ("python/test_cases.py", "tests/test_cases.py"),
            "go" => ("go/cases_test.go.txt", "cases_test.go"),
            "rust" => ("rust/cases.rs", "src/cases.rs"),
            _ => ("javascript/cases.test.js", "test/cases.test.js"),
        };
        fs::copy(source(from), folder.join(to)).expect("a copy");
        let text = Value::from(cases.clone()).to_string();
        fs::write(folder.join("cases.json"), text).expect("a file");
        add_second_version(&folder, language, machine);
    }
    let Some(tested) = project.unit_tests(language) else {
        return;
    };
    let said = succeed(tested);
    // These two runners pass if they find no test.
    for none in ["no test files", "running 0 tests"] {
        let (units, _) = said.split_once("test result").unwrap_or((&said, ""));
        assert!(!units.contains(none), "{machine}: {said}");
    }
    if cases.is_empty() {
        return;
    }
    let seen = fs::read(folder.join("seen.json")).expect("the outcomes");
    let seen: Value = serde_json::from_slice(&seen).expect("JSON");
    for (number, case) in cases.iter().enumerate() {
        for (at, step) in steps(case).iter().enumerate() {
            check(language, case, step, &seen[number][at]);
        }
    }
}

fn templates_pass_their_tests(language: &str) {
    for machine in TEMPLATES {
        let template = machine.to_lowercase();
        if let Some(project) = Project::new(&format!("unit-{template}"), language, &template) {
            passes_its_tests(&project, language, machine);
        }
    }
}

fn the_kit_and_a_node_agree(language: &str, own_test: &str) {
    let Some(project) = Project::new("bell", language, "counter") else {
        return;
    };
    let folder = project.folder();
    fs::remove_file(folder.join(own_test)).expect("the template's test");
    let main = main_file(language);
    let machine = source(language).join(main.trim_start_matches("src/"));
    let first = fs::read_to_string(machine).expect("the machine");
    let build = |text: &str| {
        fs::write(folder.join(main), text).expect("a file");
        succeed(project.coracle(&["build"]));
    };
    let second = folder.join("second.wasm");
    build(&second_version(language, &first));
    fs::copy(project.component(), &second).expect("a copy");
    build(&first);
    node::play(&[project.component(), second], &cases_of(BELL));
    passes_its_tests(&project, language, BELL);
}

macro_rules! for_each {
    ($($language:ident $(: $own_test:literal)?;)+) => {$(
        mod $language {
            #[test]
            fn templates_pass_their_tests() {
                super::templates_pass_their_tests(stringify!($language));
            }
            $(
                #[test]
                fn the_kit_and_a_node_agree() {
                    super::the_kit_and_a_node_agree(stringify!($language), $own_test);
                }
            )?
        }
    )+};
}

for_each! {
    rust: "src/lib.rs";
    go: "main_test.go";
    javascript: "test/main.test.js";
    python: "tests/test_main.py";
    typescript;
}

/// The scripts of the templates show that they answer alike in all languages, so those in Rust stand for all.
#[test]
fn a_node_agrees_on_the_templates() {
    node::play(&[plugin("queue")], &cases_of("Queue"));
    node::play(&[plugin("counter")], &cases_of("Counter"));
}

#[test]
fn the_page_shows_the_tests_of_the_templates() {
    let page = read("docs/authors/unit-tests.md");
    for (sdk, ending) in [
        ("python", "py"),
        ("javascript", "js"),
        ("go", "go.txt"),
        ("rust", "rs"),
    ] {
        let test = read(&format!("guest-sdk/{sdk}/templates/tests/queue.{ending}"));
        assert!(page.contains(&format!("```{sdk}\n{test}```")), "{sdk}");
    }
}
