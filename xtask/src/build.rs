//! Builds the `coracle` binary and the binaries that tests need.

use std::path::PathBuf;

use crate::{
    plugins,
    runs::{Failure, say, step},
    workspace::{cargo, target_folder},
};

/// A profile of the workspace's `Cargo.toml`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    Dev,
    Demo,
    Optimised,
    Release,
}

impl Profile {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Demo => "demo",
            Self::Optimised => "optimised",
            Self::Release => "release",
        }
    }

    fn folder(self) -> Result<PathBuf, Failure> {
        Ok(target_folder()?.join(match self {
            Self::Dev => "debug",
            other => other.name(),
        }))
    }
}

/// Runs `build [--optimised]`. Builds what the README's demo needs, or an optimised binary and all plugins.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let program = match arguments {
        [] => plugins::build_examples().and_then(|_| node(Profile::Demo))?,
        [flag] if flag == "--optimised" => {
            plugins::build()?;
            build_programs(&["coracle"], Profile::Optimised)?.join("coracle")
        }
        words => {
            let words = words.join(" ");
            return Err(Failure::Usage(format!(
                "unexpected arguments for `build`: `{words}`"
            )));
        }
    };
    say(&format!("built {}", program.display()));
    Ok(())
}

/// Builds `coracle` and returns its path.
pub(crate) fn node(profile: Profile) -> Result<PathBuf, Failure> {
    let folder = match profile {
        // The quick tests reuse this build, which requires the same features.
        Profile::Demo => build_programs(&["coracle"], profile)?,
        _ => build("coracle", "-p coracle", profile)?,
    };
    Ok(folder.join("coracle"))
}

/// Builds binaries for tests and returns their directory. `--workspace` gives their dependencies the same features as
/// in the tests, so that nothing is compiled twice.
pub(crate) fn build_programs(names: &[&str], profile: Profile) -> Result<PathBuf, Failure> {
    let selection = format!("--workspace --bin {}", names.join(" --bin "));
    build(&names.join(" and "), &selection, profile)
}

fn build(what: &str, selection: &str, profile: Profile) -> Result<PathBuf, Failure> {
    let what = format!("building {what} (minutes the first time, then seconds)");
    let line = format!("build {selection} --profile {}", profile.name());
    step(&what, &mut cargo(&line))?;
    profile.folder()
}
