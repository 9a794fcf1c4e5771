//! The `coracle` binary, which contains both the node and the command line.

fn main() -> std::process::ExitCode {
    coracle::main()
}
