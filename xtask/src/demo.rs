//! Builds a node and runs its demo.

use std::{os::unix::process::CommandExt, process::Command};

use crate::{
    build::{self, Profile},
    plugins,
    runs::{Failure, not_started, say},
};

/// `demo [--release] [-- ARGS]`; ends in `coracle demo`, which has the terminal to itself.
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
                "`demo` does not know `{other}`; arguments of `coracle demo` come after `--`"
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
