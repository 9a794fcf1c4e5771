//! `model`: runs the model checker on the Raft core.

use crate::{
    runs::{Failure, step},
    workspace::{cargo, model, peers},
};

/// Runs `model [SLICE ...]`. The build is optimised, because a search visits millions of states.
pub(crate) fn search(arguments: &[String]) -> Result<(), Failure> {
    let mut run = model("run --quiet --release --")?;
    run.args(arguments);
    step("model-checking the Raft core", &mut run)
}

/// Runs every model slice, the injected-bug tests, and the other standalone checks of the core.
pub(crate) fn test() -> Result<(), Failure> {
    step(
        "comparing the core with the raft crate on the same schedules",
        &mut peers("test --quiet -p coracle-differential")?,
    )?;
    step(
        "building the core for wasm, as a proof that it does no IO",
        &mut cargo("build -p coracle-proto --target wasm32-wasip2"),
    )?;
    search(&[])?;
    step(
        "checking that the model checker finds injected bugs",
        &mut model("test --quiet --release")?,
    )
}
