//! Checks that the public Rust API is compatible with a release, using `tests/releases/rust_items.py`.

use std::path::{Path, PathBuf};

use crate::{
    releases,
    runs::{Failure, output, step},
    workspace::{cargo, cargo_program, command, target_folder},
};

const TOOL: &str = "cargo-semver-checks";

/// The tool's version, which has to know the format in which the pinned toolchain's rustdoc writes JSON.
const VERSION: &str = "0.51.0";

pub(crate) fn test(release: &str) -> Result<(), Failure> {
    let work = target_folder()?.join("semver");
    let mut check = command("python3", "-B tests/releases/rust_items.py");
    check.arg(tool(&work)?).arg(releases::sources(release)?);
    check.arg(work).env("CARGO", cargo_program());
    step(
        &format!("comparing the public items with release {release}"),
        &mut check,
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
