//! Builds Rust plugins.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;

use crate::component::{CONTRACT, finished};
use crate::languages::templates;
use crate::tool::Tool;
use crate::{BuildError, Language, reproducible};

const TARGET: &str = "wasm32-wasip2";

static CARGO: Tool = Tool {
    name: "cargo",
    calls: &[&["cargo"]],
    probe: &["--version"],
    is_supported: |_| true,
    wanted: None,
    install: "rustup toolchain install stable",
};

static WASM: Tool = Tool {
    name: "rustc for wasm32-wasip2",
    calls: &[&["rustc", "--target", TARGET]],
    probe: &["--print", "target-libdir"],
    // rustc prints the directory even if the target is not installed.
    is_supported: |folder| Path::new(folder).is_dir(),
    wanted: None,
    install: "rustup target add wasm32-wasip2",
};

macro_rules! sdk {
    ($($file:literal)+) => {
        &[
            ("Cargo.toml", include_str!("../../sdk/rust/project.toml")),
            (".gitignore", "/target\n/*.wasm\n"),
            ("coracle-guest/Cargo.toml", include_str!("../../sdk/rust/guest.toml")),
            ("coracle-guest/wit/coracle-fsm.wit", CONTRACT),
            $((
                concat!("coracle-guest/src/", $file),
                include_str!(concat!("../../sdk/rust/src/", $file)),
            ),)+
        ]
    };
}

/// The project files and toolchain for Rust.
pub(crate) const RUST: Language = Language {
    name: "rust",
    main: "src/lib.rs",
    templates: templates!("rust" "rs" "counter" "kv" "lock" "queue" "config" "ledger" "shop"),
    files: sdk!(
        "environment.rs" "error.rs" "export.rs" "format.rs" "frame.rs" "guest.rs" "json.rs" "json/error.rs"
        "json/foreign.rs" "json/members.rs" "json/number.rs" "json/probe.rs" "json/read.rs" "json/sample.rs"
        "json/scan.rs" "json/sharing.rs" "json/token.rs" "json/write.rs" "lib.rs" "machine.rs" "short.rs" "state.rs"
        "state/check.rs" "state/mark.rs" "state/tagged.rs" "state/tagged/read.rs" "test_host.rs" "value.rs"
        "guest/methods.rs" "json/arguments.rs" "methods.rs" "methods/call.rs" "methods/context.rs" "methods/dispatch.rs"
        "methods/macros.rs" "methods/refusal.rs" "methods/schema.rs" "methods/shape.rs" "methods/test_host.rs"
        "methods/known.rs" "store.rs" "store/imported.rs" "store/memory.rs" "table.rs" "table/catalog.rs"
        "table/fields.rs" "table/index.rs" "table/instant.rs" "table/key.rs" "table/open.rs" "table/convert.rs"
        "table/time_text.rs" "table/decimal.rs" "table/index_probe.rs" "table/spellings.rs" "table/years.rs"
        "table/scan.rs" "table/declared.rs" "table/defaults.rs" "testing/row_types.rs" "testing/tables.rs"
        "methods/timer.rs" "methods/trace.rs" "methods/native.rs" "testing.rs" "testing/exports.rs" "testing/timers.rs"
        "testing/exact.rs" "testing/timer_keys.rs" "table/unwritten.rs" "table/index_source.rs"
        "methods/timer_names.rs" "messages.rs" "testing/network.rs" "testing/queues.rs" "testing/upgrade.rs"
    ),
    tools: &[&CARGO, &WASM],
    build,
};

fn build(folder: &Path, quick: bool) -> Result<Vec<u8>, BuildError> {
    WASM.command(folder)?;
    let mut cargo = CARGO.command(folder)?;
    cargo.args(["build", "--lib", "--target", TARGET]);
    // The output path depends on Cargo's configuration, so read it from Cargo's messages.
    cargo.arg("--message-format=json-render-diagnostics");
    if quick {
        // The dev profile is incremental, and light optimization makes the plugin fast enough for development.
        cargo.env("CARGO_PROFILE_DEV_OPT_LEVEL", "1");
        cargo.env("CARGO_PROFILE_DEV_DEBUG", "line-tables-only");
    } else {
        reproducible::cargo::configure(&mut cargo, folder)?;
    }
    let output = cargo.stderr(Stdio::inherit()).output().ok();
    let output = output.filter(|output| output.status.success());
    let program = CARGO.name;
    let messages = output.ok_or(BuildError::Failed { program })?.stdout;
    let messages = String::from_utf8_lossy(&messages);
    let file = messages.lines().rev().find_map(component);
    finished(&file.ok_or(BuildError::NoLibrary)?)
}

/// Returns the `.wasm` artifact in one of Cargo's JSON messages.
fn component(message: &str) -> Option<PathBuf> {
    let message: Value = message.parse().ok()?;
    let mut files = message["filenames"]
        .as_array()?
        .iter()
        .filter_map(Value::as_str);
    files
        .find(|file| file.ends_with(".wasm"))
        .map(PathBuf::from)
}
