//! The test programs of the workspace: built together, asked for their tests, and run in parts.

use std::{
    fmt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{
    build::build_programs,
    plugins,
    runs::{Failure, output, step},
    seed::fresh_seed,
    workspace::{cargo, cargo_program, json_text, root},
};

/// One function that is a test.
#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) program: PathBuf,
    /// The folder of its package, inside the workspace.
    pub(crate) package: String,
    pub(crate) name: String,
    pub(crate) is_ignored: bool,
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.package, self.name)
    }
}

/// Every test of the workspace, ready to be run.
#[derive(Debug)]
pub(crate) struct Suite {
    pub(crate) tests: Vec<Test>,
    plugins: PathBuf,
}

impl Suite {
    /// Builds all tests, whichever are wanted: a part of the workspace would have other features
    /// of its dependencies, and those would be compiled again.
    pub(crate) fn build() -> Result<Self, Failure> {
        const BUILD: &str = "test --workspace --no-run";
        let plugins = plugins::build()?;
        build_programs(&["coracle"], false)?;
        step("building the tests", &mut cargo(BUILD))?;
        let messages = output(cargo(BUILD).args(["--message-format", "json"]))?;
        let mut tests = Vec::new();
        for (package, program) in messages.lines().filter_map(test_program) {
            let ignored = names(Command::new(&program).arg("--ignored"))?;
            let names = names(&mut Command::new(&program))?;
            tests.extend(names.into_iter().map(|name| Test {
                program: program.clone(),
                package: package.clone(),
                is_ignored: ignored.contains(&name),
                name,
            }));
        }
        // Cargo names them in the order in which they became ready.
        tests.sort_by(|a, b| (&a.package, &a.program).cmp(&(&b.package, &b.program)));
        Ok(Self { tests, plugins })
    }

    /// Runs `tests` as cargo would, program by program, and goes on after one that fails.
    pub(crate) fn run(&self, tests: &[&Test], variables: &[(&str, &Path)]) -> Result<(), Failure> {
        let mut failed = Vec::new();
        for part in tests.chunk_by(|a, b| a.program == b.program) {
            let (program, package) = (&part[0].program, &part[0].package);
            let mut command = Command::new(program);
            command
                .arg("--exact")
                .args(part.iter().map(|test| &test.name))
                .stdin(Stdio::null())
                .current_dir(root().join(package))
                .env("CARGO", cargo_program())
                .env("CARGO_MANIFEST_DIR", root().join(package))
                .env("CORACLE_PLUGINS", &self.plugins)
                .env("CORACLE_FUZZ_SEED", fresh_seed().to_string())
                .envs(variables.iter().copied());
            match step(&format!("testing {package}"), &mut command) {
                Err(Failure::Failed { .. } | Failure::Refused { .. }) => failed.push(&**package),
                other => other?,
            }
        }
        let what = format!("tests of {}", failed.join(", "));
        let passed = failed.is_empty().then_some(());
        passed.ok_or(Failure::Failed { what })
    }

    /// The examples in doc comments, which are in no test program.
    pub(crate) fn run_doc_tests() -> Result<(), Failure> {
        step(
            "testing the examples in doc comments",
            &mut cargo("test --workspace --doc --no-fail-fast --quiet"),
        )
    }
}

/// The package and the file of the test program that a message of cargo is about.
fn test_program(message: &str) -> Option<(String, PathBuf)> {
    let (profile, _) = message.split_once("\"profile\":{")?.1.split_once('}')?;
    profile.contains("\"test\":true").then_some(())?;
    let manifest = PathBuf::from(json_text(message, "manifest_path")?);
    let folder = manifest.parent()?;
    let package = folder.strip_prefix(root()).unwrap_or(folder);
    let program = json_text(message, "executable")?;
    Some((package.display().to_string(), program.into()))
}

fn names(program: &mut Command) -> Result<Vec<String>, Failure> {
    let listed = output(program.args(["--list", "--format", "terse"]))?;
    let names = listed.lines().filter_map(|it| it.strip_suffix(": test"));
    Ok(names.map(str::to_owned).collect())
}
