//! Errors from creating or building a project.

use std::io;
use std::path::{Path, PathBuf};

use crate::language::LANGUAGES;

/// An error from creating or building a project.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// Cargo succeeded but produced no WebAssembly component.
    #[error(
        "cargo did not produce a component: add `crate-type = [\"cdylib\"]` under `[lib]` in Cargo.toml"
    )]
    NoLibrary,
    /// The directory does not contain the main file of any supported language.
    #[error("{} is not a plugin project: expected one of {}", .0.display(), main_files())]
    NoProject(PathBuf),
    /// The path of a new project already exists.
    #[error("{} already exists", .0.display())]
    Exists(PathBuf),
    /// The language does not have the requested template.
    #[error("there is no template {name} in {language}; available templates: {known}")]
    NoTemplate {
        /// The requested template.
        name: String,
        /// The language.
        language: &'static str,
        /// The available templates, separated by commas.
        known: String,
    },
    /// The plugin name is invalid. Names are restricted so that they work in every language.
    #[error(
        "invalid plugin name \"{0}\": use up to 64 lowercase letters, digits and hyphens, starting with a letter"
    )]
    Name(String),
    /// A required tool is not installed.
    #[error("{program} is missing; install it with: {install}")]
    Missing {
        /// The tool's name.
        program: &'static str,
        /// Instructions for installing the tool.
        install: &'static str,
    },
    /// A required tool has an unsupported version.
    #[error("{program}: found {found}, but {wanted} is required; install it with: {install}")]
    Release {
        /// The tool's name.
        program: &'static str,
        /// The version that the tool reports.
        found: String,
        /// The supported versions.
        wanted: &'static str,
        /// Instructions for installing a supported version.
        install: &'static str,
    },
    /// A tool failed, and has printed its own diagnostics.
    #[error("{program} failed; see its output above")]
    Failed {
        /// The tool's name.
        program: &'static str,
    },
    /// These sources declare `checks_first`, which the project's SDK no longer has.
    #[error(
        "`checks_first` no longer exists, because every refusal is undone. Run `coracle sdk update` to delete it \
         from {}",
        .0.join(", ")
    )]
    ChecksFirst(Vec<String>),
    /// The compiled module does not implement the plugin contract.
    #[error("cannot convert the program to a plugin: {0}")]
    Component(String),
    /// A file cannot be read or written.
    #[error("cannot {action} {}: {source}", path.display())]
    File {
        /// The operation that failed, such as "read".
        action: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl BuildError {
    /// Returns a function that adds the operation and path to an I/O error, for use with `map_err`.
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
