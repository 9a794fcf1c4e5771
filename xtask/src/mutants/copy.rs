//! A copy of the workspace that holds every mutant beside what the product says.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    fmt, fs, io,
    ops::Range,
    path::{Path, PathBuf},
};

use super::list::{Change, Mutant, SWITCH};
use crate::{runs::Failure, workspace::root};

/// A change that does not fit the sources, told so that whoever changed them can mend it.
struct Misfit {
    mutant: &'static str,
    change: Change,
    found: usize,
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Change { file, says, .. }, mutant) = (self.change, self.mutant);
        let times = match self.found {
            0 => "no longer says".to_owned(),
            found => format!("says {found} times"),
        };
        write!(
            f,
            "{file} {times} what the mutant {mutant} changes:\n    {says}\n  \
             Write what the product says now, so much of it that it stands there once, into its entry in\n  \
             tests/mutants/src/list/. `cargo xtask mutants --mutant {mutant}` tells whether the bug is\n  \
             still caught."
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

/// The changes that do not fit the sources. A file that is gone says nothing any more.
fn misfits() -> Vec<String> {
    let mut misfits = Vec::new();
    for mutant in Mutant::ALL {
        for change in mutant.changes() {
            let text = fs::read_to_string(root().join(change.file)).unwrap_or_default();
            let found = places(&text, change.says).len();
            let (mutant, change) = (mutant.name(), *change);
            if found != 1 {
                misfits.push(
                    Misfit {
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

/// Makes `copy` what the folder `inside` the workspace is, mutants included.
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
        // A link to a folder is one too: `guest-sdk/rust/wit` leads to the contract.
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

/// What the copy holds in the place of a file.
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

/// The root of the crate that a source belongs to.
fn library(file: &str) -> PathBuf {
    let (package, _) = file.split_once("/src/").unwrap_or_default();
    Path::new(package).join("src/lib.rs")
}

/// Another version, so that cargo keeps what it compiles of the copy apart from the rest of its
/// target folder. Mutants leave variables unused: nobody wants to read that.
fn manifest(text: &str) -> String {
    // Build metadata makes another version that still meets what the packages ask of each other.
    let version = concat!("\nversion = \"", env!("CARGO_PKG_VERSION"));
    text.replacen(version, &format!("{version}+mutants"), 1)
        .replacen(
            "[workspace.lints.rust]\n",
            "[workspace.lints.rust]\nwarnings = \"allow\"\n",
            1,
        )
}

/// What the mutants ask. A process has one of them on, or none.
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

/// Where `text` says `words`; spaces and line breaks do not count.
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

/// `says` becomes `(if crate::mutant("name") { instead } else { says })`. What the product says stays
/// where it is, so several mutants may change one place, and one may change a part of another's.
fn changed<'a>(text: &str, changes: impl Iterator<Item = &'a (&'a str, Change)>) -> String {
    let mut additions = Vec::new();
    for (name, change) in changes {
        for place in places(text, change.says) {
            // The semicolon of a statement stays behind it.
            let end = place.end - usize::from(change.says.ends_with(';'));
            let instead = change.instead.trim_end_matches(';');
            let begin = format!("(if crate::mutant(\"{name}\") {{ {instead} }} else {{ ");
            additions.push((place.start, true, Reverse(end), begin));
            additions.push((end, false, Reverse(end), " })".to_owned()));
        }
    }
    // What ends somewhere comes before what begins there, and the longer before what is in it.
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
        let text = Misfit {
            mutant,
            change,
            found,
        }
        .to_string();
        assert!(text.contains("proto/src/core.rs no longer says"), "{text}");
        assert!(text.contains("tests/mutants/src/list/"), "{text}");
    }
}
