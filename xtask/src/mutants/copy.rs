//! Creates a copy of the workspace that contains every mutant alongside the original code.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    fmt, fs, io,
    ops::Range,
    path::{Path, PathBuf},
};

use super::list::{Change, Mutant, SWITCH};
use crate::{runs::Failure, workspace::root};

/// A mutation whose quoted code does not occur exactly once in its source file.
struct StaleMutation {
    mutant: &'static str,
    change: Change,
    found: usize,
}

impl fmt::Display for StaleMutation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Change { file, says, .. }, mutant) = (self.change, self.mutant);
        let times = match self.found {
            0 => "no match".to_owned(),
            found => format!("{found} matches"),
        };
        write!(
            f,
            "{file} has {times} for the code that the mutant {mutant} replaces:\n    {says}\n  Update its entry \
             in tests/mutants/src/list/ to quote code that occurs exactly once.\n  Then run `cargo xtask mutants \
             --mutant {mutant}` to check that the bug is still caught."
        )
    }
}

/// Brings the copy in `folder` up to date. Files that stay the same are not touched, so that cargo
/// compiles only what has changed.
pub(super) fn write(folder: &Path) -> Result<(), Failure> {
    let misfits = misfits();
    if !misfits.is_empty() {
        return Err(Failure::Other(misfits.join("\n")));
    }
    mirror(Path::new(""), folder).map_err(|error| Failure::io("copy the sources", &error))
}

/// Returns the mutations that no longer match the sources. A missing file matches nothing.
fn misfits() -> Vec<String> {
    let mut misfits = Vec::new();
    for mutant in Mutant::ALL {
        for change in mutant.changes() {
            let text = fs::read_to_string(root().join(change.file)).unwrap_or_default();
            let found = places(&text, change.says).len();
            let (mutant, change) = (mutant.name(), *change);
            if found != 1 {
                misfits.push(
                    StaleMutation {
                        mutant,
                        change,
                        found,
                    }
                    .to_string(),
                );
            }
        }
    }
    misfits
}

/// Mirrors the workspace directory `inside` to `copy`, with the mutants inserted.
fn mirror(inside: &Path, copy: &Path) -> io::Result<()> {
    fs::create_dir_all(copy)?;
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(root().join(inside))? {
        let entry = entry?;
        let name = entry.file_name();
        let hidden = name.as_encoded_bytes().starts_with(b".");
        if hidden || name == "target" {
            continue;
        }
        let (path, to) = (inside.join(&name), copy.join(&name));
        // Follow symbolic links to directories, such as `guest-sdk/rust/wit`.
        if entry.path().is_dir() {
            mirror(&path, &to)?;
        } else {
            let contents = with_mutants(&path, fs::read(entry.path())?);
            if fs::read(&to).ok().as_ref() != Some(&contents) {
                fs::write(&to, contents)?;
            }
        }
        names.insert(name);
    }
    for entry in fs::read_dir(copy)? {
        let entry = entry?;
        match names.contains(&entry.file_name()) {
            true => {}
            false if entry.file_type()?.is_dir() => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

/// Returns the contents that a file has in the copy.
fn with_mutants(path: &Path, contents: Vec<u8>) -> Vec<u8> {
    let Ok(text) = std::str::from_utf8(&contents) else {
        return contents;
    };
    if path == Path::new("Cargo.toml") {
        return manifest(text).into();
    }
    let every = Mutant::ALL.iter();
    let changes: Vec<_> = every
        .flat_map(|mutant| {
            mutant
                .changes()
                .iter()
                .map(|change| (mutant.name(), *change))
        })
        .collect();
    let here = changes
        .iter()
        .filter(|(_, change)| path == Path::new(change.file));
    let mut text = changed(text, here);
    if changes
        .iter()
        .any(|(_, change)| path == library(change.file))
    {
        text += &switch();
    }
    text.into()
}

/// Returns the root of the crate that a source belongs to.
fn library(file: &str) -> PathBuf {
    let (package, _) = file.split_once("/src/").unwrap_or_default();
    Path::new(package).join("src/lib.rs")
}

/// Rewrites the manifest with a different version, so that cargo keeps the copy's artifacts separate. Also silences
/// warnings, because mutants leave variables unused.
fn manifest(text: &str) -> String {
    // Build metadata changes the version but still satisfies the packages' version requirements.
    let version = concat!("\nversion = \"", env!("CARGO_PKG_VERSION"));
    text.replacen(version, &format!("{version}+mutants"), 1)
        .replacen(
            "[workspace.lints.rust]\n",
            "[workspace.lints.rust]\nwarnings = \"allow\"\n",
            1,
        )
}

/// Returns the source of the function that selects the active mutant. A process has at most one.
fn switch() -> String {
    format!(
        "
pub(crate) fn mutant(name: &str) -> bool {{
    static ON: std::sync::LazyLock<Option<String>> =
        std::sync::LazyLock::new(|| std::env::var(\"{SWITCH}\").ok());
    ON.as_deref() == Some(name)
}}
"
    )
}

/// Returns the ranges where `words` occurs in `text`, ignoring whitespace.
fn places(text: &str, words: &str) -> Vec<Range<usize>> {
    let letters = text
        .char_indices()
        .filter(|(_, letter)| !letter.is_whitespace());
    let letters: Vec<_> = letters.collect();
    let words: Vec<char> = words
        .chars()
        .filter(|letter| !letter.is_whitespace())
        .collect();
    let same = letters.windows(words.len().max(1)).filter(|window| {
        let window = window.iter().map(|(_, letter)| letter);
        window.eq(&words)
    });
    same.map(|window| {
        let (last, letter) = window[window.len() - 1];
        window[0].0..last + letter.len_utf8()
    })
    .collect()
}

/// Replaces `says` with `(if crate::mutant("name") { instead } else { says })`. The original code stays in place, so
/// mutations may share a location or be nested.
fn changed<'a>(text: &str, changes: impl Iterator<Item = &'a (&'a str, Change)>) -> String {
    let mut additions = Vec::new();
    for (name, change) in changes {
        for place in places(text, change.says) {
            // A statement's semicolon stays outside the inserted expression.
            let end = place.end - usize::from(change.says.ends_with(';'));
            let instead = change.instead.trim_end_matches(';');
            let begin = format!("(if crate::mutant(\"{name}\") {{ {instead} }} else {{ ");
            additions.push((place.start, true, Reverse(end), begin));
            additions.push((end, false, Reverse(end), " })".to_owned()));
        }
    }
    // At the same offset, ends sort before starts, and an outer range starts before a nested one.
    additions.sort();
    let mut changed = String::new();
    let mut done = 0;
    for (at, _, _, addition) in additions {
        changed += &text[done..at];
        changed += &addition;
        done = at;
    }
    changed + &text[done..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_fits_the_sources() {
        let misfits = misfits();
        assert!(misfits.is_empty(), "\n{}\n", misfits.join("\n"));
    }

    #[test]
    fn a_folder_behind_a_link_is_copied() {
        let copy = tempfile::tempdir().expect("a folder");
        mirror(Path::new("guest-sdk/rust"), copy.path()).expect("a copy");
        let contract = copy.path().join("wit");
        assert!(fs::read_dir(contract).expect("the contract").count() > 0);
    }

    fn change(says: &'static str, instead: &'static str) -> Change {
        let file = "proto/src/core.rs";
        Change {
            file,
            says,
            instead,
        }
    }

    #[test]
    fn spaces_do_not_count_and_semicolons_stay() {
        let text = "let a = b\n    .c();\nd(a);\n";
        let changes = [("one", change("b.c()", "e")), ("two", change("d(a);", ""))];
        assert_eq!(
            changed(text, changes.iter()),
            "let a = (if crate::mutant(\"one\") { e } else { b\n    .c() });\n\
             (if crate::mutant(\"two\") {  } else { d(a) });\n"
        );
    }

    #[test]
    fn mutants_may_share_a_place_or_a_part_of_it() {
        let changes = [
            ("part", change("a", "x")),
            ("whole", change("a && b", "y")),
            ("too", change("a && b", "z")),
        ];
        assert_eq!(
            changed("if a && b {}", changes.iter()),
            "if (if crate::mutant(\"too\") { z } else { (if crate::mutant(\"whole\") { y } else { \
             (if crate::mutant(\"part\") { x } else { a }) && b }) }) {}"
        );
    }

    #[test]
    fn a_misfit_says_what_to_do() {
        let change = change("a && b", "true");
        let (mutant, found) = ("one", 0);
        let text = StaleMutation {
            mutant,
            change,
            found,
        }
        .to_string();
        assert!(text.contains("proto/src/core.rs has no match"), "{text}");
        assert!(text.contains("tests/mutants/src/list/"), "{text}");
    }
}
