//! Creates, finds and builds plugin projects.

use std::fs;
use std::path::{Path, PathBuf};

use crate::language::{LANGUAGES, Language};
use crate::{BuildError, clients, unit_tests};

/// The maximum length of a plugin name.
const MAX_NAME: usize = 64;

/// The placeholder for the plugin's name in template files.
const NAME: &str = "plugin-name";

/// The `coracle test` script of each template.
const SCRIPTS: &[(&str, &str)] = &[
    ("config", include_str!("../sdk/scripts/config.txt")),
    ("counter", include_str!("../sdk/scripts/counter.txt")),
    ("kv", include_str!("../sdk/scripts/kv.txt")),
    ("lock", include_str!("../sdk/scripts/lock.txt")),
    ("queue", include_str!("../sdk/scripts/queue.txt")),
    ("shop", include_str!("../sdk/scripts/shop.txt")),
    ("ledger", include_str!("../sdk/scripts/ledger.txt")),
];

/// A directory that contains a plugin's sources.
#[derive(Debug)]
pub struct Project {
    /// The project's directory.
    pub folder: PathBuf,
    /// The project's language.
    pub language: &'static Language,
    name: String,
}

impl Project {
    /// Opens the project in a directory and detects its language.
    ///
    /// # Errors
    /// Returns [`BuildError::NoProject`] if the directory has no main file.
    pub fn find(folder: &Path) -> Result<Self, BuildError> {
        let folder = fs::canonicalize(folder).map_err(BuildError::file("open", folder))?;
        let has = |language: &&Language| folder.join(language.main).is_file();
        let Some(language) = LANGUAGES.iter().find(has) else {
            return Err(BuildError::NoProject(folder));
        };
        let name = folder.file_name().unwrap_or_default();
        Ok(Self {
            name: name.to_string_lossy().into_owned(),
            folder,
            language,
        })
    }

    /// Creates a project in a new directory. The directory's name becomes the plugin's name.
    ///
    /// # Errors
    /// Fails if the directory exists, the name or template is invalid, or a file cannot be written.
    pub fn create(
        folder: &Path,
        language: &'static Language,
        template: &str,
    ) -> Result<Self, BuildError> {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        check(&name)?;
        let main = language
            .templates
            .iter()
            .find(|(name, _)| *name == template);
        let Some((_, main)) = main else {
            return Err(BuildError::NoTemplate {
                name: template.to_owned(),
                language: language.name,
                known: language.templates().collect::<Vec<_>>().join(", "),
            });
        };
        if folder.exists() {
            return Err(BuildError::Exists(folder.to_owned()));
        }
        let script = SCRIPTS.iter().find(|(name, _)| *name == template);
        let script = script.map(|(_, script)| ("script.txt", *script));
        let files = language.files.iter().copied();
        for (path, text) in files.chain([(language.main, *main)]).chain(script) {
            write(&folder.join(path), text.replace(NAME, &name))?;
        }
        match unit_tests::of(language.name, template) {
            Some((path, test)) if path == language.main => {
                write(&folder.join(path), format!("{main}\n{test}"))?;
            }
            Some((path, test)) => write(&folder.join(path), test)?,
            None => {}
        }
        for (path, text) in clients::files(language.name, template) {
            write(&folder.join(path), text.replace(NAME, &name))?;
        }
        let project = Self::find(folder)?;
        project.record_sdk()?;
        Ok(project)
    }

    /// Returns the output path of the built plugin.
    pub fn component(&self) -> PathBuf {
        self.folder.join(format!("{}.wasm", self.name))
    }

    /// Builds the component. The language's tools print their diagnostics to stderr. `quick` shortens the build by
    /// skipping optimizations or type checks.
    ///
    /// # Errors
    /// Fails if a tool is missing or fails, or the output does not implement the plugin contract.
    pub fn build(&self, quick: bool) -> Result<Vec<u8>, BuildError> {
        self.check_sources()?;
        (self.language.build)(&self.folder, quick)
    }
}

fn check(name: &str) -> Result<(), BuildError> {
    let known = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '-');
    let begins = name.starts_with(|letter: char| letter.is_ascii_lowercase());
    match begins && name.len() <= MAX_NAME && name.chars().all(known) {
        true => Ok(()),
        false => Err(BuildError::Name(name.to_owned())),
    }
}

/// Writes a file, creating its parent directories if necessary.
pub(crate) fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<(), BuildError> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(BuildError::file("create", folder))?;
    }
    fs::write(path, contents).map_err(BuildError::file("write", path))
}
