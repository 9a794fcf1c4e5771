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
    step(
        "switching deliberate bugs on, one after the other",
        mutants.args(arguments),
    )
}

/// Builds the one program that holds the mutants, from a copy of the sources. The whole workspace is
/// in view and the target folder is the usual one, so that dependencies are not compiled again.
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
