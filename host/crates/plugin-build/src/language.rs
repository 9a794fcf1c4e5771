//! The languages in which plugins are written.

use std::path::Path;

use crate::languages::{c, go, javascript, python, rust, zig};
use crate::{BuildError, Tool};

/// The templates, SDK files and toolchain of a plugin language.
#[derive(Debug)]
pub struct Language {
    /// The language's name on the command line.
    pub name: &'static str,
    /// The path of the main source file, which identifies a project's language.
    pub main: &'static str,
    /// The name and main source of each project template.
    pub(crate) templates: &'static [(&'static str, &'static str)],
    /// The paths and contents of a new project's other files.
    pub(crate) files: &'static [(&'static str, &'static str)],
    /// The tools that a build requires.
    pub tools: &'static [&'static Tool],
    /// Builds the project in a directory and returns the component.
    pub(crate) build: fn(&Path, quick: bool) -> Result<Vec<u8>, BuildError>,
}

/// The supported languages. If a directory has several main files, the first matching language is used.
pub const LANGUAGES: &[Language] = &[
    rust::RUST,
    python::PYTHON,
    javascript::TYPESCRIPT,
    javascript::JAVASCRIPT,
    go::GO,
    c::C,
    c::CPP,
    zig::ZIG,
];

impl Language {
    /// Looks up a language by name.
    pub fn named(name: &str) -> Option<&'static Self> {
        LANGUAGES.iter().find(|language| language.name == name)
    }

    /// Returns the names of the language's templates.
    pub fn templates(&self) -> impl Iterator<Item = &'static str> {
        self.templates.iter().map(|(name, _)| *name)
    }
}
