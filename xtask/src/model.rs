//! Searching slices of what the core can do, each to its end.

use crate::{
    runs::{Failure, step},
    workspace::{cargo, model, peers},
};

/// `model [SLICE ...]`: optimised, since it is about millions of states.
pub(crate) fn search(arguments: &[String]) -> Result<(), Failure> {
    let mut run = model("run --quiet --release --")?;
    run.args(arguments);
    step("searching slices of what the core can do", &mut run)
}

/// Every slice, whether bugs put in are found, and the other proofs of the core alone.
pub(crate) fn test() -> Result<(), Failure> {
    step(
        "playing the same schedules on the core and on the raft crate",
        &mut peers("test --quiet -p coracle-differential")?,
    )?;
    step(
        "building the core for wasm, as a proof that it does no IO",
        &mut cargo("build -p coracle-proto --target wasm32-wasip2"),
    )?;
    search(&[])?;
    step(
        "searching slices with bugs put in",
        &mut model("test --quiet --release")?,
    )
}
