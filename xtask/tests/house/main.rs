//! The repository checks.

mod arrows; // who may use whom
mod decoders; // what is fuzzed
mod evidence; // what is only there for tests
mod files; // what every file must be
mod formats; // what is stored, replicated or sent
mod imports; // how the modules of the worker hang together
mod layers; // which part of the server may use which
mod limits; // what the manual says of limits
mod manual; // the manual's index, links and references
mod metadata; // the packages and what they use

use std::path::Path;

/// Returns the directory of the workspace.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("xtask is in the workspace")
}
