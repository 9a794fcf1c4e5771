//! Replicated state machines as WebAssembly plugins: the node and its command line.

pub mod access;
mod address;
pub mod allocator;
pub mod api;
mod backup;
mod bootstrap;
mod bundle;
pub mod cli;
pub mod config;
mod entries;
pub mod events;
mod files;
pub mod init;
pub mod join;
mod metrics;
pub mod migration;
mod output;
pub mod recover;
mod renewal;
pub mod server;
pub mod signature;
mod systemd;
mod text;
pub mod ticket;

use std::process::ExitCode;

/// The version of this build and the commit that it was made from, as in `0.2.0 (1a2b3c4)`.
pub const RELEASE: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILT_FROM"), ")");

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    // The node starts this program once more for each plugin that has to be compiled.
    if std::env::args_os()
        .nth(1)
        .is_some_and(|word| word == coracle_runtime::COMPILE)
    {
        return coracle_runtime::serve_compiler();
    }
    allocator::give_large_pieces_back();
    let exit = cli::main();
    output::finish();
    exit
}
