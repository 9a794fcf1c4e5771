//! `failpoints ARGS`: injects failures at named points in the node's code.

use std::path::PathBuf;

use crate::{
    chaos,
    runs::{Failure, step},
    seed::fresh_seed,
    workspace::{cargo, target_folder},
};

/// `failpoints ARGS`; the arguments go to `coracle-chaos`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let mut chaos = chaos::command()?;
    chaos.arg("--binary").arg(build()?);
    chaos
        .args(["--scenario", chaos::FAILPOINTS])
        .args(arguments);
    step("running the failpoint tests", &mut chaos)
}

/// Runs the failpoint scenario with a seed derived from the current commit.
pub(crate) fn test() -> Result<(), Failure> {
    run(&["--seed".to_owned(), fresh_seed().to_string()])
}

/// Builds a separate node binary with failpoints, and returns its path.
pub(crate) fn build() -> Result<PathBuf, Failure> {
    step(
        "building coracle with failpoints",
        &mut cargo("build --workspace --bin coracle-failpoints --features coracle/failpoints"),
    )?;
    Ok(target_folder()?.join("debug/coracle-failpoints"))
}
