//! Everything there is to test.

use std::{path::Path, process::Command};

use crate::{
    beside::beside,
    chaos,
    demo::build_programs,
    failpoints, model, mutants, plugins,
    runs::{Failure, say, step},
    seed::fresh_seed,
    sim,
    workspace::{cargo, peers, root},
};

/// The argument of `test` that asks for [`searches`] only.
pub(crate) const SEARCHES: &str = "--searches";

pub(crate) fn run() -> Result<(), Failure> {
    let plugins = plugins::build()?;
    let programs = build_programs(&["coracle", "coracle-chaos", "coracle-sim"], false)?;
    step(
        "building the tests",
        &mut cargo("test --workspace --no-run"),
    )?;
    let searches = cargo(&format!("xtask test {SEARCHES}"));
    beside("the searches that need no node", &searches, || {
        step(
            "testing every crate, the plugins natively, and real processes",
            with(&plugins, &mut cargo("test --workspace --no-fail-fast"))
                .env("CORACLE_FUZZ_SEED", fresh_seed().to_string()),
        )
    })?;
    mutants::short()?;
    let simulator = || Command::new(programs.join("coracle-sim"));
    sim::short(simulator, || {
        chaos::short(&plugins, &programs)?;
        failpoints::short(&plugins, &programs)
    })?;
    say("all tests passed");
    Ok(())
}

/// What only computes, and has no deadline.
pub(crate) fn searches() -> Result<(), Failure> {
    step(
        "playing the same schedules on the core and on the raft crate",
        &mut peers("test --quiet -p coracle-differential")?,
    )?;
    model::test()?;
    step(
        "building the core for wasm, as a proof that it does no IO",
        &mut cargo("build -p coracle-proto --target wasm32-wasip2"),
    )?;
    // They do have a deadline, so they are only built here.
    mutants::build().map(drop)
}

/// `bench ARGS`.
pub(crate) fn bench(arguments: &[String]) -> Result<(), Failure> {
    let plugins = plugins::build()?;
    if let [first, rest @ ..] = arguments
        && first == "--peers"
    {
        let mut bench = Command::new(root().join("tests/bench/peers/measure.py"));
        bench.arg(build_programs(&["coracle"], true)?.join("coracle"));
        return step(
            "measuring beside etcd",
            bench.arg(plugins.join("kv.wasm")).args(rest),
        );
    }
    let programs = build_programs(&["coracle-bench"], true)?;
    let mut bench = Command::new(programs.join("coracle-bench"));
    bench.args(arguments);
    step("running the benchmarks", with(&plugins, &mut bench))
}

fn with<'a>(plugins: &Path, command: &'a mut Command) -> &'a mut Command {
    command.env("CORACLE_PLUGINS", plugins)
}
