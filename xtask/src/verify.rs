//! `verify` and `fix`: formatting, lints, documentation and repository checks.

use crate::{
    dependencies, lint, plugins,
    runs::{Failure, answers, say, step},
    workspace::{cargo, model, peers},
};

pub(crate) fn run() -> Result<(), Failure> {
    plugins::ensure_target()?;
    needs("fmt", "rustfmt")?;
    needs("clippy", "clippy")?;
    step("checking the format", &mut cargo("fmt --all --check"))?;
    step(
        "checking the format of tests/peers",
        &mut peers("fmt --all --check")?,
    )?;
    step(
        "linting every crate",
        &mut cargo("clippy --workspace --all-targets --features coracle/failpoints -- -D warnings"),
    )?;
    let lint = "clippy --workspace --all-targets -- -D warnings";
    step("linting tests/peers", &mut peers(lint)?)?;
    step(
        "checking the format of the model",
        &mut model("fmt --all --check")?,
    )?;
    // Use the model checker's own profile, so that its macros are compiled only once.
    let lint = "clippy --release --all-targets -- -D warnings";
    step("linting the model", &mut model(lint)?)?;
    let components = "-p coracle-guest -p hostile -p hostile-describe-trap";
    let how = "--target wasm32-wasip2 --profile plugin -- -D warnings";
    step(
        "linting the Wasm-only code",
        &mut cargo(&format!("clippy {components} {how}")),
    )?;
    step(
        "building the docs",
        cargo("doc --workspace --no-deps --document-private-items")
            .env("RUSTDOCFLAGS", "-D warnings"),
    )?;
    step(
        "running the repository checks",
        &mut cargo("test --quiet -p xtask --test house"),
    )?;
    lint::run()?;
    let reports = dependencies::check()?;
    say(if reports.is_empty() {
        "all clean"
    } else {
        "clean, but:"
    });
    for report in reports {
        say(&format!("warning: {report}"));
    }
    Ok(())
}

pub(crate) fn fix() -> Result<(), Failure> {
    needs("fmt", "rustfmt")?;
    needs("clippy", "clippy")?;
    step(
        "applying what clippy suggests",
        &mut cargo("clippy --workspace --all-targets --fix --allow-dirty"),
    )?;
    step("formatting", &mut cargo("fmt --all"))
}

/// Checks that an optional toolchain component is installed.
fn needs(subcommand: &str, component: &str) -> Result<(), Failure> {
    if answers(cargo(subcommand).arg("--version")) {
        return Ok(());
    }
    Err(Failure::Missing {
        program: format!("cargo {subcommand}"),
        install: format!("rustup component add {component}"),
    })
}
