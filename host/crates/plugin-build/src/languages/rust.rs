//! Builds Rust plugins.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::component::{CONTRACT, finished};
use crate::languages::templates;
use crate::tool::Tool;
use crate::{BuildError, Language, reproducible};

const TARGET: &str = "wasm32-wasip2";

/// The crates with a global generator: the start of a line of `cargo tree`, the crate's feature that enables the
/// generator, and the SDK's feature that seeds it.
const GENERATORS: [(&str, &str, &str); 4] = [
    ("fastrand v2.", "std", "seed-fastrand"),
    ("rand v0.8.", "std_rng", "seed-rand08"),
    ("rand v0.9.", "thread_rng", "seed-rand09"),
    ("rand v0.10.", "thread_rng", "seed-rand010"),
];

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
        "generators.rs"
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
    cargo.args(["--features", &seeding_features(folder)?.join(",")]);
    if quick {
        // The dev profile is incremental, and light optimization makes the plugin fast enough for development.
        cargo.env("CARGO_PROFILE_DEV_OPT_LEVEL", "1");
        cargo.env("CARGO_PROFILE_DEV_DEBUG", "line-tables-only");
    } else {
        reproducible::cargo::configure(&mut cargo, folder)?;
    }
    let file = run(&mut cargo)?.lines().rev().find_map(component);
    finished(&file.ok_or(BuildError::NoLibrary)?)
}

/// Returns the SDK's features that seed the global generators among the plugin's dependencies.
fn seeding_features(folder: &Path) -> Result<Vec<String>, BuildError> {
    let mut cargo = CARGO.command(folder)?;
    cargo.args(["tree", "--target", TARGET, "--edges=normal,no-proc-macro"]);
    cargo.args(["--prefix=none", "--format={p} {f}", "--color=never"]);
    let packages = run(&mut cargo)?;
    // An SDK from before 0.5 has none of these features.
    let sdk = fs::read_to_string(folder.join("coracle-guest/Cargo.toml")).unwrap_or_default();
    let needed = GENERATORS.iter().filter(|(package, enabled, feature)| {
        let has_generator = |line: &str| {
            line.starts_with(package) && line.split([' ', ',']).any(|word| word == *enabled)
        };
        sdk.contains(feature) && packages.lines().any(has_generator)
    });
    let features = needed.map(|(.., feature)| format!("coracle-guest/{feature}"));
    Ok(features.collect())
}

/// Runs Cargo, which prints its own errors, and returns its standard output.
fn run(cargo: &mut Command) -> Result<String, BuildError> {
    let output = cargo.stderr(Stdio::inherit()).output().ok();
    let output = output.filter(|output| output.status.success());
    let program = CARGO.name;
    let printed = output.ok_or(BuildError::Failed { program })?.stdout;
    Ok(String::from_utf8_lossy(&printed).into_owned())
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
