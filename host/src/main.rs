//! The one binary: node and command line.

fn main() -> std::process::ExitCode {
    coracle::main()
}
