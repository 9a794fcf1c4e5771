//! Replicated state machines as WebAssembly plugins: the node and its command line.
//!
//! This crate only joins `coracle-node` and `coracle-cli`, and adds the commit and the console's pages. It is compiled
//! again for each commit, so it has to stay small.

use std::process::ExitCode;

use coracle_node::build::Build;
pub use coracle_node::{
    access, allocator, api, config, events, init, join, migration, recover, server, signature,
    ticket,
};

/// The command line.
pub mod cli {
    pub use coracle_cli::main;
}

/// The version of this build and the commit that it was made from, as in `0.3.0 (1a2b3c4)`.
pub const RELEASE: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILT_FROM"), ")");

inventory::submit!(Build {
    release: RELEASE,
    pages: include!(concat!(env!("OUT_DIR"), "/pages.rs")),
});

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    // A node compiles each plugin in a child process that runs this same binary.
    if std::env::args_os()
        .nth(1)
        .is_some_and(|argument| argument == coracle_runtime::COMPILE)
    {
        return coracle_runtime::serve_compiler();
    }
    allocator::give_large_pieces_back();
    let exit = cli::main();
    coracle_node::output::finish();
    exit
}
