//! Deliberate bugs that the tests must catch.

mod copy; // the sources with the mutants in them
#[path = "../../tests/mutants/src/list.rs"]
#[allow(
    dead_code,
    unreachable_pub,
    reason = "it is a module of the package that holds their scenarios, too"
)]
mod list; // what each mutant changes

use std::process::Command;

use crate::{
    runs::{Failure, step},
    workspace::{cargo, target_folder},
};

/// `mutants ARGS`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let mut mutants = build()?;
    step("running the mutation tests", mutants.args(arguments))
}

/// Builds one binary with all mutants from a copy of the sources. It selects the whole workspace and uses the usual
/// target directory, so that dependencies are not recompiled.
fn build() -> Result<Command, Failure> {
    let target = target_folder()?;
    let sources = target.join("mutants");
    copy::write(&sources)?;
    step(
        "building coracle-mutants (minutes the first time, then seconds)",
        cargo("build --workspace --bin coracle-mutants")
            .current_dir(&sources)
            .env("CARGO_TARGET_DIR", &target),
    )?;
    Ok(Command::new(target.join("debug/coracle-mutants")))
}
