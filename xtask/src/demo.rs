//! Builds a node and runs its demo.

use std::{os::unix::process::CommandExt, process::Command};

use crate::{
    build::{self, Profile},
    plugins,
    runs::{Failure, not_started, say},
};

/// Runs `demo [--release] [-- ARGS]`, and hands the terminal over to `coracle demo`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let (own, passed) = match arguments.iter().position(|argument| argument == "--") {
        Some(at) => (&arguments[..at], &arguments[at + 1..]),
        None => (arguments, &[][..]),
    };
    let profile = match own {
        [] => Profile::Demo,
        [flag] if flag == "--release" => Profile::Release,
        [other, ..] => {
            return Err(Failure::Usage(format!(
                "unexpected argument for `demo`: `{other}`; put arguments for `coracle demo` after `--`"
            )));
        }
    };
    plugins::copy_examples()?;
    let mut demo = Command::new(build::node(profile)?);
    demo.arg("demo").args(passed);
    say("starting three nodes");
    let error = demo.exec();
    Err(not_started(&demo, &error))
}
