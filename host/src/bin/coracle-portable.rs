//! The binary without Linux-only features, for testing the portable code paths on Linux.

fn main() -> std::process::ExitCode {
    coracle::main()
}
