//! `coracle completions` and `coracle man`: generate shell completions and man pages.

use std::fs;
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

use super::{Failure, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Save the script in your shell's completion directory, for example as
~/.local/share/bash-completion/completions/coracle.

Example:
  coracle completions bash")]
pub(super) struct Completions {
    /// The shell
    shell: Shell,
}

impl Completions {
    pub(super) fn run(&self, mut all: Command) -> Result<(), Failure> {
        // Write to a buffer, because clap_complete panics on write errors.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut all, "coracle", &mut script);
        console::bytes(&script)
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  coracle man ~/.local/share/man/man1")]
pub(super) struct Man {
    /// The output directory, which receives one page per command
    dir: PathBuf,
}

impl Man {
    pub(super) fn run(&self, all: Command) -> Result<(), Failure> {
        let written =
            fs::create_dir_all(&self.dir).and_then(|()| clap_mangen::generate_to(all, &self.dir));
        written.map_err(|error| {
            Failure::other(format!("cannot write into {}: {error}", self.dir.display()))
        })
    }
}
