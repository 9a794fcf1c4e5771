//! Why a project cannot be made or built.

use std::io;
use std::path::{Path, PathBuf};

use crate::language::LANGUAGES;

/// Why a project cannot be made or built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// Cargo has built something else than a component.
    #[error(
        "cargo has made no component: write `crate-type = [\"cdylib\"]` under `[lib]` in Cargo.toml"
    )]
    NoLibrary,
    /// The folder has no main file of any language.
    #[error("{} is no project of a plugin: it has none of {}", .0.display(), main_files())]
    NoProject(PathBuf),
    /// There is something where the project should be.
    #[error("{} exists already", .0.display())]
    Exists(PathBuf),
    /// A language does not have this template.
    #[error("there is no template {name} in {language}; there are {known}")]
    NoTemplate {
        /// What was asked for.
        name: String,
        /// The language.
        language: &'static str,
        /// Its templates.
        known: String,
    },
    /// A name that is none in every language.
    #[error(
        "\"{0}\" cannot be the name of a plugin: use up to 64 small letters, digits and hyphens, a letter first"
    )]
    Name(String),
    /// A program of the language is not installed.
    #[error("{program} is missing; this installs it: {install}")]
    Missing {
        /// The program.
        program: &'static str,
        /// How to install it.
        install: &'static str,
    },
    /// A program of the language is there, in a release that will not do.
    #[error("{program}: found {found}, but {wanted} is wanted; this installs it: {install}")]
    Release {
        /// The program.
        program: &'static str,
        /// What it says of itself.
        found: String,
        /// The releases that will do.
        wanted: &'static str,
        /// How to install one.
        install: &'static str,
    },
    /// The language's own tool found something wrong, and said so.
    #[error("{program} has found something wrong, see above")]
    Failed {
        /// The program.
        program: &'static str,
    },
    /// The program's module does not fit the contract.
    #[error("no plugin can be made of the program: {0}")]
    Component(String),
    /// A file cannot be read or written.
    #[error("cannot {action} {}: {source}", path.display())]
    File {
        /// What was being done.
        action: &'static str,
        /// With which file.
        path: PathBuf,
        /// The operating system's answer.
        source: io::Error,
    },
}

impl BuildError {
    /// Makes the error of a file.
    pub(crate) fn file(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File {
            action,
            path,
            source,
        }
    }
}

fn main_files() -> String {
    let files: Vec<&str> = LANGUAGES.iter().map(|language| language.main).collect();
    files.join(", ")
}
