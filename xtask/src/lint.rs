//! Lints and type-checks all non-Rust source files that are not exempt.

#[cfg(test)]
mod planted; // each tool finds a fault that was put in
mod tools; // the usual tools of each language

use std::{fs, path::Path};

use crate::{
    runs::{Failure, output},
    workspace::{git, root},
};

/// The files that predate these checks, one per line. Never add to this list.
const EXEMPT: &str = include_str!("../../.ci/lint/exempt.txt");

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Language {
    Python,
    /// JavaScript and TypeScript, which have the same tools.
    Script,
    Go,
    Shell,
}

pub(crate) fn run() -> Result<(), Failure> {
    let listed = output(&mut git("ls-files -z --cached --others --exclude-standard"))?;
    let files = listed.split('\0').filter(|file| !is_exempt(file));
    check(root(), &files.collect::<Vec<_>>())
}

/// Checks `files`, whose paths are relative to `top`.
fn check(top: &Path, files: &[&str]) -> Result<(), Failure> {
    for wanted in [
        Language::Python,
        Language::Script,
        Language::Go,
        Language::Shell,
    ] {
        let files = files.iter().copied();
        let files = files.filter(|file| language(&top.join(file)) == Some(wanted));
        let files: Vec<_> = files.collect();
        let sources: Vec<_> = files
            .iter()
            .copied()
            .filter(|file| !is_test(file))
            .collect();
        match wanted {
            _ if files.is_empty() => {}
            Language::Python => tools::python(top, &files, &sources)?,
            Language::Script => tools::script(top, &files, &sources)?,
            Language::Go => tools::go(top, &files)?,
            Language::Shell => tools::shell(top, &files)?,
        }
    }
    Ok(())
}

fn is_exempt(file: &str) -> bool {
    EXEMPT.lines().any(|line| line == file)
}

/// Returns whether a file is a test, which needs no type annotations.
fn is_test(file: &str) -> bool {
    let name = file.rsplit('/').next().unwrap_or(file);
    let in_folder = file
        .split('/')
        .any(|part| part == "tests" || part == "test");
    in_folder || name.starts_with("test_") || name.contains(".test.")
}

/// Detects a file's language from its extension, or else from its first line.
fn language(file: &Path) -> Option<Language> {
    file.is_file().then_some(())?;
    match file.extension().and_then(|ending| ending.to_str()) {
        Some("py" | "pyi") => Some(Language::Python),
        Some("js" | "mjs" | "cjs" | "jsx" | "ts" | "mts" | "cts" | "tsx") => Some(Language::Script),
        Some("go") => Some(Language::Go),
        Some("sh" | "bash") => Some(Language::Shell),
        _ => {
            let text = fs::read_to_string(file).ok()?;
            let mut words = text.lines().next()?.strip_prefix("#!")?.split([' ', '/']);
            words.find_map(|word| match word {
                "sh" | "bash" | "dash" => Some(Language::Shell),
                "python" | "python3" => Some(Language::Python),
                "node" => Some(Language::Script),
                _ => None,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of exempt files when the checks were introduced.
    const MAX_EXEMPT: usize = 44;

    #[test]
    fn the_list_of_exempt_files_only_shrinks() {
        assert!(EXEMPT.lines().count() <= MAX_EXEMPT);
        for file in EXEMPT.lines() {
            let language = language(&root().join(file));
            assert!(language.is_some(), "take {file} from .ci/lint/exempt.txt");
        }
    }
}
