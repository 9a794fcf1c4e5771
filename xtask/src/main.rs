//! `cargo xtask`: the project's build, test and release commands.

mod bench; // the benchmarks
mod build; // builds programs
mod chaos; // inject faults into real processes
mod clients; // builds the packages of the client libraries
mod console; // the console in a browser
mod demo; // builds a node and runs its demo
mod dependencies; // licences, advisories and patches
mod dist; // the files of a release
mod failpoints; // inject failures at named points in the code
mod fuzz; // looks for inputs that break a decoder
mod lint; // the languages beside Rust
mod manual; // builds the manual's site
mod model; // searches slices of what the core can do
mod mutants; // deliberate bugs that the tests must catch
mod passed; // where each slice has last passed
mod platforms; // macOS, aarch64 and the portable way
mod plugins; // builds the components
mod reference; // the generated pages of the manual
mod releases; // builds earlier releases
mod runs; // runs other programs and says so
mod seed; // where searches of this commit begin
mod semver; // the public crates against the last release
mod sim; // seeds and tapes of the simulator
mod test; // runs tiers of tests
mod tiers; // which test is in which tier
mod verify; // everything that must be clean
mod workspace; // where things are

use std::process::ExitCode;

use runs::{Failure, say};

const USAGE: &str = "usage: cargo xtask COMMAND

  demo [--release] [-- ARGS]  run three nodes in one process, with a shell; ARGS go to `coracle demo`
  build                       build the demo's binary and the plugins kv and kv-v2
  build --optimised           build an optimised binary for experiments and benchmarks, and all plugins
  test                        run the quick test tier
  test --extended             run the tests that every CI run adds to the quick tier
  test --long [SLICE ...]     run the long tier, or the named parts (slices); `test --list` lists them
  test --stale [--minutes M]  run the slices that have not passed on this code, oldest first, within M minutes
  test --turn [--spent M]     run the oldest slices that fit into the time that CI has left after M minutes
  verify                      check formatting, lints, docs, repository rules and dependencies
  lint                        lint and type-check the non-Rust sources
  fix                         format the code and apply clippy's suggestions
  plugins [NAME ...]          build the plugins into target/plugins/NAME.wasm
  examples                    rebuild the checked-in plugins that `coracle demo` embeds
  reference [--libraries]     generate docs/reference; --libraries skips the CLI pages and needs no build
  clients                     build the packages for Python, TypeScript and Go into target/clients
  manual                      build the manual as a searchable site in target/manual; requires mdBook
  dist [--only PROCESSOR]     build the release files into target/dist, optionally only for x86_64 or aarch64
  macos                       check that the program compiles and links for Apple silicon
  sim [--seeds N] [--minutes M] ...
                              simulate new seeds and the regression corpus; arguments go to `coracle-sim`
  chaos [--minutes M] [--scenario NAME] [--seed S] [--all] [--list] ...
                              inject faults into real processes; arguments go to `coracle-chaos`
  failpoints [--all] [--seed S] [--verbose] ...
                              inject failures at named points in the code; arguments go to `coracle-chaos`
  fuzz [TARGET] [--engine libfuzzer] [--minutes M | --seconds S]
                              fuzz the decoders with random or coverage-guided inputs;
                              TARGET selects the targets whose name contains it
  model [SLICE ...]           model-check bounded scenarios of the Raft core; --list lists them
  mutants [--quarter | --mutant NAME] [--seeds N] [-o json] [--list]
                              enable deliberate bugs and check that the tests detect them
  bench [--release] [ARGS]    run the benchmarks; arguments go to `coracle-bench`
  bench --peers [--help]      compare a cluster with etcd, and write the tables of docs/performance.md
  bench --peers PART [--help] only etcd, applications, sleeps, loading, idle, placement, tables or messages
  bench --peers applications [--help]
                              only the table of methods, timers, events and client libraries
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let Some(ended) = fuzz::coverage::as_rustc(&arguments) {
        return ended;
    }
    let (verb, rest) = match arguments.split_first() {
        Some((verb, rest)) => (verb.as_str(), rest),
        None => ("help", &[][..]),
    };
    match run(verb, rest) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage(why)) => {
            say(&format!("{why}\n\n{USAGE}"));
            ExitCode::from(2)
        }
        Err(refused @ Failure::Refused { .. }) => {
            say(&refused.to_string());
            ExitCode::from(2)
        }
        Err(failure) => {
            say(&failure.to_string());
            ExitCode::FAILURE
        }
    }
}

fn run(verb: &str, rest: &[String]) -> Result<(), Failure> {
    match verb {
        "demo" => demo::run(rest),
        "dist" => dist::run(rest),
        "macos" => alone(verb, rest).and_then(|()| platforms::macos()),
        "manual" => alone(verb, rest).and_then(|()| manual::build()),
        "reference" => reference::run(rest),
        "sim" => sim::run(rest),
        "chaos" => chaos::run(rest),
        "failpoints" => failpoints::run(rest),
        "fuzz" => fuzz::run(rest),
        "model" => model::search(rest),
        "mutants" => mutants::run(rest),
        "bench" => bench::run(rest),
        "test" => test::run(rest),
        "build" => build::run(rest),
        "lint" => alone(verb, rest).and_then(|()| lint::run()),
        "verify" => alone(verb, rest).and_then(|()| verify::run()),
        "fix" => alone(verb, rest).and_then(|()| verify::fix()),
        "plugins" => plugins::run(rest),
        "examples" => alone(verb, rest).and_then(|()| plugins::carry_examples()),
        "clients" => alone(verb, rest).and_then(|()| clients::build().map(drop)),
        "help" | "--help" | "-h" => {
            say(USAGE);
            Ok(())
        }
        _ => Err(Failure::Usage(format!("unknown command `{verb}`"))),
    }
}

fn alone(verb: &str, rest: &[String]) -> Result<(), Failure> {
    match rest.first() {
        Some(extra) => Err(Failure::Usage(format!(
            "unexpected argument `{extra}`: `{verb}` takes no arguments"
        ))),
        None => Ok(()),
    }
}
