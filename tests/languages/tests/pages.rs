//! Tests that the listings in `docs/authors` match the output of `coracle new`, and that their commands work.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use coracle_it::Cluster;
use coracle_languages::{LANGUAGES, Project, succeed};

use crate::repository::{blocks, read, root, unindented};

/// The page of a language.
fn page(language: &str) -> String {
    let name = match language {
        "typescript" => "javascript",
        language => language,
    };
    read(&format!("docs/authors/{name}.md"))
}

/// The texts of all files in a directory, at any depth.
fn texts(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let texts = paths.flat_map(|path| match path.is_dir() {
        true => texts(&path),
        false => fs::read_to_string(path).into_iter().collect(),
    });
    texts.collect()
}

/// The templates, and the machines that the tests of states and of methods build.
fn templates() -> BTreeSet<String> {
    let sdks = fs::read_dir(root().join("guest-sdk")).expect("the SDKs");
    let folders = sdks.map(|sdk| sdk.expect("an entry").path().join("templates"));
    let folders =
        folders.chain(["state", "methods"].map(|name| root().join("tests/languages").join(name)));
    let texts = folders.flat_map(|folder| texts(&folder));
    texts.map(|text| text.trim().to_owned()).collect()
}

#[test]
fn listings_are_the_templates() {
    let templates = templates();
    for language in LANGUAGES {
        let page = page(language);
        let listings = blocks(&page).filter(|block| block.kind != "console");
        for listing in listings.map(|block| block.text) {
            assert!(templates.contains(listing.trim()), "{language}: {listing}");
        }
    }
}

#[test]
fn the_smallest_machines_have_at_most_fifteen_lines_of_code() {
    for language in ["rust", "python", "javascript", "go"] {
        let page = page(language);
        let counter = blocks(&page).find(|block| block.text.contains("Counter"));
        let lines = counter.expect("a listing").text.lines();
        let code = lines.filter(|line| !line.is_empty() && !line.starts_with('/'));
        assert!(code.count() <= 15, "{language}");
    }
}

#[test]
fn a_page_opens_with_methods_timers_and_events() {
    for language in ["rust", "python", "javascript", "go"] {
        let page = page(language);
        let first = blocks(&page).find(|block| block.kind != "console");
        let listing = first.expect("a listing").text.to_lowercase();
        let has = |call| listing.contains(call);
        assert!(
            ["command", "after(", "emit("].into_iter().all(has),
            "{language}"
        );
    }
}

#[test]
fn what_goes_wrong_is_what_the_test_catches() {
    let page = read("docs/authors/determinism.md");
    let sources = texts(&root().join("tests/languages/flawed"));
    let sources: Vec<_> = sources.iter().map(|source| unindented(source)).collect();
    for block in blocks(&page) {
        let listing = unindented(block.text);
        let known = sources.iter().any(|source| source.contains(listing.trim()));
        assert!(block.kind == "text" || known, "{listing}");
    }
}

#[test]
fn commands_lead_from_nothing_to_a_machine_that_answers() {
    let cluster = Cluster::start(3);
    let shared = read("docs/authors/README.md");
    for language in LANGUAGES {
        let Some(project) = Project::new("counter", language, "counter") else {
            continue;
        };
        println!("{language}");
        let page = page(language) + &shared;
        let consoles = blocks(&page).filter(|block| block.kind == "console");
        let lines: Vec<&str> = consoles.flat_map(|block| block.text.lines()).collect();
        let mut asked = 0;
        // `Project::new` has done the first lines, and `coracle dev` has tests of its own.
        for (at, line) in lines.iter().enumerate() {
            let words: Vec<&str> = line.split(' ').collect();
            let printed = match words[..] {
                ["$", "coracle", "test" | "build"] => succeed(project.coracle(&words[2..])),
                ["$", "coracle", "fsm" | "apply" | "query", ..] => {
                    let mut command = cluster.command(&words[2..]);
                    succeed(
                        command
                            .current_dir(project.folder())
                            .output()
                            .expect("coracle runs"),
                    )
                }
                _ => continue,
            };
            if let Some(expected) = lines.get(at + 1).filter(|next| !next.starts_with('$')) {
                assert_eq!(printed.trim_end(), *expected, "{language}: {line}");
                asked += 1;
            }
        }
        assert!(asked > 0, "{language}: {lines:?}");
        cluster.coracle_ok(&["fsm", "remove", "counter"]);
    }
}
