//! The program with failpoints and the other hooks for tests.

fn main() -> std::process::ExitCode {
    coracle::main()
}
