//! `sim`: runs the simulator on new seeds and on the regression corpus.

use std::process::Command;

use crate::{
    build::{Profile, build_programs},
    runs::{Failure, step},
    seed::{fresh_seed, with_commit},
    workspace::root,
};

/// The directory of recorded runs that once failed.
const CORPUS: &str = "tests/sim/corpus";

/// The number of new plain seeds that `test` runs, which take about two CPU minutes.
const SEEDS: &str = "200";

/// The number of new seeds with methods, and the first seed of that kind.
const SEEDS_WITH_METHODS: &str = "40";
const METHODS_FROM: u64 = 1_000_000_000_000_000_000;

/// The number of new seeds with replica moves, and the first seed of that kind.
const SEEDS_WITH_MOVES: &str = "40";
const MOVES_FROM: u64 = 2_000_000_000_000_000_000;

/// The number of new seeds with rows, and the first seed of that kind.
const SEEDS_WITH_ROWS: &str = "20";
const ROWS_FROM: u64 = 3_000_000_000_000_000_000;

/// The number of new seeds with links, and the first seed of that kind.
const SEEDS_WITH_LINKS: &str = "40";
const LINKS_FROM: u64 = 4_000_000_000_000_000_000;

/// The flags of `coracle-sim` that select a command other than a sweep.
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
    let programs = build_programs(&["coracle-sim"], Profile::Optimised)?;
    let simulator = programs.join("coracle-sim");
    let is_sweep = !arguments.iter().any(|word| OTHERS.contains(&word.as_str()));
    let mut sweep = with_commit(Command::new(&simulator));
    sweep.current_dir(root());
    if is_sweep {
        sweep.args(["--both", "--start", &fresh_seed().to_string()]);
    }
    step("running the simulator", sweep.args(arguments))?;
    if is_sweep {
        play_corpus(&mut with_commit(Command::new(&simulator)))?;
    }
    Ok(())
}

/// Runs the `sim` slice: the corpus, and new seeds, each of which runs twice.
pub(crate) fn test() -> Result<(), Failure> {
    let simulator = build_programs(&["coracle-sim"], Profile::Dev)?.join("coracle-sim");
    play_corpus(&mut with_commit(Command::new(&simulator)))?;
    for (seeds, from) in [
        (SEEDS, 0),
        (SEEDS_WITH_METHODS, METHODS_FROM),
        (SEEDS_WITH_MOVES, MOVES_FROM),
        (SEEDS_WITH_ROWS, ROWS_FROM),
        (SEEDS_WITH_LINKS, LINKS_FROM),
    ] {
        let mut sweep = with_commit(Command::new(&simulator));
        sweep.args(["--seeds", seeds, "--twice", "--start"]);
        step(
            "simulating fresh seeds",
            sweep.arg((from + fresh_seed()).to_string()),
        )?;
    }
    Ok(())
}

fn play_corpus(simulator: &mut Command) -> Result<(), Failure> {
    step(
        "replaying the regression corpus",
        simulator.current_dir(root()).args(["--corpus", CORPUS]),
    )
}
