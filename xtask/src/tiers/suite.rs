//! Builds the workspace's test binaries, lists their tests, and runs selected tests.

use std::{
    fmt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use super::always::{PLUGINS_OF_OTHER_TIERS, QUICK_TARGETS};
use crate::{
    build::{Profile, build_programs},
    plugins,
    runs::{Failure, output, step},
    seed::fresh_seed,
    workspace::{cargo, cargo_program, json_text, root, target_folder},
};

/// What a slice has to build before it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    /// `coracle` and all plugins.
    Node,
    /// The tests of one target, as cargo selects it: `--test NAME` or `--bin NAME`.
    ///
    /// Cargo selects the tests of one library only by its package, whose dependencies would then have other features
    /// and be compiled again. So those tests are all in the quick or extended tier.
    Tests(&'static str),
}

/// A test function.
#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) program: PathBuf,
    /// How cargo selects its program, as in [`Program::Tests`].
    pub(crate) target: String,
    /// The directory of its package, inside the workspace.
    pub(crate) package: String,
    pub(crate) name: String,
    pub(crate) is_ignored: bool,
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.package, self.name)
    }
}

/// Tests that are ready to be run.
#[derive(Debug)]
pub(crate) struct Suite {
    pub(crate) tests: Vec<Test>,
    plugins: PathBuf,
}

impl Suite {
    /// Builds only what the quick tier runs, reusing the demo's build.
    pub(crate) fn build_quick() -> Result<Self, Failure> {
        let mut names = plugins::names()?;
        let selection = format!("{QUICK_TARGETS} --exclude {}", names.join(" --exclude "));
        names.retain(|name| {
            !PLUGINS_OF_OTHER_TIERS
                .iter()
                .any(|prefix| name.starts_with(prefix))
        });
        build_programs(&["coracle"], Profile::Demo)?;
        Ok(Self {
            plugins: plugins::build_only(&names)?,
            tests: Self::compile(&selection, Profile::Demo)?,
        })
    }

    /// Builds every test of the workspace with the quick tier's profile.
    pub(crate) fn build_all() -> Result<Self, Failure> {
        Ok(Self {
            plugins: plugins::build()?,
            tests: Self::compile("", Profile::Demo)?,
        })
    }

    /// Builds these programs and no others.
    pub(crate) fn build(programs: &[Program]) -> Result<Self, Failure> {
        let mut targets = Vec::new();
        for program in programs {
            match program {
                Program::Node => {
                    plugins::build()?;
                    build_programs(&["coracle"], Profile::Dev)?;
                }
                Program::Tests(target) => targets.push(*target),
            }
        }
        let tests = match targets.is_empty() {
            true => Vec::new(),
            false => Self::compile(&targets.join(" "), Profile::Dev)?,
        };
        let plugins = target_folder()?.join("plugins");
        Ok(Self { tests, plugins })
    }

    /// Returns the tests of these targets, or of all. With `--workspace`, dependencies have the same features whichever
    /// are chosen, so that nothing is compiled twice.
    fn compile(targets: &str, profile: Profile) -> Result<Vec<Test>, Failure> {
        let build = format!(
            "test --workspace --no-run --profile {} {targets}",
            profile.name()
        );
        step("building the tests", &mut cargo(&build))?;
        let messages = output(cargo(&build).args(["--message-format", "json"]))?;
        let mut tests = Vec::new();
        for (package, target, program) in messages.lines().filter_map(test_program) {
            let ignored = names(Command::new(&program).arg("--ignored"))?;
            let names = names(&mut Command::new(&program))?;
            tests.extend(names.into_iter().map(|name| Test {
                program: program.clone(),
                target: target.clone(),
                package: package.clone(),
                is_ignored: ignored.contains(&name),
                name,
            }));
        }
        // Cargo lists binaries in order of completion, which varies.
        tests.sort_by(|a, b| (&a.package, &a.program).cmp(&(&b.package, &b.program)));
        Ok(tests)
    }

    /// Returns the tests, from any tier, whose names start with one of these prefixes. Fails if a prefix matches no
    /// test.
    pub(crate) fn named(&self, beginnings: &[&str]) -> Result<Vec<&Test>, Failure> {
        for beginning in beginnings {
            if !self
                .tests
                .iter()
                .any(|test| test.name.starts_with(beginning))
            {
                return Err(Failure::Other(format!("no test begins with `{beginning}`")));
            }
        }
        let is_named = |test: &&Test| {
            beginnings
                .iter()
                .any(|prefix| test.name.starts_with(prefix))
        };
        Ok(self.tests.iter().filter(is_named).collect())
    }

    /// Runs `tests` one binary at a time, and continues after a failure.
    pub(crate) fn run(&self, tests: &[&Test], variables: &[(&str, &Path)]) -> Result<(), Failure> {
        if tests.is_empty() {
            return Err(Failure::Other("no test was selected".into()));
        }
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

    /// Runs the doc tests, which are not part of any test binary.
    pub(crate) fn run_doc_tests() -> Result<(), Failure> {
        step(
            "testing the examples in doc comments",
            &mut cargo("test --workspace --profile demo --doc --no-fail-fast --quiet"),
        )
    }
}

/// Extracts the package, target and path of a test binary from one of cargo's JSON messages.
fn test_program(message: &str) -> Option<(String, String, PathBuf)> {
    let (profile, _) = message.split_once("\"profile\":{")?.1.split_once('}')?;
    profile.contains("\"test\":true").then_some(())?;
    let manifest = PathBuf::from(json_text(message, "manifest_path")?);
    let folder = manifest.parent()?;
    let package = folder.strip_prefix(root()).unwrap_or(folder);
    let program = json_text(message, "executable")?;
    let target = message.split_once("\"target\":{\"kind\":[\"")?.1;
    let target = format!(
        "--{} {}",
        target.split_once('"')?.0,
        json_text(target, "name")?
    );
    Some((package.display().to_string(), target, program.into()))
}

fn names(program: &mut Command) -> Result<Vec<String>, Failure> {
    let listed = output(program.args(["--list", "--format", "terse"]))?;
    let names = listed
        .lines()
        .filter_map(|line| line.strip_suffix(": test"));
    Ok(names.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_without_tests_does_not_pass() {
        let test = Test {
            program: PathBuf::new(),
            target: String::new(),
            package: String::new(),
            name: "timers::fire".into(),
            is_ignored: false,
        };
        let suite = Suite {
            tests: vec![test],
            plugins: PathBuf::new(),
        };
        assert_eq!(suite.named(&["timers::"]).expect("it has one").len(), 1);
        let stale = suite
            .named(&["timers::", "gone::"])
            .expect_err("one is stale");
        assert_eq!(stale.to_string(), "no test begins with `gone::`");
        assert!(suite.run(&[], &[]).is_err());
    }
}
