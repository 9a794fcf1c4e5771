//! `failpoints ARGS`: nodes that fail at places in their code.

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
    step("letting nodes fail at places in their code", &mut chaos)
}

/// What the slice plays, with a seed of this commit.
pub(crate) fn test() -> Result<(), Failure> {
    run(&["--seed".to_owned(), fresh_seed().to_string()])
}

/// Builds the program with failpoints, beside the one without, and answers it.
pub(crate) fn build() -> Result<PathBuf, Failure> {
    step(
        "building a coracle with failpoints",
        &mut cargo("build --workspace --bin coracle-failpoints --features coracle/failpoints"),
    )?;
    Ok(target_folder()?.join("debug/coracle-failpoints"))
}
