//! The simulator: fresh seeds, and runs that failed once.

use std::process::Command;

use crate::{
    beside::beside,
    demo::build_programs,
    runs::{Failure, step},
    seed::{fresh_seed, with_commit},
    workspace::root,
};

/// Runs that failed once.
const CORPUS: &str = "tests/sim/corpus";

/// How many fresh seeds `test` looks at: about two minutes of one processor.
const SEEDS: &str = "200";

/// Words of `coracle-sim` that ask for something else than a sweep.
const OTHERS: [&str; 8] = [
    "--help",
    "-h",
    "--seed",
    "--minimise",
    "--tape",
    "--corpus",
    "--speed",
    "--start",
];

/// `sim ARGS`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let programs = build_programs(&["coracle-sim"], true)?;
    let simulator = programs.join("coracle-sim");
    let is_sweep = !arguments.iter().any(|word| OTHERS.contains(&word.as_str()));
    let mut sweep = with_commit(Command::new(&simulator));
    sweep.current_dir(root());
    if is_sweep {
        sweep.args(["--start", &fresh_seed().to_string()]);
    }
    step("running the simulator", sweep.args(arguments))?;
    if is_sweep {
        play_corpus(&mut with_commit(Command::new(&simulator)))?;
    }
    Ok(())
}

/// What `test` does: the corpus, and seeds that nobody has seen, each run twice. Those take one processor,
/// and `work` has the others meanwhile.
pub(crate) fn short(
    simulator: impl Fn() -> Command,
    work: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    play_corpus(&mut with_commit(simulator()))?;
    let mut sweep = with_commit(simulator());
    sweep.args(["--seeds", SEEDS, "--twice", "--start"]);
    sweep.arg(fresh_seed().to_string());
    beside("the simulation of fresh seeds", &sweep, work)?;
    step("measuring the simulator", simulator().arg("--speed"))
}

fn play_corpus(simulator: &mut Command) -> Result<(), Failure> {
    step(
        "playing the runs that failed once",
        simulator.current_dir(root()).args(["--corpus", CORPUS]),
    )
}
