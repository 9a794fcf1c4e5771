//! Rust.

use std::fs;
use std::path::Path;

use crate::component::CONTRACT;
use crate::languages::templates;
use crate::tool::{Tool, run};
use crate::{BuildError, Language};

const TARGET: &str = "wasm32-wasip2";

static CARGO: Tool = Tool {
    name: "cargo",
    calls: &[&["cargo"]],
    probe: &["--version"],
    wanted: "",
    install: "rustup toolchain install stable",
};

static WASM: Tool = Tool {
    name: "rustc for wasm32-wasip2",
    calls: &[&["rustc", "--target", TARGET]],
    probe: &["--print", "target-libdir"],
    wanted: "",
    install: "rustup target add wasm32-wasip2",
};

macro_rules! sdk {
    ($($file:literal)+) => {
        &[
            ("Cargo.toml", include_str!("../../../../../guest-sdk/rust/project/Cargo.toml")),
            (".gitignore", "/target\n/*.wasm\n"),
            ("coracle-guest/Cargo.toml", include_str!("../../../../../guest-sdk/rust/Cargo.toml")),
            ("coracle-guest/wit/coracle-fsm.wit", CONTRACT),
            $((
                concat!("coracle-guest/src/", $file),
                include_str!(concat!("../../../../../guest-sdk/rust/src/", $file)),
            ),)+
        ]
    };
}

/// Rust.
pub(crate) const RUST: Language = Language {
    name: "rust",
    main: "src/lib.rs",
    templates: templates!("rust" "rs" "counter" "kv" "lock" "queue" "ledger"),
    files: sdk!(
        "environment.rs" "error.rs" "export.rs" "format.rs" "frame.rs" "guest.rs" "lib.rs" "machine.rs" "short.rs"
        "state.rs" "test_host.rs"
    ),
    tools: &[&CARGO, &WASM],
    build,
};

fn build(folder: &Path, quick: bool) -> Result<Vec<u8>, BuildError> {
    let output = match std::env::var_os("CARGO_TARGET_DIR") {
        Some(shared) => shared.into(),
        None => folder.join("target"),
    };
    let mut cargo = CARGO.command(folder)?;
    cargo.args(["build", "--lib", "--target", TARGET, "--target-dir"]);
    cargo.arg(&output);
    let profile = match quick {
        // Incremental, and still fast enough to be tried.
        true => {
            cargo.env("CARGO_PROFILE_DEV_OPT_LEVEL", "1");
            cargo.env("CARGO_PROFILE_DEV_DEBUG", "false");
            "debug"
        }
        false => {
            cargo.arg("--release");
            "release"
        }
    };
    run(CARGO.name, &mut cargo)?;
    let file = output.join(TARGET).join(profile).join("machine.wasm");
    fs::read(&file).map_err(BuildError::file("read", &file))
}
