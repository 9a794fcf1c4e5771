//! Checks that the version number allows the changes of the public Rust crates since the last release.

use std::path::{Path, PathBuf};

use crate::{
    releases::LAST,
    runs::{Failure, output, step},
    workspace::{cargo, cargo_program, command, target_folder},
};

const TOOL: &str = "cargo-semver-checks";

/// The tool's version, which has to know the format in which the pinned toolchain's rustdoc writes JSON.
const VERSION: &str = "0.51.0";

/// The crates that the manual offers to users. All others are internal.
const PUBLIC_CRATES: &str = "--package coracle-client --package coracle-guest";

/// The versions that promise compatibility with the last release begin with this text.
const COMPATIBLE_VERSIONS: &str = "0.4.";

pub(crate) fn test() -> Result<(), Failure> {
    let tool = tool(&target_folder()?.join("semver"))?;
    // `coracle-guest` is released with the workspace's version, although its manifest cannot inherit that version.
    let kind = match env!("CARGO_PKG_VERSION").starts_with(COMPATIBLE_VERSIONS) {
        true => "minor",
        false => "major",
    };
    let arguments =
        format!("semver-checks {PUBLIC_CRATES} --baseline-rev {LAST} --release-type {kind}");
    step(
        &format!("comparing the public crates with release {LAST}"),
        command(tool, &arguments).env("CARGO", cargo_program()),
    )
}

/// Returns the tool on the path if it has the right version, or else one that is installed in `work`.
fn tool(work: &Path) -> Result<PathBuf, Failure> {
    let installed = work.join("bin").join(TOOL);
    for program in [Path::new(TOOL), &installed] {
        let said = output(&mut command(program, "--version")).unwrap_or_default();
        if said.split_whitespace().any(|word| word == VERSION) {
            return Ok(program.to_owned());
        }
    }
    // An optimised build would take longer than all runs of the tool.
    let mut install = cargo(&format!("install --locked --debug {TOOL}@{VERSION} --root"));
    install.arg(work).env("CARGO_PROFILE_DEV_DEBUG", "false");
    step(&format!("installing {TOOL} (minutes, once)"), &mut install)?;
    Ok(installed)
}
