//! `chaos`: injects faults into clusters of real processes.

use std::process::Command;

use crate::{
    build::{Profile, build_programs},
    plugins,
    runs::{Failure, output, step},
    seed::fresh_seed,
    workspace::target_folder,
};

/// The scenario that needs a build of its own, and has a slice of its own.
pub(crate) const FAILPOINTS: &str = "failpoints";

/// The prefix of the scenarios that wait for grace periods, and have a slice of their own.
const HEALTH: &str = "health-";

/// `chaos ARGS`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    step("running the chaos tests", command()?.args(arguments))
}

/// Runs the scenarios that have no slice of their own.
pub(crate) fn test() -> Result<(), Failure> {
    play(|name| name != FAILPOINTS && !name.starts_with(HEALTH))
}

/// Runs the scenarios that check health and alerts.
pub(crate) fn test_health() -> Result<(), Failure> {
    play(|name| name.starts_with(HEALTH))
}

/// Runs the selected scenarios with seeds derived from the current commit.
fn play(is_chosen: fn(&str) -> bool) -> Result<(), Failure> {
    let listed = output(command()?.arg("--list"))?;
    let names = listed.lines().filter_map(|line| line.split(' ').next());
    let mut chaos = command()?;
    for name in names.filter(|name| is_chosen(name)) {
        chaos.args(["--scenario", name]);
    }
    chaos.args(["--traces", "--seed", &fresh_seed().to_string()]);
    step("running the chaos scenarios", &mut chaos)
}

/// Builds `coracle-chaos` and its prerequisites, and returns a command that runs it.
pub(crate) fn command() -> Result<Command, Failure> {
    let plugins = plugins::build()?;
    let programs = build_programs(&["coracle", "coracle-chaos"], Profile::Dev)?;
    let mut chaos = Command::new(programs.join("coracle-chaos"));
    chaos.env("CORACLE_PLUGINS", plugins);
    chaos.arg("--reports").arg(target_folder()?.join("chaos"));
    Ok(chaos)
}
