//! A project: a folder with a plugin's sources.

use std::fs;
use std::path::{Path, PathBuf};

use crate::language::{LANGUAGES, Language};
use crate::{BuildError, clients, unit_tests};

/// Most characters of a name.
const MAX_NAME: usize = 64;

/// What a name in a file of a template is written as.
const NAME: &str = "plugin-name";

/// The scripts with which templates are tested.
const SCRIPTS: &[(&str, &str)] = &[
    ("config", include_str!("../sdk/scripts/config.txt")),
    ("counter", include_str!("../sdk/scripts/counter.txt")),
    ("kv", include_str!("../sdk/scripts/kv.txt")),
    ("lock", include_str!("../sdk/scripts/lock.txt")),
    ("queue", include_str!("../sdk/scripts/queue.txt")),
    ("shop", include_str!("../sdk/scripts/shop.txt")),
    ("ledger", include_str!("../sdk/scripts/ledger.txt")),
];

/// A folder with a plugin's sources.
#[derive(Debug)]
pub struct Project {
    /// Where it is.
    pub folder: PathBuf,
    /// What it is written in.
    pub language: &'static Language,
    name: String,
}

impl Project {
    /// The project in a folder.
    ///
    /// # Errors
    /// [`BuildError::NoProject`] if there is none.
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

    /// Writes a new project into a folder that does not exist yet, and is named like the plugin.
    ///
    /// # Errors
    /// The folder exists, its name or the template cannot be used, or a file cannot be written.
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

    /// Where the component is written.
    pub fn component(&self) -> PathBuf {
        self.folder.join(format!("{}.wasm", self.name))
    }

    /// Builds the component with the language's own tools, which tell people what is wrong. `quick`: sooner done, and slower when
    /// it runs.
    ///
    /// # Errors
    /// A tool is missing or fails, or its program does not fit the contract.
    pub fn build(&self, quick: bool) -> Result<Vec<u8>, BuildError> {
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

/// Writes a file, and the folders that it needs.
pub(crate) fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<(), BuildError> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(BuildError::file("create", folder))?;
    }
    fs::write(path, contents).map_err(BuildError::file("write", path))
}
