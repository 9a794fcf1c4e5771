//! `coracle new`, `coracle build` and `coracle doctor`: create and build plugin projects, and check their tools.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use clap::Args;
use coracle_node::server::author_options;
use coracle_plugin_build::{BuildError, LANGUAGES, Language, Project};
use coracle_runtime::{Engine, StageError};
use coracle_store::{DiskStore, StoreOptions};
use serde_json::json;

use super::{Failure, Global, console, progress};

#[derive(Debug, Args)]
#[command(after_help = "\
The new directory contains all files needed to build the plugin, and a script for `coracle test`.

Examples:
  coracle new counter --lang python
  coracle new shop --lang typescript --template ledger")]
pub(super) struct New {
    /// The directory to create; its name becomes the plugin's name
    folder: PathBuf,
    /// The programming language
    #[arg(long, value_name = "LANGUAGE", value_parser = language)]
    lang: &'static Language,
    /// The template to start from: counter, kv, lock, queue, config, ledger or shop
    #[arg(long, value_name = "NAME", default_value = "counter")]
    template: String,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Runs the language's toolchain, converts the result to a WebAssembly component, and checks that Coracle can run
it.

If PATH is a file built by another tool, such as componentize-qjs, the file is converted to a plugin in place.

Examples:
  cd counter && coracle build && coracle fsm create counter counter.wasm
  coracle build output.wasm")]
pub(super) struct Build {
    /// The project directory, or a .wasm file
    #[arg(default_value = ".", value_name = "PATH")]
    folder: PathBuf,
}

/// The arguments of `coracle doctor`.
#[derive(Debug, Args)]
pub(super) struct Doctor {
    /// Check only this language
    #[arg(long, value_name = "LANGUAGE", value_parser = language)]
    lang: Option<&'static Language>,
}

fn language(name: &str) -> Result<&'static Language, String> {
    let names = || LANGUAGES.iter().map(|language| language.name);
    Language::named(name)
        .ok_or_else(|| format!("expected one of {}", names().collect::<Vec<_>>().join(", ")))
}

impl New {
    pub(super) fn run(&self, global: &Global) -> Result<(), Failure> {
        let project = Project::create(&self.folder, self.lang, &self.template)?;
        let main = self.folder.join(project.language.main);
        if global.json() {
            return console::json(&json!({ "folder": project.folder, "main": main }));
        }
        console::data(&format!(
            "Edit {} to write your plugin. Next:\n  cd {}\n  coracle test\n  coracle dev",
            main.display(),
            self.folder.display()
        ))
    }
}

impl Build {
    pub(super) fn run(&self, global: &Global) -> Result<(), Failure> {
        let file = match self.folder.is_file() {
            true => finish(&self.folder)?,
            false => build(&self.folder, BuildPurpose::Use)?,
        };
        let size = fs::metadata(&file).map_or(0, |file| file.len());
        if global.json() {
            return console::json(&json!({ "component": file, "bytes": size }));
        }
        console::data(&format!("{} ({} KiB)", file.display(), size.div_ceil(1024)))
    }
}

/// The purpose of a build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BuildPurpose {
    /// For deployment: optimize for run time, and check that the plugin loads.
    Use,
    /// For `coracle test`, which itself checks that the plugin loads.
    Test,
    /// For `coracle dev`: optimize for build time.
    Dev,
}

/// Builds the project in `folder` and returns the path of the component.
pub(super) fn build(folder: &Path, purpose: BuildPurpose) -> Result<PathBuf, Failure> {
    let project = Project::find(folder)?;
    for warning in project.build_warnings()? {
        console::message(&format!("warning: {warning}"));
    }
    let component = project.build(purpose == BuildPurpose::Dev)?;
    let file = project.component();
    if purpose == BuildPurpose::Use {
        check(&component)?;
    }
    fs::write(&file, component).map_err(write_error(&file))?;
    Ok(file)
}

/// Converts another tool's output to a plugin in place. On failure, the file is unchanged.
fn finish(file: &Path) -> Result<PathBuf, Failure> {
    let component = coracle_plugin_build::finished(file)?;
    check(&component)?;
    let beside = file.with_added_extension("part");
    let written = fs::write(&beside, component).and_then(|()| fs::rename(&beside, file));
    written.map_err(write_error(file))?;
    Ok(file.to_owned())
}

/// Creates an engine for running plugins outside a node. Rows that do not fit in memory spill to the temporary
/// directory.
pub(super) fn engine() -> Result<Engine, StageError> {
    let store = Arc::new(DiskStore::new(StoreOptions::default()));
    Ok(Engine::new(author_options())?.with_store(store))
}

fn check(component: &[u8]) -> Result<(), Failure> {
    let engine = engine();
    let stage = || engine.and_then(|engine| engine.stage(component).map(drop));
    let staged = progress::spinning("checking that a node can compile the plugin", stage);
    staged.map_err(|error| Failure::other(format!("the plugin cannot be used: {error}")))
}

pub(super) fn write_error(file: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::other(format!("cannot write {}: {error}", file.display()))
}

impl Doctor {
    pub(super) fn run(&self, global: &Global) -> Result<(), Failure> {
        let all = LANGUAGES.iter();
        let chosen = all.filter(|language| self.lang.is_none_or(|lang| lang.name == language.name));
        let head = ["LANGUAGE", "TOOL", "STATE"].map(str::to_owned).to_vec();
        let (mut rows, mut missing) = (vec![head], 0);
        for language in chosen {
            for tool in language.tools {
                let version = tool.check(Path::new("."));
                missing += usize::from(version.is_err());
                let state = version.unwrap_or_else(|error| error.to_string());
                rows.push(vec![language.name.to_owned(), tool.name.to_owned(), state]);
            }
        }
        if global.json() {
            let tool =
                |row: &Vec<String>| json!({ "language": row[0], "tool": row[1], "state": row[2] });
            console::json(&rows[1..].iter().map(tool).collect::<Vec<_>>())?;
        } else {
            console::data(&console::table(&rows))?;
        }
        match missing {
            0 => Ok(()),
            _ if self.lang.is_none() => Ok(()),
            _ => Err(Failure::other("a required tool is missing")),
        }
    }
}

impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Self {
        match error {
            BuildError::NoProject(_) => Self::usage(error.to_string()).hint(
                "create a project with `coracle new NAME --lang python`, or with another language",
            ),
            BuildError::NoTemplate { .. } | BuildError::Name(_) | BuildError::Exists(_) => {
                Self::usage(error.to_string())
            }
            error => Self::other(error.to_string()),
        }
    }
}
