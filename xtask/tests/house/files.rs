//! Rules for every file.

use std::{fs, path::Path};

/// The maximum number of lines in a source file.
const MAX_LINES: usize = 800;

/// The markers of unfinished work. They are split so that this file passes the check.
const UNFINISHED: &[&str] = &[
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("db", "g!("),
];

/// The dependencies whose types must not be re-exported.
const KEPT: &[&str] = &["redb", "quinn", "wasmtime"];

/// Module names that are too vague to allow.
const VAGUE: &[&str] = &[
    "util", "utils", "common", "helper", "helpers", "manager", "misc",
];

pub(crate) struct File {
    pub(crate) path: String,
    pub(crate) text: String,
}

/// Returns the repository's files that have one of these suffixes.
pub(crate) fn files(endings: &[&str]) -> Vec<File> {
    files_in(crate::root(), endings)
}

/// Returns the files below `top` that have one of these suffixes, with paths relative to `top`.
pub(crate) fn files_in(top: &Path, endings: &[&str]) -> Vec<File> {
    let mut files = Vec::new();
    collect(top, top, endings, &mut files);
    assert!(!files.is_empty(), "no file ends in {endings:?}");
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

/// Collects files recursively. It does not use git, so that it also works in an unpacked archive.
fn collect(top: &Path, folder: &Path, endings: &[&str], files: &mut Vec<File>) {
    for entry in fs::read_dir(folder).expect("a folder of the workspace") {
        let entry = entry.expect("an entry of the workspace");
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name == "target" || name == "node_modules" {
            continue;
        }
        let path = entry.path();
        if entry.file_type().expect("a type").is_dir() {
            collect(top, &path, endings, files);
        } else if endings.iter().any(|ending| name.ends_with(ending)) {
            let inside = path.strip_prefix(top).expect("inside the workspace");
            files.push(File {
                path: inside.to_string_lossy().into_owned(),
                text: fs::read_to_string(&path).expect("sources are UTF-8"),
            });
        }
    }
}

/// Asserts that there are no findings, and otherwise prints each as `path:line: what`.
pub(crate) fn none(found: Vec<String>) {
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

/// Applies `rule` to every line of every file, and returns the findings.
fn lines(files: &[File], rule: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let check = |file: &File| {
        let lines = file.text.lines().enumerate();
        let broken = lines.filter_map(|(at, line)| {
            rule(line).map(|what| format!("{}:{}: {what}", file.path, at + 1))
        });
        broken.collect::<Vec<_>>()
    };
    files.iter().flat_map(check).collect()
}

#[test]
fn sources_are_at_most_800_lines() {
    let long = files(&[".rs"]).into_iter().filter_map(|file| {
        let count = file.text.lines().count();
        (count > MAX_LINES).then(|| format!("{}: {count} lines, split it", file.path))
    });
    none(long.collect());
}

#[test]
fn nothing_is_left_unfinished() {
    none(lines(&files(&[".rs", ".toml", ".wit"]), |line| {
        let word = UNFINISHED.iter().find(|word| line.contains(*word))?;
        Some(format!("{word}: do it now, or file an issue"))
    }));
}

#[test]
fn sources_are_ascii() {
    none(lines(&files(&[".rs", ".toml", ".wit"]), |line| {
        let letter = line.chars().find(|letter| !letter.is_ascii())?;
        // Comments cite sections of the Raft thesis.
        (!"\u{a7}\u{2026}\u{2013}\u{2192}\u{d7}".contains(letter))
            .then(|| format!("has `{letter}`"))
    }));
}

#[test]
fn every_module_says_what_it_is() {
    // A test module is described by the module that it tests.
    let is_test = |file: &File| file.path.ends_with("/tests.rs") || file.path.contains("/tests/");
    let sources = files(&[".rs"]).into_iter().filter(|file| !is_test(file));
    let silent = sources.filter(|file| {
        let first = file.text.lines().find(|line| !line.is_empty());
        !first.is_some_and(|line| line.starts_with("//!"))
    });
    none(
        silent
            .map(|file| format!("{}: begin it with a `//!` line", file.path))
            .collect(),
    );
}

/// The identifiers that hold human-readable messages. Code must not branch on their text.
const SENTENCES: &[&str] = &[
    "cause", "detail", "error", "failure", "message", "reason", "refusal", "words",
];
const QUESTIONS: &[&str] = &["contains(", "starts_with(", "ends_with(", "split_once("];

/// The code that displays messages. It may inspect a message to avoid repeating a hint.
const SHOWN: &[&str] = &["host/crates/cli/src/", "host/crates/client/"];

#[test]
fn nothing_that_decides_reads_a_sentence() {
    let asks = |line: &str| {
        let line = line.replace(".to_string()", "");
        let asked = |word: &&&str| {
            QUESTIONS
                .iter()
                .any(|method| line.contains(&format!("{word}.{method}")))
        };
        let word = SENTENCES.iter().find(asked)?;
        Some(format!("reads the sentence `{word}`: let it be data"))
    };
    assert!(asks("if failure.detail.contains(SAME_ENTRY)").is_some());
    let products = files(&[".rs"]).into_iter().map(|file| File {
        text: file.text.split("#[cfg(test)]").next().unwrap_or("").into(),
        ..file
    });
    let products = products.filter(|file| {
        let shown = SHOWN.iter().any(|folder| file.path.starts_with(folder));
        let tests = file.path.contains("/tests") || file.text.contains("test]");
        file.path.starts_with("host/") && !shown && !tests
    });
    none(lines(&products.collect::<Vec<_>>(), asks));
}

#[test]
fn one_crate_knows_what_only_linux_has() {
    let mut products = files(&[".rs"]);
    products.retain(|File { path, .. }| {
        path.starts_with("host/")
            && !path.starts_with("host/crates/os/")
            && !path.contains("/tests")
    });
    none(lines(&products, |line| {
        let marks = ["target_os", "target_env", "\"/proc/", "\"/sys/"];
        let mark = marks.iter().find(|mark| line.contains(*mark))?;
        Some(format!(
            "{mark}: put it into host/crates/os, beside a portable way"
        ))
    }));
}

#[test]
fn no_file_is_named_for_nothing() {
    let vague = files(&[".rs"]).into_iter().filter(|file| {
        let mut names = file.path.trim_end_matches(".rs").split('/');
        names.any(|name| VAGUE.contains(&name))
    });
    none(
        vague
            .map(|file| format!("{}: name it after what it holds", file.path))
            .collect(),
    );
}

#[test]
fn kept_types_are_not_exported_again() {
    none(lines(&files(&[".rs"]), |line| {
        let exported = line.trim_start().strip_prefix("pub use ")?;
        let kept = KEPT
            .iter()
            .find(|kept| exported.starts_with(&format!("{kept}::")))?;
        Some(format!("types of {kept} stay in their crate"))
    }));
}

#[test]
fn headings_of_the_design_that_comments_cite_exist() {
    let page =
        fs::read_to_string(crate::root().join("docs/internals/design.md")).expect("the page");
    none(lines(&files(&[".rs"]), |line| {
        let cited = line
            .split_once(concat!("design", ".md, \""))?
            .1
            .split('"')
            .next()?;
        let known = page.contains(&format!("\n### {cited}\n"));
        (!known).then(|| format!("docs/internals/design.md has no heading {cited:?}"))
    }));
}

#[test]
fn paths_named_in_the_docs_exist() {
    none(lines(&files(&[".md"]), |line| {
        let quoted = line.split('`').skip(1).step_by(2);
        let missing = quoted.filter(|text| is_path(text)).find(|path| {
            let path = path.trim_end_matches('/');
            !crate::root().join(path).exists()
        })?;
        Some(format!("`{missing}` does not exist"))
    }));
}

/// Returns whether `text` looks like a repository path, based on its first directory.
fn is_path(text: &str) -> bool {
    const FOLDERS: &[&str] = &[
        "docs/",
        "guest-sdk/",
        "host/",
        "plugins/",
        "proto/",
        "tests/",
        "wit/",
        "xtask/",
    ];
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    FOLDERS.iter().any(|folder| text.starts_with(folder))
        && text.chars().all(plain)
        && !text.ends_with(".wasm")
        // This path refers to the reader's own project.
        && text != "tests/test_main.py"
}

/// Words between backticks that can only be the name of a test.
fn test_names(line: &str) -> impl Iterator<Item = &str> {
    let spans = line.split('`').skip(1).step_by(2);
    spans.filter(|span| {
        let letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        span.bytes().all(letter) && span.matches('_').count() >= 2
    })
}

#[test]
fn tests_that_docs_name_exist() {
    let sources = files(&[".rs"]);
    let known = |name: &str| {
        let declared = format!("fn {name}(");
        sources.iter().any(|file| file.text.contains(&declared))
    };
    let unknown = |line: &str| {
        let missing = test_names(line).find(|name| !known(name));
        missing.map(|name| format!("there is no `fn {name}(`"))
    };
    let compare = files(&["compare.md", "features.md"]);
    none(lines(&compare, unknown));
}
