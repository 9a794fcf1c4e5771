//! Makes plugins with `coracle new` and `coracle build`, as their authors do.

#![allow(clippy::print_stdout, reason = "a test says what it skips")]

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use coracle_it::binary;
use tempfile::TempDir;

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

/// The templates that a language has.
pub fn templates(language: &str) -> &'static [&'static str] {
    match language {
        "c" | "cpp" | "zig" => &["counter", "kv"],
        _ => &["counter", "kv", "lock", "queue", "ledger"],
    }
}

/// Whether everything is tested, as `CORACLE_LANGUAGES=all` asks; otherwise what shows that each language works.
pub fn everything() -> bool {
    std::env::var("CORACLE_LANGUAGES").is_ok_and(|wanted| wanted == "all")
}

/// A project in a temporary folder.
#[derive(Debug)]
pub struct Project {
    home: TempDir,
    name: String,
}

impl Project {
    /// Begins one from a template. None, with a word about it, if the tools of the language are not installed.
    ///
    /// # Panics
    /// If `coracle new` fails.
    pub fn new(language: &str, template: &str) -> Option<Self> {
        let home = tempfile::tempdir().expect("a temporary folder");
        let project = Self {
            home,
            name: template.to_owned(),
        };
        let new = ["new", template, "--lang", language, "--template", template];
        succeed(coracle(project.home.path(), &new));
        let doctor = coracle(&project.folder(), &["doctor", "--lang", language]);
        match doctor.status.success() {
            true => Some(project),
            false => skipped(language, &String::from_utf8_lossy(&doctor.stdout)),
        }
    }

    /// Its folder.
    pub fn folder(&self) -> PathBuf {
        self.home.path().join(&self.name)
    }

    /// Runs the command line in the folder.
    pub fn coracle(&self, arguments: &[&str]) -> Output {
        coracle(&self.folder(), arguments)
    }

    /// Where its component is once it is built.
    pub fn component(&self) -> PathBuf {
        self.folder().join(format!("{}.wasm", self.name))
    }
}

fn skipped(language: &str, why: &str) -> Option<Project> {
    assert!(!everything(), "{language} cannot be built: {why}");
    println!("skipped {language}: {why}");
    None
}

fn coracle(folder: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.current_dir(folder).args(arguments);
    // Projects in Rust have the same dependencies.
    let programs = binary();
    let target = programs.ancestors().nth(2).expect("target/debug/coracle");
    command.env("CARGO_TARGET_DIR", target.join("languages"));
    command.output().expect("coracle runs")
}

/// What a command prints that must succeed.
///
/// # Panics
/// If it fails.
pub fn succeed(output: Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{errors}");
    text
}
