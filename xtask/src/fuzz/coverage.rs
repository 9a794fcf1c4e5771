//! A rustc wrapper that adds coverage instrumentation to Coracle's crates and to the parsers that they use.
//!
//! Cargo applies the same flags to all crates. Instrumenting the Wasm compiler would slow down every input, and its
//! coverage says nothing about Coracle's decoders.

use std::process::{Command, ExitCode};

/// The environment variable that makes xtask act as the rustc wrapper.
pub(crate) const WATCHED: &str = "CORACLE_COVERAGE";

/// The cfg name by which bolero selects libFuzzer. Only crates built for the target have it.
pub(crate) const ENGINE: &str = "fuzzing_libfuzzer";

/// The flags for edge counters, their tables and comparison tracing, which guide the fuzzer.
const FLAGS: [&str; 5] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
];

/// The third-party crates that parse fuzz input.
const READERS: [&str; 26] = [
    "asn1_rs",
    "axum",
    "axum_core",
    "data_encoding",
    "der_parser",
    "form_urlencoded",
    "http",
    "httparse",
    "humantime",
    "hyper",
    "lz4_flex",
    "matchit",
    "nom",
    "pem",
    "percent_encoding",
    "postcard",
    "rcgen",
    "redb",
    "serde_core",
    "serde_json",
    "serde_urlencoded",
    "toml",
    "toml_parser",
    "wasmparser",
    "winnow",
    "x509_parser",
];

/// Runs rustc and returns its exit code, if cargo invoked xtask as the rustc wrapper.
pub(crate) fn as_rustc(arguments: &[String]) -> Option<ExitCode> {
    std::env::var_os(WATCHED)?;
    let (rustc, arguments) = arguments.split_first()?;
    let mut command = Command::new(rustc);
    command.args(arguments);
    if is_watched(arguments) {
        command.args(FLAGS);
    }
    let code = command.status().ok().and_then(|status| status.code());
    Some(ExitCode::from(code.map_or(1, |code| code as u8)))
}

fn is_watched(arguments: &[String]) -> bool {
    let name = arguments.iter().skip_while(|word| *word != "--crate-name");
    let name = name.skip(1).map(String::as_str).next().unwrap_or_default();
    let ours = name == "coracle" || name.starts_with("coracle_") || name == "fuzz";
    arguments.iter().any(|word| word == ENGINE) && (ours || READERS.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compiles(line: &str) -> bool {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        is_watched(&words)
    }

    #[test]
    fn our_crates_and_readers_are_watched_where_the_engine_is() {
        assert!(compiles(
            "--crate-name coracle_log src/lib.rs --cfg fuzzing_libfuzzer"
        ));
        assert!(compiles(
            "--crate-name postcard src/lib.rs --cfg fuzzing_libfuzzer"
        ));
        assert!(!compiles(
            "--crate-name cranelift_codegen --cfg fuzzing_libfuzzer"
        ));
        assert!(!compiles("--crate-name coracle_log src/lib.rs"), "a host's");
        assert!(!compiles("-vV"));
    }
}
