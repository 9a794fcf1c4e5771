//! The binary with failpoints and other test hooks enabled.

fn main() -> std::process::ExitCode {
    coracle::main()
}
