//! Builds the program for people, and programs for tests.

use std::path::PathBuf;

use crate::{
    plugins,
    runs::{Failure, say, step},
    workspace::{cargo, target_folder},
};

/// `build`: all that the README's demo needs.
pub(crate) fn run() -> Result<(), Failure> {
    plugins::build_examples()?;
    say(&format!("the program is {}", node(false)?.display()));
    Ok(())
}

/// Builds `coracle` and nothing that only tests need, and answers the file.
pub(crate) fn node(release: bool) -> Result<PathBuf, Failure> {
    let profile = if release { "release" } else { "demo" };
    build("coracle", &format!("build -p coracle --profile {profile}"))?;
    Ok(target_folder()?.join(profile).join("coracle"))
}

/// Builds programs for tests and answers the folder they are in. With `--workspace`, their
/// dependencies have the same features as the tests, so that nothing is compiled twice.
pub(crate) fn build_programs(names: &[&str], release: bool) -> Result<PathBuf, Failure> {
    let (flag, folder) = if release {
        ("--release", "release")
    } else {
        ("", "debug")
    };
    let line = format!("build --workspace {flag} --bin {}", names.join(" --bin "));
    build(&names.join(" and "), &line)?;
    Ok(target_folder()?.join(folder))
}

fn build(what: &str, line: &str) -> Result<(), Failure> {
    let what = format!("building {what} (minutes the first time, then seconds)");
    step(&what, &mut cargo(line))
}
