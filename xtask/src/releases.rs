//! Unpacks and builds earlier releases from git.

use std::{fs, path::PathBuf, process::Command};

use crate::{
    runs::{Failure, output, step},
    workspace::{cargo, git, target_folder},
};

/// The commit of the last release, 0.4.0.
pub(crate) const LAST: &str = "0a26aa28";

/// The environment variable that gives tests the path of an earlier release's binary.
pub(crate) const VARIABLE: &str = "CORACLE_PREVIOUS";

/// A release build without optimisation: it has no hooks for tests, and is done in a third of the time.
const PROFILE: [(&str, &str); 3] = [
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"),
    ("CARGO_PROFILE_RELEASE_LTO", "off"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16"),
];

/// Returns a directory with the sources of a commit.
fn sources(commit: &str) -> Result<PathBuf, Failure> {
    let folder = target_folder()?.join("releases").join(commit);
    let unpacked = folder.join("unpacked");
    if unpacked.exists() {
        return Ok(folder);
    }
    output(&mut git(&format!("cat-file -e {commit}"))).map_err(|_| {
        Failure::Other(format!(
            "cannot find commit {commit}: clone the full history, or run `git fetch --unshallow`"
        ))
    })?;
    let failed = |error| Failure::io(format_args!("write to {}", folder.display()), &error);
    fs::create_dir_all(&folder).map_err(failed)?;
    let archive = folder.join("sources.tar");
    output(git(&format!("archive {commit} --output")).arg(&archive))?;
    let mut tar = Command::new("tar");
    output(tar.current_dir(&folder).arg("-xf").arg(&archive))?;
    fs::rename(archive, unpacked).map_err(failed)?;
    Ok(folder)
}

/// Builds a commit with its own locked dependencies, and returns the path of the binary.
pub(crate) fn build(commit: &str) -> Result<PathBuf, Failure> {
    let folder = sources(commit)?;
    let program = folder.join("coracle");
    if program.exists() {
        return Ok(program);
    }
    // Releases share most dependencies. Their own crates stay apart, since each has another version.
    let target = folder.with_file_name("target");
    step(
        &format!("building release {commit} (minutes, once)"),
        cargo("build --locked --release -p coracle")
            .current_dir(&folder)
            .env("CARGO_TARGET_DIR", &target)
            .envs(PROFILE),
    )?;
    fs::rename(target.join("release/coracle"), &program)
        .map_err(|error| Failure::io(format_args!("write {}", program.display()), &error))?;
    Ok(program)
}
