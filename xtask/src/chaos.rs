//! Real faults on real processes.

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
    step("playing with real processes", command()?.args(arguments))
}

/// Plays the scenarios that have no slice of their own.
pub(crate) fn test() -> Result<(), Failure> {
    play(|name| name != FAILPOINTS && !name.starts_with(HEALTH))
}

/// Plays the scenarios that check health and alerts.
pub(crate) fn test_health() -> Result<(), Failure> {
    play(|name| name.starts_with(HEALTH))
}

/// Plays the chosen scenarios with seeds of this commit.
fn play(is_chosen: fn(&str) -> bool) -> Result<(), Failure> {
    let listed = output(command()?.arg("--list"))?;
    let names = listed.lines().filter_map(|line| line.split(' ').next());
    let mut chaos = command()?;
    for name in names.filter(|name| is_chosen(name)) {
        chaos.args(["--scenario", name]);
    }
    chaos.args(["--traces", "--seed", &fresh_seed().to_string()]);
    step("playing scenarios with real processes", &mut chaos)
}

/// `coracle-chaos`, with all that it needs built.
pub(crate) fn command() -> Result<Command, Failure> {
    let plugins = plugins::build()?;
    let programs = build_programs(&["coracle", "coracle-chaos"], Profile::Dev)?;
    let mut chaos = Command::new(programs.join("coracle-chaos"));
    chaos.env("CORACLE_PLUGINS", plugins);
    chaos.arg("--reports").arg(target_folder()?.join("chaos"));
    Ok(chaos)
}
