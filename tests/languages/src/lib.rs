//! Makes plugins with `coracle new` and `coracle build`, as their authors do.

mod dev;
mod unit_tests;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use coracle_it::{binary, skip};
use tempfile::TempDir;

pub use dev::Dev;

/// The languages that `coracle new` knows.
pub const LANGUAGES: [&str; 8] = [
    "rust",
    "c",
    "cpp",
    "zig",
    "go",
    "javascript",
    "typescript",
    "python",
];

/// A plugin project in a temporary directory.
#[derive(Debug)]
pub struct Project {
    home: TempDir,
    name: String,
}

impl Project {
    /// Creates a project from a template. Reports a skip and returns `None` if the language's tools are unavailable.
    /// Rust projects share a target directory, so each needs a unique name.
    ///
    /// # Panics
    /// If `coracle new` fails.
    pub fn new(name: &str, language: &str, template: &str) -> Option<Self> {
        let home = tempfile::tempdir().expect("a temporary folder");
        let new = ["new", name, "--lang", language, "--template", template];
        succeed(command(home.path(), &new).output().expect("coracle runs"));
        let name = name.to_owned();
        let project = Self { home, name };
        let doctor = project.coracle(&["doctor", "--lang", language]);
        if !doctor.status.success() {
            return skipped(language, &String::from_utf8_lossy(&doctor.stdout));
        }
        if language.ends_with("script") && !has_packages(&project.folder()) {
            return skipped(language, "npm cannot find its packages");
        }
        Some(project)
    }

    /// Returns the project directory.
    pub fn folder(&self) -> PathBuf {
        self.home.path().join(&self.name)
    }

    /// Runs the CLI in the project directory.
    pub fn coracle(&self, arguments: &[&str]) -> Output {
        let output = command(&self.folder(), arguments).output();
        output.expect("coracle runs")
    }

    /// Replaces every occurrence of `old` in a project file.
    ///
    /// # Panics
    /// If the text is not there.
    pub fn edit(&self, file: &str, old: &str, new: &str) {
        let file = self.folder().join(file);
        let text = std::fs::read_to_string(&file).expect("a file of the project");
        assert!(text.contains(old), "{old} is not in {text}");
        std::fs::write(file, text.replace(old, new)).expect("it can be written");
    }

    /// Builds the project, and keeps a copy of its component as `old.wasm`.
    ///
    /// # Panics
    /// If the build fails.
    pub fn keep_as_old(&self) {
        succeed(self.coracle(&["build"]));
        std::fs::copy(self.component(), self.folder().join("old.wasm")).expect("it was built");
    }

    /// Returns true if the built component imports this contract interface.
    ///
    /// # Panics
    /// If it is not built.
    pub fn imports(&self, interface: &str) -> bool {
        let component = std::fs::read(self.component()).expect("it was built");
        String::from_utf8_lossy(&component).contains(&format!("coracle:fsm/{interface}@"))
    }

    /// Returns the path of the built component.
    pub fn component(&self) -> PathBuf {
        self.folder().join(format!("{}.wasm", self.name))
    }
}

fn skipped(language: &str, why: &str) -> Option<Project> {
    skip(&format!("{language} cannot be built: {why}"));
    None
}

fn has_packages(project: &Path) -> bool {
    static HAS: OnceLock<bool> = OnceLock::new();
    *HAS.get_or_init(|| {
        let mut npm = Command::new("npm");
        let tried = npm
            .args(["install", "--dry-run"])
            .current_dir(project)
            .output();
        tried.is_ok_and(|output| output.status.success())
    })
}

fn command(folder: &Path, arguments: &[&str]) -> Command {
    // Build at the priority at which nodes compile, so that builds cannot starve another test's nodes into a timeout.
    let mut command = Command::new("nice");
    command.args(["-n", "10"]).arg(binary());
    command.current_dir(folder).args(arguments);
    command.env("CARGO_TARGET_DIR", shared_target());
    command.env("npm_config_prefer_offline", "true");
    command
}

/// Returns the directory in which projects share their built dependencies.
///
/// # Panics
/// If the program is not in cargo's target directory.
pub fn shared_target() -> PathBuf {
    let programs = binary();
    let target = programs.ancestors().nth(2).expect("target/debug/coracle");
    target.join("languages")
}

/// Returns the output of a command that must have succeeded.
///
/// # Panics
/// If it fails.
pub fn succeed(output: Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{errors}");
    text
}
