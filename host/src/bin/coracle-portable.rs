//! The program without what only Linux has, to test on Linux how it runs elsewhere.

fn main() -> std::process::ExitCode {
    coracle::main()
}
