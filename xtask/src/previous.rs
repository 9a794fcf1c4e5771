//! Builds the previous release from git, for the test of a rolling upgrade.

use std::{fs, path::PathBuf, process::Command};

use crate::{
    runs::{Failure, output, step},
    workspace::{cargo, git, target_folder},
};

/// The oldest release whose nodes run beside those of this one.
const RELEASE: &str = "944e5cb";

/// Tells the tests where its program is.
pub(crate) const VARIABLE: &str = "CORACLE_PREVIOUS";

/// A release build without optimisation: it has no hooks for tests, and is done in a third of the time.
const PROFILE: [(&str, &str); 3] = [
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"),
    ("CARGO_PROFILE_RELEASE_LTO", "off"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16"),
];

/// Answers the program. Its sources and its dependencies are those of its own commit.
pub(crate) fn build() -> Result<PathBuf, Failure> {
    let folder = target_folder()?.join("releases").join(RELEASE);
    let program = folder.join("target/release/coracle");
    if program.exists() {
        return Ok(program);
    }
    output(&mut git(&format!("cat-file -e {RELEASE}"))).map_err(|_| {
        Failure::Other(format!(
            "commit {RELEASE} is not here: clone with the history, or run `git fetch --unshallow`"
        ))
    })?;
    fs::create_dir_all(&folder)
        .map_err(|error| Failure::io(format_args!("create {}", folder.display()), &error))?;
    let archive = folder.join("sources.tar");
    output(git(&format!("archive {RELEASE} --output")).arg(&archive))?;
    let mut tar = Command::new("tar");
    output(tar.current_dir(&folder).arg("-xf").arg(&archive))?;
    step(
        &format!("building release {RELEASE} (minutes, once)"),
        cargo("build --locked --release -p coracle")
            .current_dir(&folder)
            .env("CARGO_TARGET_DIR", folder.join("target"))
            .envs(PROFILE),
    )?;
    Ok(program)
}
