//! The project's own commands: `cargo xtask`.

mod bench; // the benchmarks
mod build; // builds programs
mod chaos; // real faults on real processes
mod clients; // builds the packages of the client libraries
mod console; // the console in a browser
mod demo; // builds a node and runs its demo
mod dependencies; // licences, advisories and patches
mod dist; // the files of a release
mod failpoints; // nodes that fail at places in their code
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
mod semver; // the promise for Rust items
mod sim; // seeds and tapes of the simulator
mod test; // runs tiers of tests
mod tiers; // which test is in which tier
mod verify; // everything that must be clean
mod workspace; // where things are

use std::process::ExitCode;

use runs::{Failure, say};

const USAGE: &str = "usage: cargo xtask VERB

  demo [--release] [-- ARGS]  three nodes in one process and a shell; ARGS go to `coracle demo`
  build                       the program as the demo uses it, and the plugins kv and kv-v2
  build --optimised           the program as trials and benchmarks use it during work, and all plugins
  test                        the quick tier of the tests
  test --extended             the tests that every CI run adds to the quick tier
  test --long [SLICE ...]     the rest of them, or some slices of it; `test --list` names the slices
  test --stale [--minutes M]  the slices that have not passed on this code, the oldest first; or those that fit
  test --turn [--spent M]     the oldest slices that fit into the time that CI has left after M minutes
  verify                      format, lints, docs, repository checks, dependencies
  lint                        only the lints and type checks of the languages beside Rust
  fix                         format, and apply what clippy suggests
  plugins [NAME ...]          build the components into plugins/NAME.wasm of cargo's target folder
  examples                    build the plugins that `coracle demo` carries again, to be checked in
  reference [--libraries]     write docs/reference from the code; or all but the command line's, without a build
  clients                     build the packages for Python, TypeScript and Go into clients/ of that folder
  manual                      build the manual as a searchable site in target/manual; requires mdBook
  dist [--only PROCESSOR]     make all files of a release in dist/ of that folder, or those for x86_64 or aarch64
  macos                       see that the program compiles and links for Apple silicon
  sim [--seeds N] [--minutes M] ...
                              fresh seeds and the corpus, optimised; arguments go to `coracle-sim`
  chaos [--minutes M] [--scenario NAME] [--seed S] [--all] [--list] ...
                              real faults on real processes; arguments go to `coracle-chaos`
  failpoints [--all] [--seed S] [--verbose] ...
                              nodes that fail at places in their code; arguments go to `coracle-chaos`
  fuzz [TARGET] [--engine libfuzzer] [--minutes M | --seconds S]
                              look for inputs that break a decoder, optimised; all targets or those
                              whose name holds TARGET, at random or guided by coverage
  model [SLICE ...]           search slices of what the core can do to their end; --list names them
  mutants [--quarter | --mutant NAME] [--seeds N] [-o json] [--list]
                              switch deliberate bugs on, and see whether the tests notice
  bench [--release] [ARGS]    run the benchmarks, or on the full build; arguments go to `coracle-bench`
  bench --peers [--help]      measure a cluster beside etcd, and write the tables of docs/performance.md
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
        _ => Err(Failure::Usage(format!("unknown verb `{verb}`"))),
    }
}

fn alone(verb: &str, rest: &[String]) -> Result<(), Failure> {
    match rest.first() {
        Some(extra) => Err(Failure::Usage(format!(
            "`{verb}` takes no argument, not `{extra}`"
        ))),
        None => Ok(()),
    }
}
