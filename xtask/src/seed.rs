//! Derives random seeds from the current commit, so that each commit tests new cases.

use std::process::Command;

use crate::{runs::output, workspace::git};

/// The minimum distance between the first seeds of two commits.
const SEEDS_PER_COMMIT: u64 = 1_000_000;

/// The environment variable that passes the commit to a program for its failure messages.
const COMMIT: &str = "CORACLE_COMMIT";

/// Returns the first seed for the current commit, or 0 if there is no commit.
pub(crate) fn fresh_seed() -> u64 {
    let head = head().unwrap_or_default();
    let digits = head
        .get(..8)
        .and_then(|prefix| u64::from_str_radix(prefix, 16).ok());
    digits.unwrap_or(0) * SEEDS_PER_COMMIT
}

/// Adds the current commit, if any, to a command's environment.
pub(crate) fn with_commit(mut program: Command) -> Command {
    if let Some(head) = head() {
        program.env(COMMIT, head.trim());
    }
    program
}

fn head() -> Option<String> {
    output(&mut git("rev-parse HEAD")).ok()
}
