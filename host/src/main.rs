//! The one binary: node and command line.

use std::process::ExitCode;

fn main() -> ExitCode {
    // The node starts this program once more for each plugin that has to be compiled.
    if std::env::args_os()
        .nth(1)
        .is_some_and(|word| word == coracle_runtime::COMPILE)
    {
        return coracle_runtime::serve_compiler();
    }
    coracle::allocator::give_large_pieces_back();
    coracle::cli::main()
}
